package driver

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

// conflictingStore grants fair locks on a key whose value was committed at commitTS, and refuses all other locks.
type conflictingStore struct {
	tikv.Client
	commitTS uint64
	value    []byte
}

func (s *conflictingStore) SendRequest(
	_ context.Context, _ string, req *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	if req.Type != tikvrpc.CmdPessimisticLock {
		return nil, context.Canceled
	}
	lock := req.PessimisticLock()
	if lock.WakeUpMode != kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock {
		return nil, context.Canceled
	}
	result := &kvrpcpb.PessimisticLockKeyResult{Value: s.value, Existence: len(s.value) > 0}
	if lock.ForUpdateTs < s.commitTS {
		result.Type = kvrpcpb.PessimisticLockKeyResultType_LockResultLockedWithConflict
		result.LockedWithConflictTs = s.commitTS
	}
	results := []*kvrpcpb.PessimisticLockKeyResult{result}
	return &tikvrpc.Response{Resp: &kvrpcpb.PessimisticLockResponse{Results: results}}, nil
}

func TestAFairLockReadsAfterTheConflictingCommit(t *testing.T) {
	for _, value := range []string{"new", ""} { // the commit has written the key, or deleted it
		cluster, _ := tikvtest.StartCluster(t, true)
		store := &conflictingStore{cluster.KV.GetTiKVClient(), 9, []byte(value)}
		cluster.KV.SetTiKVClient(store)
		locker := newTxn(clientOf(cluster))
		locker.connection = cluster.KV
		locker.forUpdateTS = 7
		if err := locker.start(7, protocol.FlagPessimistic|protocol.FlagFair); err != nil {
			t.Fatal(err)
		}
		values, err := locker.lock(context.Background(), [][]byte{[]byte("a")}, nil)
		if err != nil || string(values[0]) != value || (values[0] == nil) != (value == "") {
			t.Fatal(values, err)
		}
		if locker.forUpdateTS < store.commitTS || locker.KVTxn.IsInAggressiveLockingMode() {
			t.Fatal("the lock must be complete, at a timestamp that shows its value:", locker.forUpdateTS)
		}
		_ = locker.KVTxn.Rollback()
	}
}
