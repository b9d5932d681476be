package main

import (
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// subject is what the faults know of a request.
type subject struct {
	name        string // as in cluster/api/requests.py; empty: the faults leave the request alone
	key         []byte // its first key, if it has one
	startTS     uint64 // of the transaction that sends it; 0: the request does not say
	isRead      bool
	needsQuorum bool // so only the true leader can serve it
}

func subjectOf(req *tikvrpc.Request) subject {
	switch r := req.Req.(type) {
	case *kvrpcpb.GetRequest:
		return subject{name: "read", key: r.Key, isRead: true}
	case *kvrpcpb.BatchGetRequest:
		return subject{name: "read", key: first(r.Keys), isRead: true}
	case *kvrpcpb.ScanRequest, *kvrpcpb.RawScanRequest:
		return subject{name: "scan", isRead: true}
	case *kvrpcpb.PessimisticLockRequest:
		return subject{name: "lock", key: first(r.Mutations).GetKey(), startTS: r.StartVersion}
	case *kvrpcpb.PrewriteRequest:
		return subject{name: "prewrite", key: first(r.Mutations).GetKey(), startTS: r.StartVersion, needsQuorum: true}
	case *kvrpcpb.CommitRequest:
		return subject{name: "commit", key: first(r.Keys), startTS: r.StartVersion, needsQuorum: true}
	case *kvrpcpb.BatchRollbackRequest:
		return subject{name: "rollback", key: first(r.Keys), startTS: r.StartVersion}
	case *kvrpcpb.PessimisticRollbackRequest:
		return subject{name: "rollback", key: first(r.Keys), startTS: r.StartVersion}
	case *kvrpcpb.TxnHeartBeatRequest:
		return subject{name: "heartbeat", key: r.PrimaryLock, startTS: r.StartVersion}
	case *kvrpcpb.CheckTxnStatusRequest:
		return subject{name: "status-check", key: r.PrimaryKey}
	case *kvrpcpb.CheckSecondaryLocksRequest:
		return subject{name: "status-check", key: first(r.Keys)}
	case *kvrpcpb.ResolveLockRequest:
		return subject{name: "resolution", key: first(r.Keys)}
	case *kvrpcpb.RawGetRequest:
		return subject{name: "read", key: r.Key, isRead: true}
	case *kvrpcpb.RawBatchGetRequest:
		return subject{name: "read", key: first(r.Keys), isRead: true}
	case *kvrpcpb.RawPutRequest, *kvrpcpb.RawDeleteRequest, *kvrpcpb.RawCASRequest:
		return subject{name: "write", key: r.(interface{ GetKey() []byte }).GetKey(), needsQuorum: true}
	case *kvrpcpb.RawBatchPutRequest:
		return subject{name: "write", key: first(r.Pairs).GetKey(), needsQuorum: true}
	case *kvrpcpb.RawBatchDeleteRequest:
		return subject{name: "write", key: first(r.Keys), needsQuorum: true}
	}
	return subject{}
}

func first[T any](all []T) (one T) {
	if len(all) > 0 {
		one = all[0]
	}
	return one
}

// requestFault is what was done to one request; see RequestFault in cluster/api/requests.py.
type requestFault struct {
	fault, request string
	key            []byte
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
	aim         string // the kind of request at which its faults aim
	hits        int    // its faults so far
	lifetimeMS  uint64 // of its locks; 0: client-go decides
	writesLeft  int    // it is abandoned before its request with this number that is no read; 0: never
	abandoned   bool
	hasEnded    bool // no reply can take its faults any more
	done        []requestFault
}

// next returns the fault of the next request, if it has one, and how long it takes.
func (f *fate) next(about subject) (fault string, wait time.Duration) {
	if !f.draw() {
		return "", 0
	}
	if !about.isRead && f.countDown() {
		f.note("abandoned", about, 0)
	}
	if !f.isHit(about.name) {
		return "", 0
	}
	switch x := faults.draw(); {
	case x < delayedShare:
		return "delayed", drawWait(longestDelay)
	case x < delayedShare+lostShare || about.isRead: // nothing shows a read that arrives late
		return "lost", 0
	default:
		return "late", drawWait(latest)
	}
}

// isHit draws whether a request of a disturbed transaction gets a fault.
func (f *fate) isHit(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	share := strayShare
	if name == f.aim {
		share = aimedShare
	}
	if f.abandoned || f.hits == mostFaults || faults.draw() >= share {
		return false
	}
	f.hits++
	return true
}

// draw decides at the first call whether the transaction is disturbed, and how.
func (f *fate) draw() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isDrawn {
		f.isDrawn, f.isDisturbed = true, faults.draw() < disturbedShare
		f.aim = aims[int(faults.draw()*float64(len(aims)))]
		if f.isDisturbed && f.startTS != 0 && faults.draw() < abandonedShare {
			f.writesLeft = 2 + int(faults.draw()*5)
		}
		if f.isDisturbed && (f.writesLeft > 0 || faults.draw() < briefShare) {
			f.lifetimeMS = []uint64{1, 1, 30, 100}[int(faults.draw()*4)] // 0 would mean that the lock is gone
		}
	}
	return f.isDisturbed
}

// countDown reports whether the transaction is abandoned at this request.
func (f *fate) countDown() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writesLeft--
	f.abandoned = f.abandoned || f.writesLeft == 0
	return f.writesLeft == 0
}

func (f *fate) isAbandoned() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.abandoned
}

func (f *fate) lockLifetime() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lifetimeMS
}

// note records a fault: for the next reply, or for the nemesis if the transaction has had its last one.
func (f *fate) note(fault string, about subject, took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	done := requestFault{fault, about.name, about.key, took.Milliseconds(), f.startTS}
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
