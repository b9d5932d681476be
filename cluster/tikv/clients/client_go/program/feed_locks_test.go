package main

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestTheFeedResolvesOnlyExpiredLocksOfItsRange(t *testing.T) {
	expired := kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: 1}
	pessimistic := kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: dayMS, LockType: kvrpcpb.Op_PessimisticLock}
	for name, each := range map[string]struct {
		store    lockedStore
		isGone   bool
		reported int
	}{
		"expired":     {lockedStore{lock: expired, removes: true}, true, 0},
		"outside":     {lockedStore{lock: kvrpcpb.LockInfo{Key: []byte("z"), LockTtl: 1}, removes: true}, false, 0},
		"young":       {lockedStore{lock: kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: dayMS}, removes: true}, false, 1},
		"prolonged":   {lockedStore{lock: expired, primaryTTL: dayMS, removes: true}, false, 1},
		"survived":    {lockedStore{lock: expired}, false, 1},
		"refused":     {lockedStore{lock: expired, refusal: &kvrpcpb.KeyError{Abort: "no"}}, false, 1},
		"pessimistic": {lockedStore{lock: pessimistic}, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			_, placement := startCluster(t, false)
			store := &each.store
			store.Client = tikv.NewRPCClient()
			store.lock.PrimaryLock = []byte("p")
			store.lock.LockVersion = oracle.GoTimeToTS(time.Now().Add(-time.Minute))
			connection, err := tikv.NewTestTiKVStore(store, placement, nil, nil, 0)
			wantEqual(t, err, nil)
			defer connection.Close()
			var answer reply
			err = resolveExpired(t.Context(), &txnkv.Client{KVStore: connection}, &request{keys: aToZ}, &answer)
			wantEqual(t, []any{err, store.isGone, len(answer.values)}, []any{nil, each.isGone, each.reported})
		})
	}
}
