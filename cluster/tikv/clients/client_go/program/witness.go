package main

import (
	"context"
	"strings"
	"sync"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
)

// source is the store that answered a read, and the kind of read: leader, follower or stale.
type source struct{ store, servedAs string }

// witness watches the requests that client-go sends to TiKV for one transaction or snapshot.
//
// It knows which replica answered each read, since client-go falls back without saying so. And it knows whether the
// transaction can have been committed. client-go's own answer to that has been wrong before, for example when a later
// error hid a lost response (tidb#21355, client-go#1297, client-go#2062), and a wrong `fail` looks like a bug in TiKV.
type witness struct {
	leads     func(*tikvrpc.Request) bool // whether the receiver of a request leads the region
	faultPlan txnFaultPlan                // the faults of the transaction's requests
	sender    *sender                     // for the trace; nil: the context of a request names it
	mu        sync.Mutex
	reads     []source
	lock      *kvrpcpb.LockInfo // the lock of another transaction that the last request has met; nil: none
	commits   []any             // *kvrpcpb.PrewriteRequest and *kvrpcpb.CommitRequest that may have taken effect
}

// Name implements interceptor.RPCInterceptor.
func (w *witness) Name() string { return "quorumquake" }

// Wrap implements interceptor.RPCInterceptor. client-go calls the function once for each attempt to send a request.
func (w *witness) Wrap(next interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
	return func(store string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
		resp, err := next(store, req)
		w.mu.Lock()
		defer w.mu.Unlock()
		switch r := req.Req.(type) {
		case *kvrpcpb.GetRequest, *kvrpcpb.BatchGetRequest, *kvrpcpb.ScanRequest:
			if err == nil && hasData(resp) {
				w.reads = append(w.reads, source{store, w.servedAs(req)})
			}
		case *kvrpcpb.PrewriteRequest, *kvrpcpb.CommitRequest:
			if err != nil || mayHaveTakenEffect(resp) {
				w.commits = append(w.commits, r)
			}
		}
		if err == nil {
			w.noteLock(resp)
		}
		return resp, err
	}
}

// noteUnanswered records a prewrite or commit that may take effect, but whose answer a fault withholds.
func (w *witness) noteUnanswered(req *tikvrpc.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if req.Type == tikvrpc.CmdPrewrite || req.Type == tikvrpc.CmdCommit {
		w.commits = append(w.commits, req.Req)
	}
}

// report adds to a reply the request faults that were injected since the previous reply.
func (w *witness) report(answer *reply, isLast bool) { answer.faults = w.faultPlan.take(isLast) }

// noteLock records the lock that a get, prewrite or lock request has met, or that it met none. It ignores other
// requests, such as the status checks by which client-go resolves that lock.
func (w *witness) noteLock(resp *tikvrpc.Response) {
	var failures []*kvrpcpb.KeyError
	switch r := resp.Resp.(type) {
	case *kvrpcpb.GetResponse:
		failures = append(failures, r.Error)
	case *kvrpcpb.BatchGetResponse:
		failures = append(failures, r.Error)
		for _, pair := range r.Pairs {
			failures = append(failures, pair.Error)
		}
	case *kvrpcpb.PrewriteResponse:
		failures = r.Errors
	case *kvrpcpb.PessimisticLockResponse:
		failures = r.Errors
	default:
		return
	}
	w.lock = nil
	for _, failure := range failures {
		if failure.GetLocked() != nil {
			w.lock = failure.Locked
		}
	}
}

// metLock returns the lock that the last request has met; nil: none.
func (w *witness) metLock() *kvrpcpb.LockInfo {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lock
}

// takeReads returns the stores that answered the reads since the last call.
func (w *witness) takeReads() []source {
	w.mu.Lock()
	defer w.mu.Unlock()
	reads := w.reads
	w.reads = nil
	return reads
}

// servedAs names the kind of read that the store has served. client-go sets both marks anew for each attempt: a stale
// read that finds no data goes to the leader as an ordinary read, and from there to followers as replica reads. If no
// follower is available, the leader gets a replica read.
func (w *witness) servedAs(req *tikvrpc.Request) string {
	switch {
	case req.StaleRead:
		return "stale"
	case req.ReplicaRead && !w.leads(req):
		return "follower"
	default:
		return "leader"
	}
}

// leadsBy returns a function that reports whether the receiver of a request leads the region, according to the cache.
func leadsBy(regions *tikv.RegionCache) func(*tikvrpc.Request) bool {
	return func(req *tikvrpc.Request) bool {
		region := tikv.NewRegionVerID(req.RegionId, req.RegionEpoch.GetConfVer(), req.RegionEpoch.GetVersion())
		backoff := tikv.NewNoopBackoff(context.Background())
		leader, err := regions.GetTiKVRPCContext(backoff, region, kv.ReplicaReadLeader, 0)
		return err == nil && leader != nil && leader.Peer.GetId() == req.Peer.GetId()
	}
}

// hasData reports whether the store answered the read, rather than with an error of the region or with a lock.
func hasData(resp *tikvrpc.Response) bool {
	r, ok := resp.Resp.(interface{ GetError() *kvrpcpb.KeyError })
	return ok && isServed(resp, nil) && r.GetError() == nil
}

// mayHaveTakenEffect reports whether the answer to a prewrite, a commit or a raw write leaves it possible that the
// request writes, or commits the transaction or a part of it.
func mayHaveTakenEffect(resp *tikvrpc.Response) bool {
	if region, _ := resp.GetRegionError(); region != nil {
		return !isRefusal(region)
	}
	switch r := resp.Resp.(type) {
	case *kvrpcpb.PrewriteResponse:
		// A prewrite with an error writes none of its keys. Without an error but also without a timestamp, TiKV has fallen
		// back: it has written ordinary locks, which only a commit of the primary key can commit.
		return len(r.Errors) == 0 && (r.MinCommitTs != 0 || r.OnePcCommitTs != 0)
	case *kvrpcpb.CommitResponse:
		return r.Error == nil
	case *kvrpcpb.RawCASResponse:
		return r.Succeed || r.Error != ""
	}
	return true
}

// isRefusal reports whether TiKV sends this error only before it proposes the write to the Raft group. After the
// others, for example StaleCommand and RegionNotFound, the write may still be in the log of the next leader.
func isRefusal(err *errorpb.Error) bool {
	busy := err.ServerIsBusy
	return err.NotLeader != nil || err.KeyNotInRegion != nil || err.EpochNotMatch != nil || err.StoreNotMatch != nil ||
		err.MaxTimestampNotSynced != nil || (busy != nil && !strings.Contains(busy.Reason, "deadline"))
}

// onePhasePrimary returns the primary key if a one-phase prewrite may have committed the transaction, and else nil.
func (w *witness) onePhasePrimary() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, each := range w.commits {
		if prewrite, ok := each.(*kvrpcpb.PrewriteRequest); ok && prewrite.TryOnePc {
			return prewrite.PrimaryLock
		}
	}
	return nil
}

// mayHaveCommitted reports whether the requests so far can have committed the transaction, now or later:
//
//   - A commit of the primary key commits it, and so does a one-phase prewrite.
//   - Async commit has committed it once all keys are prewritten, and the primary's prewrite lists the others. If one
//     key cannot have been prewritten, it cannot commit any more: client-go has stopped, and others roll it back.
//   - An ordinary prewrite alone never commits.
func (w *witness) mayHaveCommitted() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	prewritten := map[string]bool{}
	var all [][]byte
	for _, each := range w.commits {
		prewrite, ok := each.(*kvrpcpb.PrewriteRequest)
		if !ok || prewrite.TryOnePc {
			return true
		}
		if !prewrite.UseAsyncCommit {
			continue
		}
		for _, mutation := range prewrite.Mutations {
			prewritten[string(mutation.Key)] = true
		}
		if prewritten[string(prewrite.PrimaryLock)] && all == nil {
			all = append([][]byte{prewrite.PrimaryLock}, prewrite.Secondaries...)
		}
	}
	for _, key := range all {
		if !prewritten[string(key)] {
			return false
		}
	}
	return all != nil
}
