package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnlock"
	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/protocol"
)

const maxReportedLocks = 16

// ResolveKey is resolveIfExpired for only the key of this lock.
func ResolveKey(ctx context.Context, kv *txnkv.Client, lock *txnlock.Lock, now uint64) (isAlive bool, _ error) {
	lock.TxnSize = 0 // for a large transaction, client-go would resolve the whole region
	return resolveIfExpired(ctx, kv, lock, now)
}

// ResolveExpired resolves the expired locks from r.Start to r.End, the oldest first. The records of the reply are
// the oldest locks that still hold the change feed back, each a FeedLock in msgpack.
//
// To decide a transaction, client-go may also resolve its primary lock and, after an async commit, its other locks.
func ResolveExpired(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	now, err := kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	scan := func() ([]*txnlock.Lock, error) {
		locks, err := locksBetween(tikv.NewBackofferWithVars(ctx, sweepBackoffMS, nil), kv, r.Start, r.End, now)
		slices.SortStableFunc(locks, func(a, b *txnlock.Lock) int { return cmp.Compare(a.TxnID, b.TxnID) })
		return locks, err
	}
	locks, err := scan()
	if err != nil {
		return err
	}
	left := slices.DeleteFunc(slices.Clone(locks), func(lock *txnlock.Lock) bool {
		if ctx.Err() != nil {
			return false
		}
		isAlive, err := ResolveKey(ctx, kv, lock, now)
		return err == nil && !isAlive
	})
	if len(left) < len(locks) { // a faulty store can keep a lock although it has acknowledged its removal
		if again, err := scan(); err == nil {
			left = again
		}
	}
	for _, lock := range left {
		changesValue := lock.LockType == kvrpcpb.Op_Put || lock.LockType == kvrpcpb.Op_Del // the feed ignores others
		if changesValue && len(answer.Records) < maxReportedLocks {
			encoded, _ := msgp.AppendIntf(nil, []any{lock.Key, lock.TxnID, lock.Primary}) // it knows all these types
			answer.Records = append(answer.Records, encoded)
		}
	}
	return nil
}
