// Package witness learns from client-go's own requests what a transaction has read, and whether it can have committed.
package witness

import (
	"cmp"
	"context"
	"sync"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/trace"
)

// Witness watches the requests that client-go sends to TiKV for one transaction or snapshot.
//
// It knows which replica answered each read, since client-go falls back without saying so. And it knows whether the
// transaction can have been committed. client-go's own answer to that has been wrong before, for example when a later
// error hid a lost response (tidb#21355, client-go#1297, client-go#2062), and a wrong `fail` looks like a bug in TiKV.
type Witness struct {
	Leads   func(*tikvrpc.Request) bool // whether the receiver of a request leads the region
	Plan    faults.Plan                 // the faults of the transaction's requests
	Sender  *trace.Sender               // for the trace; nil: the context of a request names it
	mu      sync.Mutex
	reads   []protocol.Source
	lock    *kvrpcpb.LockInfo // the lock of another transaction that the last request has met; nil: none
	commits []any             // *kvrpcpb.PrewriteRequest and *kvrpcpb.CommitRequest that may have taken effect
}

// Name implements interceptor.RPCInterceptor.
func (w *Witness) Name() string { return "quorumquake" }

// Wrap implements interceptor.RPCInterceptor. client-go calls the function once for each attempt to send a request.
func (w *Witness) Wrap(next interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
	return func(store string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
		resp, err := next(store, req)
		w.mu.Lock()
		defer w.mu.Unlock()
		switch r := req.Req.(type) {
		case *kvrpcpb.GetRequest, *kvrpcpb.BatchGetRequest, *kvrpcpb.ScanRequest:
			if err == nil && hasData(resp) {
				w.reads = append(w.reads, protocol.Source{Store: store, ServedAs: w.servedAs(req)})
			}
		case *coprocessor.Request: // an answer with a lock may have the rows of batched tasks
			if rpc.IsServed(resp, err) {
				w.reads = append(w.reads, protocol.Source{Store: store, ServedAs: w.servedAs(req)})
			}
		case *kvrpcpb.PrewriteRequest, *kvrpcpb.CommitRequest:
			if err != nil || rpc.MayHaveTakenEffect(resp) {
				w.commits = append(w.commits, r)
			}
		}
		if err == nil {
			w.noteLock(resp)
		}
		return resp, err
	}
}

// FaultPlan returns the plan by which package faults disturbs the requests.
func (w *Witness) FaultPlan() *faults.Plan { return &w.Plan }

// SentBy returns the sender of the requests, for the trace.
func (w *Witness) SentBy() *trace.Sender { return w.Sender }

// NoteUnanswered records a prewrite or commit that may take effect, but whose answer a fault withholds.
func (w *Witness) NoteUnanswered(req *tikvrpc.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if req.Type == tikvrpc.CmdPrewrite || req.Type == tikvrpc.CmdCommit {
		w.commits = append(w.commits, req.Req)
	}
}

// Report adds to a reply the request faults that were injected since the previous reply.
func (w *Witness) Report(answer *protocol.Reply, isLast bool) { answer.Faults = w.Plan.Take(isLast) }

// noteLock records the lock that a read, prewrite or lock request has met, or that it met none. It ignores other
// requests, such as the status checks by which client-go resolves that lock.
func (w *Witness) noteLock(resp *tikvrpc.Response) {
	switch r := resp.Resp.(type) {
	case *coprocessor.Response:
		w.lock = r.Locked
	case *kvrpcpb.GetResponse, *kvrpcpb.BatchGetResponse, *kvrpcpb.PrewriteResponse, *kvrpcpb.PessimisticLockResponse:
		w.lock = nil
		for _, failure := range rpc.KeyErrors(resp) {
			w.lock = cmp.Or(failure.GetLocked(), w.lock)
		}
	}
}

// MetLock returns the lock that the last request has met; nil: none.
func (w *Witness) MetLock() *kvrpcpb.LockInfo {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lock
}

// TakeReads returns the stores that answered the reads since the last call.
func (w *Witness) TakeReads() []protocol.Source {
	w.mu.Lock()
	defer w.mu.Unlock()
	reads := w.reads
	w.reads = nil
	return reads
}

// servedAs names the kind of read that the store has served. client-go sets both marks anew for each attempt: a stale
// read that finds no data goes to the leader as an ordinary read, and from there to followers as replica reads. If no
// follower is available, the leader gets a replica read.
func (w *Witness) servedAs(req *tikvrpc.Request) string {
	kind := rpc.ReadKind(req)
	if kind == "follower" && w.Leads(req) {
		return "leader"
	}
	return kind
}

// LeadsBy returns a function that reports whether the receiver of a request leads the region, according to the cache.
func LeadsBy(regions *tikv.RegionCache) func(*tikvrpc.Request) bool {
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
	return ok && rpc.IsServed(resp, nil) && r.GetError() == nil
}

// OnePhasePrimary returns the primary key if a one-phase prewrite may have committed the transaction, and else nil.
func (w *Witness) OnePhasePrimary() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, each := range w.commits {
		if prewrite, ok := each.(*kvrpcpb.PrewriteRequest); ok && prewrite.TryOnePc {
			return prewrite.PrimaryLock
		}
	}
	return nil
}

// MayHaveCommitted reports whether the requests so far can have committed the transaction, now or later.
func (w *Witness) MayHaveCommitted() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return rpc.MayCommit(w.commits)
}
