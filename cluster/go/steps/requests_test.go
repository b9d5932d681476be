package steps

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

func TestRequestsHaveTheNamesThatProgramsStore(t *testing.T) {
	keys := [][]byte{[]byte("k")}
	mutations := []*kvrpcpb.Mutation{{Key: keys[0]}}
	for _, each := range []struct {
		kind tikvrpc.CmdType
		body any
		want string
	}{
		{tikvrpc.CmdGet, &kvrpcpb.GetRequest{Key: keys[0], Version: 7}, "read [k] 7"},
		{tikvrpc.CmdScan, &kvrpcpb.ScanRequest{StartKey: keys[0], Version: 7}, "read [] 7"},
		{tikvrpc.CmdPessimisticLock, &kvrpcpb.PessimisticLockRequest{Mutations: mutations, StartVersion: 7}, "lock [k] 7"},
		{tikvrpc.CmdFlush, &kvrpcpb.FlushRequest{Mutations: mutations, StartTs: 7}, "prewrite [k] 7"},
		{tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{Keys: keys, StartVersion: 7}, "decision [k] 7"},
		{tikvrpc.CmdBatchRollback, &kvrpcpb.BatchRollbackRequest{Keys: keys, StartVersion: 7}, "decision [k] 7"},
		{tikvrpc.CmdResolveLock, &kvrpcpb.ResolveLockRequest{Keys: keys, StartVersion: 7}, " [] 0"},
	} {
		info := requestNames.Decode(tikvrpc.NewRequest(each.kind, each.body))
		if got := fmt.Sprintf("%s %s %d", info.Name, info.Keys, info.StartTS); got != each.want {
			t.Errorf("%v: %q, want %q", each.kind, got, each.want)
		}
	}
}

func TestATransactionLeavesShortLocksAndIsAbandonedAtItsDecision(t *testing.T) {
	f := newFaults()
	f.add("short-lifetime", "", nil)
	f.add("abandon", "decision", nil)
	apply := func(kind tikvrpc.CmdType, body any) error {
		req := tikvrpc.NewRequest(kind, body)
		_, _, err := f.apply(req, requestNames.Decode(req))
		return err
	}
	flush := &kvrpcpb.FlushRequest{LockTtl: 3000}
	if err := apply(tikvrpc.CmdFlush, flush); err != nil || flush.LockTtl != 1 {
		t.Errorf("the flush: %v, with a lifetime of %d ms", err, flush.LockTtl)
	}
	if err := apply(tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{}); !errors.Is(err, context.Canceled) {
		t.Errorf("the commit: %v", err)
	}
	if err := apply(tikvrpc.CmdBatchRollback, &kvrpcpb.BatchRollbackRequest{}); err == nil || f.abandonedAt().isRollback {
		t.Errorf("the rollback after it: %v, abandoned at %+v", err, f.abandonedAt())
	}
}

func TestAStepIsReadByItsStoredKeys(t *testing.T) {
	var step Step
	err := json.Unmarshal([]byte(`{"who": 2, "call": "get", "keys": "a", "how": "follower"}`), &step)
	if err != nil || step != (Step{2, "get", "a", "follower"}) {
		t.Errorf("%+v, %v", step, err)
	}
}
