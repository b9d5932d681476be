package steps

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// These times decide only when the next step starts, never a verdict.
const (
	tick     = 2 * time.Millisecond
	blocked  = 40 * time.Millisecond  // a step without a request for so long waits for something
	retry    = 150 * time.Millisecond // after a lost answer, client-go waits so long at most
	patience = 400 * time.Millisecond // a request that takes longer waits for a lock
)

const errAbandoned = Abandonment("the transaction was abandoned")

// requestNames has the names by which the steps of a program aim their faults (REQUESTS in harness/records/fuzz/steps.py).
var requestNames = RequestNames{
	tikvrpc.CmdGet: "read", tikvrpc.CmdBatchGet: "read", tikvrpc.CmdScan: "read",
	tikvrpc.CmdPessimisticLock: "lock", tikvrpc.CmdPrewrite: "prewrite", tikvrpc.CmdFlush: "prewrite",
	tikvrpc.CmdCommit: "decision", tikvrpc.CmdBatchRollback: "decision", tikvrpc.CmdPessimisticRollback: "decision",
	tikvrpc.CmdTxnHeartBeat: "heartbeat", // no step aims at it, but an abandoned transaction must not send it
}

// unsentRequest describes the first request that an abandoned transaction did not send.
type unsentRequest struct{ isRollback bool }

// fault waits for a request of one kind; with a key, for one that has this key.
type fault struct {
	call, request string
	keys          [][]byte
}

// faults has what the steps have ordered for the requests of one transaction.
type faults struct {
	mu       sync.Mutex
	began    time.Time
	waiting  []fault
	released chan struct{}
	lost     int
	sent     int
	accepted []sentRequest
	unsent   *unsentRequest                      // nil until the transaction is abandoned
	sharpen  func(*tikvrpc.Request, RequestInfo) // if set, it gives a request extreme arguments
}

func newFaults() *faults { return &faults{released: make(chan struct{})} }

type senderKey struct{}

// asSender returns a context that marks requests as sent by this transaction. The start_ts does not always show the
// sender: the rollback of another transaction's lock carries the start_ts of the lock's owner.
func (f *faults) asSender() context.Context { return context.WithValue(forever, senderKey{}, f) }

func (f *faults) add(call, request string, keys [][]byte) {
	if call == "release" {
		f.release()
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = append(f.waiting, fault{call, request, keys})
}

func (f *faults) release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = slices.DeleteFunc(f.waiting, func(each fault) bool { return each.call == "hold" })
	close(f.released)
	f.released = make(chan struct{})
}

// abandonedAt returns the first request that the transaction did not send, or nil if it is not abandoned.
func (f *faults) abandonedAt() *unsentRequest {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.unsent
}

func (f *faults) lostAnswers() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lost
}

func (f *faults) sentRequests() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sent
}

// apply applies the transaction's faults to a request, and shortens its locks. It returns a channel to wait for if the
// request is held, whether to discard the answer, and errAbandoned if the request must not be sent.
func (f *faults) apply(req *tikvrpc.Request, info RequestInfo) (held <-chan struct{}, isLost bool, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	find := func(call string) int {
		return slices.IndexFunc(f.waiting, func(each fault) bool {
			return each.call == call && info.hasAll(each.keys) && (each.request == "" || each.request == info.Name)
		})
	}
	if f.unsent == nil && find("abandon") >= 0 {
		isRollback := req.Type == tikvrpc.CmdBatchRollback || req.Type == tikvrpc.CmdPessimisticRollback
		f.unsent = &unsentRequest{isRollback}
	}
	if f.unsent != nil {
		return nil, false, errAbandoned
	}
	f.sent++
	ms := uint64(time.Since(f.began).Milliseconds()) + lifetimeMS
	if find("short-lifetime") >= 0 {
		ms = 1 // 0 would mean that the lock is gone
	}
	ShortenLocks(req, ms)
	if f.sharpen != nil {
		f.sharpen(req, info)
	}
	if find("hold") >= 0 {
		held = f.released
	}
	if i := find("lose"); i >= 0 {
		f.waiting = slices.Delete(f.waiting, i, i+1)
		f.lost++
		isLost = true
	}
	return held, isLost, nil
}

// traffic counts the unanswered requests that were sent since a step began, and records when the last answer came.
type traffic struct{ underWay, quietSince atomic.Int64 }

// wire applies the faults. It wraps the whole RPC client, so it also sees what client-go sends in the background.
type wire struct {
	tikv.Client
	txns    sync.Map // the *faults of each transaction by its start_ts
	traffic atomic.Pointer[traffic]
	log     atomic.Pointer[exchangeLog] // that of the current program
	began   time.Time
}

func newWire(inner tikv.Client) *wire {
	w := &wire{Client: WithKeyedRollbacks(inner), began: time.Now()}
	w.traffic.Store(&traffic{})
	w.log.Store(newExchangeLog(nil))
	return w
}

func (w *wire) follow(startTS uint64, f *faults) {
	f.began = time.Now()
	w.txns.Store(startTS, f)
	time.AfterFunc(5*time.Minute, func() { w.txns.Delete(startTS) })
}

// SendRequest implements tikv.Client. client-go calls it once for each attempt.
func (w *wire) SendRequest(
	ctx context.Context, store string, req *tikvrpc.Request, timeout time.Duration,
) (resp *tikvrpc.Response, err error) {
	var held <-chan struct{}
	var isLost bool
	info := requestNames.Decode(req)
	sender := ctx.Value(senderKey{})
	if f, ok := w.txns.Load(info.StartTS); ok && (sender == nil || sender == f) {
		if held, isLost, err = f.(*faults).apply(req, info); err != nil {
			return nil, err
		}
		defer func() {
			if err == nil && info.Is("lock", "prewrite", "decision") {
				f.(*faults).remember(store, req, resp)
			}
		}()
	}
	if held != nil {
		select {
		case <-held:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return w.sendCounted(ctx, store, req, timeout, isLost)
}

// sendCounted sends a request as part of the current step's traffic. With `isLost`, it discards the answer.
func (w *wire) sendCounted(
	ctx context.Context, store string, req *tikvrpc.Request, timeout time.Duration, isLost bool,
) (*tikvrpc.Response, error) {
	now := w.traffic.Load()
	now.underWay.Add(1)
	defer now.underWay.Add(-1)
	w.log.Load().holdings.beforeSending(req)
	resp, err := w.Client.SendRequest(ctx, store, req, timeout)
	w.log.Load().add(req, resp, err)
	if isLost && err == nil {
		now.quietSince.Store(int64(time.Since(w.began) + retry))
		return nil, errors.New("the answer was lost")
	}
	now.quietSince.Store(int64(time.Since(w.began)))
	return resp, err
}

// settle starts a step. It returns when the step and its requests in the background have ended, or are blocked.
func (w *wire) settle(start func() <-chan struct{}) {
	now := &traffic{}
	w.traffic.Store(now)
	done := start()
	now.quietSince.CompareAndSwap(0, int64(time.Since(w.began)))
	enough := blocked
	for began := time.Now(); time.Since(began) < patience; {
		select {
		case <-done:
			done = nil
			enough = tick
		case <-time.After(tick):
		}
		if now.underWay.Load() == 0 && time.Since(w.began)-time.Duration(now.quietSince.Load()) >= enough {
			return
		}
	}
}
