package steps

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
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

// abandonment is the error of each request of a dead client. client-go never repeats a cancelled request.
type abandonment struct{}

func (abandonment) Error() string { return "the transaction was abandoned" }
func (abandonment) Cause() error  { return context.Canceled }
func (abandonment) Unwrap() error { return context.Canceled }

// request is what the faults know of a request to TiKV.
type request struct {
	name       string // read, lock, prewrite, or decision for a commit or a rollback
	startTS    uint64
	keys       [][]byte
	isRollback bool
	lifetime   *uint64 // of its locks, in milliseconds after startTS
	leastMS    uint64
}

func requestOf(req *tikvrpc.Request) request {
	keysOf := func(mutations []*kvrpcpb.Mutation) (keys [][]byte) {
		for _, each := range mutations {
			keys = append(keys, each.Key)
		}
		return keys
	}
	switch r := req.Req.(type) {
	case *kvrpcpb.GetRequest:
		return request{name: "read", startTS: r.Version, keys: [][]byte{r.Key}}
	case *kvrpcpb.BatchGetRequest:
		return request{name: "read", startTS: r.Version, keys: r.Keys}
	case *kvrpcpb.ScanRequest:
		return request{name: "read", startTS: r.Version}
	case *kvrpcpb.PessimisticLockRequest:
		return request{name: "lock", startTS: r.StartVersion, keys: keysOf(r.Mutations), lifetime: &r.LockTtl}
	case *kvrpcpb.FlushRequest:
		return request{name: "prewrite", startTS: r.StartTs, keys: keysOf(r.Mutations), lifetime: &r.LockTtl}
	case *kvrpcpb.PrewriteRequest:
		about := request{name: "prewrite", startTS: r.StartVersion, keys: keysOf(r.Mutations), lifetime: &r.LockTtl}
		if r.ForUpdateTs != 0 && r.MaxCommitTs != 0 { // such a lock must outlive its max_commit_ts (tidb#33641)
			about.leastMS = uint64(oracle.ExtractPhysical(r.MaxCommitTs)-oracle.ExtractPhysical(r.StartVersion)) + 1
		}
		return about
	case *kvrpcpb.CommitRequest:
		return request{name: "decision", startTS: r.StartVersion, keys: r.Keys}
	case *kvrpcpb.BatchRollbackRequest:
		return request{name: "decision", startTS: r.StartVersion, keys: r.Keys, isRollback: true}
	case *kvrpcpb.PessimisticRollbackRequest:
		return request{name: "decision", startTS: r.StartVersion, keys: r.Keys, isRollback: true}
	case *kvrpcpb.TxnHeartBeatRequest:
		return request{name: "heartbeat", startTS: r.StartVersion}
	}
	return request{}
}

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
	death    *request // the first one that the client did not send
}

func newFaults() *faults { return &faults{released: make(chan struct{})} }

type senderKey struct{}

// asSender marks the requests of a call. Its rollback of another transaction's lock has the start_ts of that one.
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

func (f *faults) diedAt() *request {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.death
}

func (f *faults) lostAnswers() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lost
}

// meet applies the faults to a request. It returns what the request must wait for, and whether its answer gets lost.
func (f *faults) meet(r request) (held <-chan struct{}, isLost bool, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	find := func(call string) int {
		return slices.IndexFunc(f.waiting, func(each fault) bool {
			isAimedAt := func(key []byte) bool { return bytes.Equal(key, each.keys[0]) }
			hasKey := len(each.keys) == 0 || slices.ContainsFunc(r.keys, isAimedAt)
			return each.call == call && hasKey && (each.request == "" || each.request == r.name)
		})
	}
	if f.death == nil && find("abandon") >= 0 {
		f.death = &r
	}
	if f.death != nil {
		return nil, false, abandonment{}
	}
	if r.lifetime != nil {
		ms := uint64(time.Since(f.began).Milliseconds()) + lifetimeMS
		if find("short-lifetime") >= 0 {
			ms = 1 // 0 would mean that the lock is gone
		}
		*r.lifetime = min(*r.lifetime, max(ms, r.leastMS))
	}
	if find("hold") >= 0 {
		held = f.released
	}
	if i := find("lose"); i >= 0 {
		f.waiting, f.lost, isLost = slices.Delete(f.waiting, i, i+1), f.lost+1, true
	}
	return held, isLost, nil
}

// traffic is about the requests that were sent since a step began.
type traffic struct{ underWay, quietSince atomic.Int64 }

// wire stands before the whole RPC client, so it also sees what client-go sends in the background.
type wire struct {
	tikv.Client
	txns    sync.Map // the *faults of each transaction by its start_ts
	traffic atomic.Pointer[traffic]
	began   time.Time
}

func newWire(inner tikv.Client) *wire {
	w := &wire{Client: WithKeyedRollbacks(inner), began: time.Now()}
	w.traffic.Store(&traffic{})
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
) (_ *tikvrpc.Response, err error) {
	var held <-chan struct{}
	var isLost bool
	about := requestOf(req)
	sender := ctx.Value(senderKey{})
	if f, ok := w.txns.Load(about.startTS); ok && (sender == nil || sender == f) {
		if held, isLost, err = f.(*faults).meet(about); err != nil {
			return nil, err
		}
	}
	if held != nil {
		select {
		case <-held:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	now := w.traffic.Load()
	now.underWay.Add(1)
	defer now.underWay.Add(-1)
	resp, err := w.Client.SendRequest(ctx, store, req, timeout)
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
			done, enough = nil, tick
		case <-time.After(tick):
		}
		if now.underWay.Load() == 0 && time.Since(w.began)-time.Duration(now.quietSince.Load()) >= enough {
			return
		}
	}
}
