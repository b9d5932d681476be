package driver

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

// deadLockStore has the secondary pessimistic lock of a dead transaction on the key k.
type deadLockStore struct {
	tikv.Client
	needsKeys bool // as a TiKV before 7.6, which answers a rollback without keys with an empty success
	mu        sync.Mutex
	isGone    bool
	rollbacks []int // the number of keys of each
}

func (s *deadLockStore) SendRequest(
	ctx context.Context, _ string, req *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	const deadTS = 7
	s.mu.Lock()
	defer s.mu.Unlock()
	switch r := req.Req.(type) {
	case *kvrpcpb.PessimisticLockRequest:
		if s.isGone {
			return &tikvrpc.Response{Resp: &kvrpcpb.PessimisticLockResponse{Values: [][]byte{nil}, NotFounds: []bool{true}}}, nil
		}
		if len(s.rollbacks) > 10 {
			return &tikvrpc.Response{Resp: &kvrpcpb.PessimisticLockResponse{Errors: []*kvrpcpb.KeyError{{Abort: "endless"}}}}, nil
		}
		lock := &kvrpcpb.LockInfo{
			Key: []byte("k"), PrimaryLock: []byte("p"), LockVersion: deadTS, LockTtl: 1, LockType: kvrpcpb.Op_PessimisticLock,
		}
		return &tikvrpc.Response{Resp: &kvrpcpb.PessimisticLockResponse{Errors: []*kvrpcpb.KeyError{{Locked: lock}}}}, nil
	case *kvrpcpb.CheckTxnStatusRequest:
		return &tikvrpc.Response{Resp: &kvrpcpb.CheckTxnStatusResponse{Action: kvrpcpb.Action_TTLExpirePessimisticRollback}}, nil
	case *kvrpcpb.PessimisticRollbackRequest:
		if r.StartVersion == deadTS {
			s.rollbacks = append(s.rollbacks, len(r.Keys))
			s.isGone = !s.needsKeys || len(r.Keys) > 0 && string(r.Keys[0]) == "k"
		}
		return &tikvrpc.Response{Resp: &kvrpcpb.PessimisticRollbackResponse{}}, nil
	}
	return nil, context.Canceled
}

func TestTheLockOfADeadTransactionIsRemovedFromOldAndNewStores(t *testing.T) {
	for needsKeys, want := range map[bool]string{true: "[0 1]", false: "[0]"} {
		cluster, _ := tikvtest.StartCluster(t, false)
		store := &deadLockStore{Client: cluster.KV.GetTiKVClient(), needsKeys: needsKeys}
		cluster.KV.SetTiKVClient(store)
		locker := newTxn(clientOf(cluster))
		locker.client.wrap()
		locker.connection, locker.forUpdateTS = cluster.KV, uint64(time.Now().UnixMilli())<<18
		if err := locker.start(locker.forUpdateTS, protocol.FlagPessimistic); err != nil {
			t.Fatal(err)
		}
		_, err := locker.lock(context.Background(), [][]byte{[]byte("k")}, nil)
		store.mu.Lock()
		if got := fmt.Sprint(store.rollbacks); err != nil || got != want {
			t.Errorf("the rollbacks had %s keys instead of %s, and the lock ended with %v", got, want, err)
		}
		store.mu.Unlock()
		_ = locker.KVTxn.Rollback()
	}
}
