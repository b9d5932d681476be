// Package trace records each request to a store with its sender and its answer (docs/formats.md#requests-and-messages).
package trace

import (
	"context"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"quorumquake.invalid/client-go/recent"
	"quorumquake.invalid/client-go/rpc"
)

const (
	fullyTraced = 200  // requests of a sender; later ones are kept only if they make progress or have a fault
	mostTraced  = 1000 // requests of a sender
	keptSenders = 1000 // that a tracer remembers for their requests in the background, at least
)

// MonotonicNS reads the clock of Python's time.monotonic_ns, which the history uses.
//
//go:linkname MonotonicNS runtime.nanotime
func MonotonicNS() int64

// Sender is a transaction, a read of a snapshot, a raw call, or a job of the harness.
type Sender struct {
	Process *int   // the logical process; nil: none
	Began   int64  // when the harness asked for it; 0: unknown
	Job     string // the operation, if it is the harness's own work
	StartTS uint64 // 0: none, or unknown

	kept, dropped atomic.Uint64 // its requests in the trace, and those left out since the last of them
}

type senderKey struct{}

// WithSender names the sender of the requests that have the returned context.
func WithSender(ctx context.Context, from *Sender) context.Context {
	return context.WithValue(ctx, senderKey{}, from)
}

// A signer is an interceptor that knows the sender of its requests.
type signer interface{ SentBy() *Sender }

// SenderIn returns the sender that a context names, or nil. A scan's context has only the interceptor.
func SenderIn(ctx context.Context) *Sender {
	if w, ok := interceptor.GetRPCInterceptorFromCtx(ctx).(signer); ok && w.SentBy() != nil {
		return w.SentBy()
	}
	from, _ := ctx.Value(senderKey{}).(*Sender)
	return from
}

// Tracer traces the requests of one connection, or all that pass the tap. A nil tracer does nothing.
type Tracer struct {
	buffer   *Buffer
	isTapped bool
	mu       sync.Mutex
	byStart  recent.Map[uint64, *Sender] // the transactions by their start_ts
	byOwner  recent.Map[uint64, *Sender] // by the start_ts of a lock's owner, the last sender that has met its lock
}

// NewTracer returns a tracer that writes to the buffer, or nil if there is none.
func NewTracer(buffer *Buffer, isTapped bool) *Tracer {
	if buffer == nil {
		return nil
	}
	none := recent.Map[uint64, *Sender]{Size: keptSenders}
	return &Tracer{buffer: buffer, isTapped: isTapped, byStart: none, byOwner: none}
}

// Begin makes a transaction known, because the contexts of its requests in the background name no sender.
func (t *Tracer) Begin(from *Sender) {
	if t != nil {
		t.remember(&t.byStart, from.StartTS, from)
	}
}

func (t *Tracer) remember(senders *recent.Map[uint64, *Sender], ts uint64, from *Sender) {
	t.mu.Lock()
	defer t.mu.Unlock()
	senders.Use(ts, from)
}

// findSender returns the sender of a request whose context names none.
func (t *Tracer) findSender(req *tikvrpc.Request) *Sender {
	t.mu.Lock()
	defer t.mu.Unlock()
	ts, isOwn := rpc.SubjectOf(req)
	check, _ := req.Req.(*kvrpcpb.CheckTxnStatusRequest)
	if caller := check.GetCallerStartTs(); t.isTapped && caller != 0 && caller < math.MaxInt64 {
		ts, isOwn = caller, true
	}
	itself, _ := t.byStart.Get(ts)
	resolver, _ := t.byOwner.Get(ts)
	switch {
	case ts == 0:
		return &Sender{}
	case isOwn && itself == nil:
		itself = &Sender{Began: MonotonicNS(), StartTS: ts}
		t.byStart.Use(ts, itself)
		return itself
	case isOwn:
		return itself
	case itself != nil && !t.isTapped && (resolver == nil || req.Type == tikvrpc.CmdPessimisticRollback):
		return itself // it releases its own locks: client-go rolls those of others back in the foreground
	case resolver == nil:
		resolver = &Sender{} // unknown, but its requests have a limit too
		t.byOwner.Use(ts, resolver)
	}
	return resolver
}

// tracedFault is what was done to a request, with the delay or the lifetime.
type tracedFault struct {
	name string
	took time.Duration
}

// Attempt is what the trace knows of a request before it leaves. Without a tracer, the request is not traced.
type Attempt struct {
	tracer *Tracer
	from   *Sender
	faults []tracedFault
}

// Attempt finds the sender of a request.
func (t *Tracer) Attempt(ctx context.Context, req *tikvrpc.Request) Attempt {
	if t == nil || tracedTypes[req.Type] == "" {
		return Attempt{}
	}
	from := SenderIn(ctx)
	if from == nil {
		from = t.findSender(req)
	}
	return Attempt{tracer: t, from: from}
}

// NoteFault records what was done to the request, with the delay or the lifetime.
func (a *Attempt) NoteFault(name string, took time.Duration) {
	a.faults = append(a.faults, tracedFault{name, took})
}

// NoteUnsent records a request that never leaves, and returns the reason.
func (a Attempt) NoteUnsent(store string, req *tikvrpc.Request, reason error) error {
	a.Finish(a.Start(store, req), nil, Unsent{reason})
	return reason
}

// Unsent is the error of a request that has certainly not left.
type Unsent struct{ Reason error }

func (u Unsent) Error() string { return u.Reason.Error() }
func (u Unsent) Unwrap() error { return u.Reason }

// Start records a request that leaves now, so that the trace has it if the process is killed before the answer.
func (a Attempt) Start(store string, req *tikvrpc.Request) []*Entry {
	if a.tracer == nil {
		return nil
	}
	defer a.tracer.buffer.survive(debug.SetPanicOnFault(true))
	entries := a.entriesOf(store, req)
	for _, entry := range entries {
		if a.from.kept.Load() < fullyTraced {
			a.from.kept.Add(1)
			entry.isKept = true
			a.tracer.buffer.put(entry)
		}
	}
	return entries
}

// Finish records the entries that Start has returned again, with their answer.
func (a Attempt) Finish(entries []*Entry, resp *tikvrpc.Response, err error) {
	if len(entries) == 0 {
		return
	}
	t := a.tracer
	defer t.buffer.survive(debug.SetPanicOnFault(true))
	answer := answerOf(resp, err)
	if !t.isTapped { // many clients share the tap, so any of them may resolve the lock
		for _, lock := range answer.locks {
			t.remember(&t.byOwner, lock.LockVersion, a.from)
		}
	}
	isNotable := len(a.faults) > 0 || (answer.failure == "" && answer.status != statusLocked)
	for _, entry := range entries {
		if !entry.isKept && (!isNotable || a.from.kept.Add(1) > mostTraced) {
			a.from.dropped.Add(1)
			t.buffer.countDropped(droppedOfSender, 1)
			continue
		}
		entry.Number("dropped_before", a.from.dropped.Swap(0))
		entry.putAnswer(&answer)
		if !t.buffer.put(entry) {
			t.buffer.countDropped(droppedForDisk, 1)
		}
	}
}
