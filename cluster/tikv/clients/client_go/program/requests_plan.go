package main

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/steps"
)

// requestNames has the names that histories store (REQUEST_KINDS in cluster/api/requests.py).
var requestNames = steps.RequestNames{
	tikvrpc.CmdGet: "read", tikvrpc.CmdBatchGet: "read", tikvrpc.CmdRawGet: "read", tikvrpc.CmdRawBatchGet: "read",
	tikvrpc.CmdScan: "scan", tikvrpc.CmdRawScan: "scan", tikvrpc.CmdTxnHeartBeat: "heartbeat",
	tikvrpc.CmdPessimisticLock: "lock", tikvrpc.CmdPrewrite: "prewrite", tikvrpc.CmdCommit: "commit",
	tikvrpc.CmdBatchRollback: "rollback", tikvrpc.CmdPessimisticRollback: "rollback", tikvrpc.CmdResolveLock: "resolution",
	tikvrpc.CmdCheckTxnStatus: "status-check", tikvrpc.CmdCheckSecondaryLocks: "status-check",
	tikvrpc.CmdRawPut: "write", tikvrpc.CmdRawDelete: "write", tikvrpc.CmdRawCompareAndSwap: "write",
	tikvrpc.CmdRawBatchPut: "write", tikvrpc.CmdRawBatchDelete: "write",
}

// requestInfo decodes a request for the faults. A read gets no start_ts, because its timestamp may belong to a snapshot.
func requestInfo(req *tikvrpc.Request) steps.RequestInfo {
	info := requestNames.Decode(req)
	if info.Is("read", "scan") {
		info.StartTS = 0
	}
	return info
}

// requestFault is what was done to one request; see RequestFault in cluster/api/requests.py.
type requestFault struct {
	fault, request string
	key            []byte // the first key of the request
	ms             int64
	startTS        uint64
}

// aims are the kinds of requests at which the faults of a transaction can aim. Those that decide its outcome come often.
var aims = []string{"prewrite", "prewrite", "prewrite", "commit", "commit", "commit", "lock", "status-check", "write"}

// briefLifetimesMS are the lifetimes from which brief locks draw. 0 would mean that the lock is gone.
var briefLifetimesMS = []uint64{1, 1, 30, 100}

// A transaction is abandoned at one of its non-read requests, counted from 1.
const (
	earliestAbandoned = 2 // the first request gets through, so that there is a lock to leave behind
	latestAbandoned   = 6
)

// txnFaultPlan draws the faults for the requests of one transaction or snapshot, and records them.
type txnFaultPlan struct {
	mu          sync.Mutex
	startTS     uint64
	isRelayed   bool // the requests are those of another library, so they are only delayed, lost or late
	prefix      int  // the length of the keyspace's prefix in the keys of relayed requests
	isDrawn     bool
	isDisturbed bool
	aim         string        // the kind of request at which its faults aim
	hits        int           // the number of faults so far
	lifetimeMS  atomic.Uint64 // the lifetime of the transaction's locks; 0: client-go decides
	writesLeft  int           // counts down non-read requests; the transaction is abandoned when it drops to 0
	isAbandoned atomic.Bool
	hasEnded    bool // the transaction has had its last reply, so later faults are reported to the nemesis
	done        []requestFault
}

// next returns the fault of the next request, if it has one, and how long it takes.
func (f *txnFaultPlan) next(info steps.RequestInfo) (fault string, wait time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isDrawn {
		f.draw()
	}
	if !f.isDisturbed || f.isAbandoned.Load() {
		return "", 0
	}
	isRead := info.Is("read", "scan")
	if !isRead {
		if f.writesLeft--; f.writesLeft == 0 {
			f.isAbandoned.Store(true)
			return "abandoned", 0
		}
	}
	share := strayShare
	if info.Name == f.aim {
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
		return "late", drawWait(longestLateness)
	}
}

// draw decides whether the transaction is disturbed, and how.
func (f *txnFaultPlan) draw() {
	f.isDrawn = true
	f.isDisturbed = faults.draw() < disturbedShare
	f.aim = aims[drawBelow(len(aims))]
	if f.isRelayed {
		return
	}
	if f.isDisturbed && f.startTS != 0 && faults.draw() < abandonedShare {
		f.writesLeft = earliestAbandoned + drawBelow(latestAbandoned-earliestAbandoned+1)
	}
	if f.isDisturbed && (f.writesLeft > 0 || faults.draw() < briefShare) {
		f.lifetimeMS.Store(briefLifetimesMS[drawBelow(len(briefLifetimesMS))])
	}
}

// drawBelow returns a random number from 0 to n-1.
func drawBelow(n int) int { return int(faults.draw() * float64(n)) }

// note records a fault: for the next reply, or for the nemesis if the transaction has had its last one.
func (f *txnFaultPlan) note(fault string, info steps.RequestInfo, took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	done := requestFault{fault: fault, request: info.Name, ms: took.Milliseconds(), startTS: f.startTS}
	if len(info.Keys) > 0 {
		done.key = slices.Clone(withoutPrefix(info.Keys[0], f.prefix))
	}
	faults.count(done, f.hasEnded)
	if !f.hasEnded {
		f.done = append(f.done, done)
	}
}

// take returns the faults since the last call. `isLast` says that the transaction will have no further reply.
func (f *txnFaultPlan) take(isLast bool) []requestFault {
	f.mu.Lock()
	defer f.mu.Unlock()
	done := f.done
	f.done = nil
	f.hasEnded = f.hasEnded || isLast
	return done
}
