package faults

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/steps"
)

// aims are the kinds of requests at which the faults of a transaction can aim. Those that decide its outcome come often.
var aims = []string{"prewrite", "prewrite", "prewrite", "commit", "commit", "commit", "lock", "status-check", "write"}

// briefLifetimesMS are the lifetimes from which brief locks draw. 0 would mean that the lock is gone.
var briefLifetimesMS = []uint64{1, 1, 30, 100}

// A transaction is abandoned at one of its non-read requests, counted from 1.
const (
	earliestAbandoned = 2 // the first request gets through, so that there is a lock to leave behind
	latestAbandoned   = 6
)

// Plan draws the faults for the requests of one transaction or snapshot, and records them.
type Plan struct {
	mu          sync.Mutex
	StartTS     uint64
	isTapped    bool // the requests are those of another library, so they are only delayed, lost or late
	prefix      int  // the length of the keyspace's prefix in the keys of tapped requests
	isDrawn     bool
	isDisturbed bool
	aim         string        // the kind of request at which its faults aim
	hits        int           // the number of faults so far
	lifetimeMS  atomic.Uint64 // the lifetime of the transaction's locks; 0: client-go decides
	writesLeft  int           // counts down non-read requests; the transaction is abandoned when it drops to 0
	isAbandoned atomic.Bool
	hasEnded    bool // the transaction has had its last reply, so later faults are reported to the nemesis
	done        []protocol.RequestFault
}

// TappedPlan returns the plan for requests of another library, whose keys have a prefix of this length.
func TappedPlan(prefix int) *Plan { return &Plan{isTapped: true, prefix: prefix} }

// An owner is the transaction or snapshot that sends a request. As an interceptor, it is in the request's context.
type owner interface {
	FaultPlan() *Plan
	// NoteUnanswered is called for a request that may take effect, but whose answer a fault withholds.
	NoteUnanswered(*tikvrpc.Request)
}

// FaultPlan implements owner, for requests that nothing else watches.
func (f *Plan) FaultPlan() *Plan { return f }

// NoteUnanswered implements owner.
func (*Plan) NoteUnanswered(*tikvrpc.Request) {}

// HasAbandoned reports whether the transaction sends nothing more.
func (f *Plan) HasAbandoned() bool { return f.isAbandoned.Load() }

// next returns the fault of the next request, if it has one, and how long it takes.
func (f *Plan) next(board *Switchboard, info steps.RequestInfo) (fault string, wait time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isDrawn {
		f.draw(board)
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
	if f.hits == mostFaults || board.draw() >= share {
		return "", 0
	}
	f.hits++
	switch x := board.draw(); {
	case x < delayedShare:
		return "delayed", board.drawWait(longestDelay)
	case x < delayedShare+lostShare || isRead: // nothing shows a read that arrives late
		return "lost", 0
	default:
		return "late", board.drawWait(longestLateness)
	}
}

// draw decides whether the transaction is disturbed, and how.
func (f *Plan) draw(board *Switchboard) {
	f.isDrawn = true
	f.isDisturbed = board.draw() < disturbedShare
	f.aim = aims[board.drawBelow(len(aims))]
	if f.isTapped {
		return
	}
	if f.isDisturbed && f.StartTS != 0 && board.draw() < abandonedShare {
		f.writesLeft = earliestAbandoned + board.drawBelow(latestAbandoned-earliestAbandoned+1)
	}
	if f.isDisturbed && (f.writesLeft > 0 || board.draw() < briefShare) {
		f.lifetimeMS.Store(briefLifetimesMS[board.drawBelow(len(briefLifetimesMS))])
	}
}

// note records a fault: for the next reply, or for the nemesis if the transaction has had its last one.
func (f *Plan) note(board *Switchboard, fault string, info steps.RequestInfo, took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	done := protocol.RequestFault{Fault: fault, Request: info.Name, Ms: took.Milliseconds(), StartTS: f.StartTS}
	if len(info.Keys) > 0 {
		done.Key = slices.Clone(rpc.WithoutPrefix(info.Keys[0], f.prefix))
	}
	board.count(done, f.hasEnded)
	if !f.hasEnded {
		f.done = append(f.done, done)
	}
}

// Take returns the faults since the last call. `isLast` says that the transaction will have no further reply.
func (f *Plan) Take(isLast bool) []protocol.RequestFault {
	f.mu.Lock()
	defer f.mu.Unlock()
	done := f.done
	f.done = nil
	f.hasEnded = f.hasEnded || isLast
	return done
}
