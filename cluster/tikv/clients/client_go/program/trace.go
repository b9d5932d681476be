package main

// The trace of requests: who has sent each one, and how many are kept (docs/reference/request-trace.md).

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
)

const (
	fullyTraced = 200  // requests of a sender; later ones are kept only if they make progress or have a fault
	mostTraced  = 1000 // requests of a sender
	keptSenders = 1000 // that a tracer remembers for their requests in the background, at least
)

// monotonicNS reads the clock of Python's time.monotonic_ns, which the history uses.
//
//go:linkname monotonicNS runtime.nanotime
func monotonicNS() int64

// sender is a transaction, a read of a snapshot, a raw call, or a job of the harness.
type sender struct {
	process *int   // the logical process; nil: none
	began   int64  // when the harness asked for it; 0: unknown
	job     string // the operation, if it is the harness's own work
	startTS uint64 // 0: none, or unknown

	kept, dropped atomic.Uint64 // its requests in the trace, and those left out since the last of them
}

type senderKey struct{}

// withSender names the sender of the requests that `r` causes, unless they belong to a transaction.
func withSender(ctx context.Context, r *request) context.Context {
	if traceBuffer == nil || r.txn != 0 {
		return ctx
	}
	from := &sender{process: r.process, began: monotonicNS()}
	switch r.op {
	case opGet, opBatchGet, opScan, opScanReverse, opReadReplica, opReadSafeReplica:
		from.startTS = r.ts
	default:
		if !r.isRaw() {
			from.job = r.op
		}
	}
	return context.WithValue(ctx, senderKey{}, from)
}

// senderIn returns the sender that a context names, or nil. A scan's context has only the witness.
func senderIn(ctx context.Context) *sender {
	if w, ok := interceptor.GetRPCInterceptorFromCtx(ctx).(*witness); ok && w.sender != nil {
		return w.sender
	}
	from, _ := ctx.Value(senderKey{}).(*sender)
	return from
}

// tracer traces the requests of one connection, or all that pass the wire. A nil tracer does nothing.
type tracer struct {
	buffer    *pagedBuffer
	isRelayed bool
	mu        sync.Mutex
	byStart   recent[*sender] // the transactions by their start_ts
	byOwner   recent[*sender] // by the start_ts of a lock's owner, the last sender that has met its lock
}

// newTracer returns nil if this process keeps no trace.
func newTracer(isRelayed bool) *tracer {
	if traceBuffer == nil {
		return nil
	}
	none := recent[*sender]{size: keptSenders}
	return &tracer{buffer: traceBuffer, isRelayed: isRelayed, byStart: none, byOwner: none}
}

// begin makes a transaction known, because the contexts of its requests in the background name no sender.
func (t *tracer) begin(from *sender) {
	if t != nil {
		t.remember(&t.byStart, from.startTS, from)
	}
}

func (t *tracer) remember(senders *recent[*sender], ts uint64, from *sender) {
	t.mu.Lock()
	defer t.mu.Unlock()
	senders.use(ts, from)
}

// findSender returns the sender of a request whose context names none.
func (t *tracer) findSender(req *tikvrpc.Request) *sender {
	t.mu.Lock()
	defer t.mu.Unlock()
	ts, isOwn := subjectOf(req)
	check, _ := req.Req.(*kvrpcpb.CheckTxnStatusRequest)
	if caller := check.GetCallerStartTs(); t.isRelayed && caller != 0 && caller < math.MaxInt64 {
		ts, isOwn = caller, true
	}
	itself, _ := t.byStart.get(ts)
	resolver, _ := t.byOwner.get(ts)
	switch {
	case ts == 0:
		return &sender{}
	case isOwn && itself == nil:
		itself = &sender{began: monotonicNS(), startTS: ts}
		t.byStart.use(ts, itself)
		return itself
	case isOwn:
		return itself
	case itself != nil && !t.isRelayed && (resolver == nil || req.Type == tikvrpc.CmdPessimisticRollback):
		return itself // it releases its own locks: client-go rolls those of others back in the foreground
	case resolver == nil:
		resolver = &sender{} // unknown, but its requests have a limit too
		t.byOwner.use(ts, resolver)
	}
	return resolver
}

// tracedFault is what was done to a request, with the delay or the lifetime.
type tracedFault struct {
	name string
	took time.Duration
}

// attempt is what the trace knows of a request before it leaves. Without a tracer, the request is not traced.
type attempt struct {
	tracer *tracer
	from   *sender
	faults []tracedFault
}

// attempt finds the sender of a request.
func (t *tracer) attempt(ctx context.Context, req *tikvrpc.Request) attempt {
	if t == nil || tracedTypes[req.Type] == "" {
		return attempt{}
	}
	from := senderIn(ctx)
	if from == nil {
		from = t.findSender(req)
	}
	return attempt{tracer: t, from: from}
}

// noteUnsent records a request that never leaves, and returns the reason.
func (a attempt) noteUnsent(store string, req *tikvrpc.Request, reason error) error {
	a.finish(a.start(store, req), nil, unsent{reason})
	return reason
}

// unsent is the error of a request that has certainly not left.
type unsent struct{ error }

// start records a request that leaves now, so that the trace has it if the process is killed before the answer.
func (a attempt) start(store string, req *tikvrpc.Request) []*traceEntry {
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

// finish records the entries that `start` has returned again, with their answer.
func (a attempt) finish(entries []*traceEntry, resp *tikvrpc.Response, err error) {
	if len(entries) == 0 {
		return
	}
	t := a.tracer
	defer t.buffer.survive(debug.SetPanicOnFault(true))
	answer := answerOf(resp, err)
	if !t.isRelayed { // many clients share the wire, so any of them may resolve the lock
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
		entry.number("dropped_before", a.from.dropped.Swap(0))
		entry.putAnswer(&answer)
		if !t.buffer.put(entry) {
			t.buffer.countDropped(droppedForDisk, 1)
		}
	}
}
