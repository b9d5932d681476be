package main

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// subject is what the faults know of a request.
type subject struct {
	name    string // as in cluster/api/requests.py; empty: the faults leave the request alone
	keys    [][]byte
	startTS uint64 // of the transaction that sends it; 0: the request does not say
}

var requestNames = map[tikvrpc.CmdType]string{
	tikvrpc.CmdGet: "read", tikvrpc.CmdBatchGet: "read", tikvrpc.CmdRawGet: "read", tikvrpc.CmdRawBatchGet: "read",
	tikvrpc.CmdScan: "scan", tikvrpc.CmdRawScan: "scan", tikvrpc.CmdTxnHeartBeat: "heartbeat",
	tikvrpc.CmdPessimisticLock: "lock", tikvrpc.CmdPrewrite: "prewrite", tikvrpc.CmdCommit: "commit",
	tikvrpc.CmdBatchRollback: "rollback", tikvrpc.CmdPessimisticRollback: "rollback", tikvrpc.CmdResolveLock: "resolution",
	tikvrpc.CmdCheckTxnStatus: "status-check", tikvrpc.CmdCheckSecondaryLocks: "status-check",
	tikvrpc.CmdRawPut: "write", tikvrpc.CmdRawDelete: "write", tikvrpc.CmdRawCompareAndSwap: "write",
	tikvrpc.CmdRawBatchPut: "write", tikvrpc.CmdRawBatchDelete: "write",
}

func subjectOf(req *tikvrpc.Request) subject {
	about := subject{name: requestNames[req.Type]}
	switch r := req.Req.(type) {
	case interface{ GetKey() []byte }:
		about.keys = [][]byte{r.GetKey()}
	case interface{ GetKeys() [][]byte }:
		about.keys = r.GetKeys()
	case interface{ GetMutations() []*kvrpcpb.Mutation }:
		about.keys = mapped(r.GetMutations(), (*kvrpcpb.Mutation).GetKey)
	case *kvrpcpb.RawBatchPutRequest:
		about.keys = mapped(r.Pairs, (*kvrpcpb.KvPair).GetKey)
	case *kvrpcpb.TxnHeartBeatRequest:
		about.keys = [][]byte{r.PrimaryLock}
	case *kvrpcpb.CheckTxnStatusRequest:
		about.keys = [][]byte{r.PrimaryKey}
	}
	// A check or a resolution has the start_ts of another transaction.
	if r, ok := req.Req.(interface{ GetStartVersion() uint64 }); ok && !about.is("status-check", "resolution") {
		about.startTS = r.GetStartVersion()
	}
	return about
}

func (s subject) is(names ...string) bool { return slices.Contains(names, s.name) }

// requestFault is what was done to one request; see RequestFault in cluster/api/requests.py.
type requestFault struct {
	fault, request string
	key            []byte // the first one
	ms             int64
	startTS        uint64
}

// aims are the kinds of requests at which the faults of a transaction can aim. Those that decide its outcome come often.
var aims = []string{"prewrite", "prewrite", "prewrite", "commit", "commit", "commit", "lock", "status-check", "write"}

// fate decides what happens to the requests of one transaction or snapshot, and remembers it.
type fate struct {
	mu          sync.Mutex
	startTS     uint64
	isDrawn     bool
	isDisturbed bool
	aim         string        // the kind of request at which its faults aim
	hits        int           // its faults so far
	lifetimeMS  atomic.Uint64 // of its locks; 0: client-go decides
	writesLeft  int           // it is abandoned before its request with this number that is no read; 0: never
	isAbandoned atomic.Bool
	hasEnded    bool // no reply can take its faults any more
	done        []requestFault
}

// next returns the fault of the next request, if it has one, and how long it takes.
func (f *fate) next(about subject) (fault string, wait time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isDrawn {
		f.draw()
	}
	if !f.isDisturbed || f.isAbandoned.Load() {
		return "", 0
	}
	isRead, share := about.is("read", "scan"), strayShare
	if !isRead {
		if f.writesLeft--; f.writesLeft == 0 {
			f.isAbandoned.Store(true)
			return "abandoned", 0
		}
	}
	if about.name == f.aim {
		share = aimedShare
	}
	if f.hits == mostFaults || faults.draw() >= share {
		return "", 0
	}
	f.hits++
	switch x := faults.draw(); {
	case x < delayedShare:
		return "delayed", drawWait(longestDelay)
	case x < delayedShare+lostShare || isRead: // nothing shows a read that arrives late
		return "lost", 0
	default:
		return "late", drawWait(latest)
	}
}

// draw decides whether the transaction is disturbed, and how.
func (f *fate) draw() {
	f.isDrawn, f.isDisturbed = true, faults.draw() < disturbedShare
	f.aim = aims[int(faults.draw()*float64(len(aims)))]
	if f.isDisturbed && f.startTS != 0 && faults.draw() < abandonedShare {
		f.writesLeft = 2 + int(faults.draw()*5)
	}
	if f.isDisturbed && (f.writesLeft > 0 || faults.draw() < briefShare) {
		f.lifetimeMS.Store([]uint64{1, 1, 30, 100}[int(faults.draw()*4)]) // 0 would mean that the lock is gone
	}
}

// note records a fault: for the next reply, or for the nemesis if the transaction has had its last one.
func (f *fate) note(fault string, about subject, took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	done := requestFault{fault, about.name, slices.Concat(about.keys[:min(len(about.keys), 1)]...), took.Milliseconds(), f.startTS}
	faults.count(done, f.hasEnded)
	if !f.hasEnded {
		f.done = append(f.done, done)
	}
}

// take returns the faults since the last call.
func (f *fate) take(isLast bool) []requestFault {
	f.mu.Lock()
	defer f.mu.Unlock()
	done := f.done
	f.done, f.hasEnded = nil, f.hasEnded || isLast
	return done
}
