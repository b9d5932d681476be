package main

import (
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

// garbage is another program that collects garbage once, up to the n-th commit. It does so at the worst moment, just
// before the first read that it spoils: only a client that asks for the safe point after its read can notice that.
// Callers hold the store's mutex, except for ServeHTTP.
type garbage struct {
	n         int
	commits   map[uint64]bool // the timestamps of the first n
	planned   uint64
	safePoint atomic.Uint64
}

func (g *garbage) noteCommit(ts uint64) {
	if len(g.commits) < g.n {
		g.commits[ts] = true
		g.planned = max(g.planned, ts)
	}
}

// collect returns the safe point that a read at ts meets. Transactions are spared, however slow they are: none of them
// reads at the timestamp of a commit.
func (g *garbage) collect(ts uint64) uint64 {
	if len(g.commits) < g.n || !g.commits[ts] {
		return 0
	}
	g.safePoint.Store(g.planned)
	return g.planned
}

// ServeHTTP answers like PD's /gc/safepoint.
func (g *garbage) ServeHTTP(answer http.ResponseWriter, _ *http.Request) {
	fmt.Fprintf(answer, `{"service_gc_safe_points": [], "gc_safe_point": %d}`, g.safePoint.Load())
}

// compacted returns what TiKV's compactions may leave of a key. Of the values at or below the safe point, these are
// the newest one, and the oldest one, as if it were in a lower level.
func (e *entry) compacted(safePoint uint64) *entry {
	if safePoint == 0 {
		return e
	}
	left := &entry{lock: e.lock}
	for _, each := range e.writes {
		switch {
		case each.op != kvrpcpb.Op_Put && each.op != kvrpcpb.Op_Del:
		case each.commit <= safePoint && len(left.writes) == 2:
			left.writes[1] = each
		default:
			left.writes = append(left.writes, each)
		}
	}
	return left
}
