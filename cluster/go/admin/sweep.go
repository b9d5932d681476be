package admin

// One pass over the locks that a run has left, which reports for each lock whether a store acknowledged its removal.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnlock"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/rpc"
)

const sweepBackoffMS = 5000 // for a scan, and for each lock; the harness repeats the sweep

// lockID identifies a lock across scans.
type lockID struct {
	Key         string `json:"key"`
	Kind        string `json:"kind"`
	StartTS     uint64 `json:"start_ts"`
	ForUpdateTS uint64 `json:"for_update_ts"`
}

// sweptLock is SweptLock of harness/records/stalls/settling.py.
type sweptLock struct {
	Lock    lockID `json:"lock"`
	Outcome string `json:"outcome"`
	Error   string `json:"error"`
}

func idOf(lock *txnlock.Lock) lockID {
	return lockID{strconv.QuoteToASCII(string(lock.Key)), lock.LockType.String(), lock.TxnID, lock.LockForUpdateTS}
}

// SweepLocks resolves each expired lock from r.Start to r.End once, and scans again. Each record of the reply is a
// sweptLock in JSON.
func SweepLocks(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	now, err := kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	scan := func() ([]*txnlock.Lock, error) {
		return locksBetween(tikv.NewBackofferWithVars(ctx, sweepBackoffMS, nil), kv, r.Start, r.End, now)
	}
	before, err := scan()
	if err != nil || len(before) == 0 {
		return err
	}
	swept := map[lockID]sweptLock{} // a scan can return a lock twice if regions merge
	for _, lock := range before {
		id := idOf(lock)
		switch isAlive, err := resolveIfExpired(ctx, kv, lock, now); {
		case err != nil:
			swept[id] = sweptLock{id, "failed", err.Error()}
		case isAlive:
			swept[id] = sweptLock{id, "alive", ""}
		default:
			swept[id] = sweptLock{id, "survived", ""} // unless the second scan lacks it
		}
	}
	after, err := scan()
	if err != nil {
		return err
	}
	left := map[lockID]bool{}
	for _, lock := range after {
		left[idOf(lock)] = true
	}
	for id, each := range swept {
		if !left[id] {
			each = sweptLock{id, "gone", ""}
		}
		encoded, _ := json.Marshal(each) // it has only texts and numbers
		answer.Records = append(answer.Records, encoded)
	}
	return nil
}

// resolveIfExpired resolves a lock as a writer would. If it returns false and no error, a store has acknowledged that
// the lock is gone. client-go's result does not prove that, because it also reports success without asking a store.
func resolveIfExpired(ctx context.Context, kv *txnkv.Client, lock *txnlock.Lock, now uint64) (isAlive bool, _ error) {
	if oracle.ExtractPhysical(now) <= oracle.ExtractPhysical(lock.TxnID)+int64(lock.TTL) {
		return true, nil
	}
	var acknowledged atomic.Bool
	watch := func(send interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
		return func(store string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
			resp, err := send(store, req)
			if rpc.IsServed(resp, err) && acknowledgesRemoval(lock, req, resp) {
				acknowledged.Store(true)
			}
			return resp, err
		}
	}
	ctx = interceptor.WithRPCInterceptor(ctx, interceptor.NewRPCInterceptor("sweep", watch))
	resolver := txnlock.NewLockResolver(kv.KVStore) // one that has cached the outcome sends nothing for a primary lock
	defer resolver.Close()
	leftMS, err := resolver.ResolveLocks(tikv.NewBackofferWithVars(ctx, sweepBackoffMS, nil), 0, []*txnlock.Lock{lock})
	switch {
	case err != nil || acknowledged.Load():
		return false, err
	case leftMS > 0: // heartbeats have prolonged the primary lock
		return true, nil
	default:
		return false, errors.New("no store has acknowledged its removal")
	}
}

// acknowledgesRemoval reports whether a served request of the lock's resolver promises that the lock is gone.
func acknowledgesRemoval(lock *txnlock.Lock, req *tikvrpc.Request, resp *tikvrpc.Response) bool {
	isLocked := func(key []byte) bool { return bytes.Equal(key, lock.Key) }
	switch found := resp.Resp.(type) {
	case *kvrpcpb.CheckTxnStatusResponse:
		return found.Error == nil && found.LockTtl == 0 && found.LockInfo == nil && isLocked(lock.Primary)
	case *kvrpcpb.ResolveLockResponse:
		keys := req.ResolveLock().Keys // without keys, the request covers the lock's region
		return found.Error == nil && (len(keys) == 0 || slices.ContainsFunc(keys, isLocked))
	case *kvrpcpb.PessimisticRollbackResponse:
		return len(found.Errors) == 0 && slices.ContainsFunc(req.PessimisticRollback().Keys, isLocked)
	}
	return false
}
