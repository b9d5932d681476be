package main

import (
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/oracle"
)

const keptTimestamps = 100_000 // at least

// pdFacts is what the wire has seen of PD.
type pdFacts struct {
	granted   recent[moment] // when each timestamp went to the driver
	droppedAt moment         // of the newest forgotten timestamp
	waiting   map[*pdCall]bool
	troubleAt moment // when a call last failed
}

// pdCall is a call or a stream to PD.
type pdCall struct {
	unanswered int
	hasEnded   bool
}

func (l *ledger) askPD(call *pdCall) {
	defer l.enter()()
	if call.unanswered++; call.unanswered == 1 && !call.hasEnded {
		l.pd.waiting[call] = true
	}
}

// hearPD notes an answer, and the timestamps that it grants. It names the highest of them.
func (l *ledger) hearPD(call *pdCall, answer *pdpb.TsoResponse) {
	defer l.enter()()
	if call.unanswered--; call.unanswered <= 0 {
		delete(l.pd.waiting, call)
	}
	highest := oracle.ComposeTS(answer.Timestamp.GetPhysical(), answer.Timestamp.GetLogical())
	for i := range uint64(answer.Count) {
		for _, at := range l.pd.granted.use(highest-i, l.now) {
			l.pd.droppedAt = max(l.pd.droppedAt, at)
		}
	}
}

func (l *ledger) endPD(call *pdCall, hasFailed bool) {
	defer l.enter()()
	call.hasEnded = true
	delete(l.pd.waiting, call)
	if hasFailed {
		l.pd.troubleAt = l.now
	}
}

// isStale reports whether it is certain that PD has not given a timestamp to the driver after a moment. It ignores the
// order of timestamps, so that a PD that goes back is not taken for a mistake of the library.
func (p *pdFacts) isStale(ts uint64, after moment) bool {
	if at, ok := p.granted.get(ts); ok {
		return at < after
	}
	isWatched := p.granted.young != nil
	return isWatched && p.droppedAt <= after
}

// hasAnsweredAll reports whether no call has failed after a moment, and none waits.
func (p *pdFacts) hasAnsweredAll(after moment) bool {
	return p.troubleAt < after && len(p.waiting) == 0
}
