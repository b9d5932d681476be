package steps

import (
	"testing"

	pb "github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

func TestALockIsHeldUntilARequestMayHaveRemovedIt(t *testing.T) {
	a := []byte("a")
	unlock := func(ts uint64, keys ...[]byte) any {
		return &pb.PessimisticRollbackRequest{StartVersion: 1, ForUpdateTs: ts, Keys: keys}
	}
	status := &pb.CheckTxnStatusRequest{LockTs: 1}
	for name, c := range map[string]struct {
		request, answer any
		holds           bool
	}{
		"rollback of an earlier lock": {unlock(4, a), nil, true},
		"rollback of another key":     {unlock(5, []byte("b")), nil, true},
		"its rollback":                {unlock(5, a), nil, false},
		"rollback of a region":        {unlock(5), nil, false},
		"heartbeat":                   {&pb.TxnHeartBeatRequest{StartVersion: 1}, nil, true},
		"its prewrite":                {&pb.PrewriteRequest{StartVersion: 1}, nil, false},
		"another prewrite":            {&pb.PrewriteRequest{StartVersion: 2}, nil, true},
		"resolution":                  {&pb.ResolveLockRequest{StartVersion: 1}, nil, false},
		"open question":               {status, nil, false},
		"alive":                       {status, &pb.CheckTxnStatusResponse{LockTtl: 9}, true},
		"expired":                     {status, &pb.CheckTxnStatusResponse{Action: pb.Action_TTLExpirePessimisticRollback}, false},
	} {
		h, request := newHoldings(), &tikvrpc.Request{Req: c.request}
		h.beforeSending(request) // it may arrive after the lock
		mutations := []*pb.Mutation{{Op: pb.Op_PessimisticLock, Key: a}}
		lock := &pb.PessimisticLockRequest{StartVersion: 1, ForUpdateTs: 5, Mutations: mutations}
		h.afterAnswer(&tikvrpc.Request{Req: lock}, &tikvrpc.Response{Resp: &pb.PessimisticLockResponse{}})
		if c.answer != nil {
			h.afterAnswer(request, &tikvrpc.Response{Resp: c.answer})
		}
		if h.holds(1, a) != c.holds {
			t.Errorf("%s: holds must be %v", name, c.holds)
		}
	}
}
