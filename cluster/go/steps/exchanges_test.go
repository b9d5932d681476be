package steps

import (
	"errors"
	"reflect"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

func TestEqualExchangesAreCountedAndGoToAStuckCall(t *testing.T) {
	a, b := []byte("0/a"), []byte("0/b")
	exchanges := newExchangeLog([][]byte{a, b})
	exchanges.follow(10, 1)
	exchanges.follow(20, 2)
	add := func(kind tikvrpc.CmdType, request, answer any) {
		exchanges.add(tikvrpc.NewRequest(kind, request), &tikvrpc.Response{Resp: answer}, nil)
	}
	lock := &kvrpcpb.PessimisticLockRequest{
		StartVersion: 20, Mutations: []*kvrpcpb.Mutation{{Key: b, Op: kvrpcpb.Op_PessimisticLock}},
	}
	met := &kvrpcpb.LockInfo{LockVersion: 10, Key: b, PrimaryLock: a, LockType: kvrpcpb.Op_PessimisticLock}
	locked := &kvrpcpb.PessimisticLockResponse{Errors: []*kvrpcpb.KeyError{{Locked: met}}}
	primary := &kvrpcpb.LockInfo{PrimaryLock: a, UseAsyncCommit: true, Secondaries: [][]byte{[]byte("other")}}

	add(tikvrpc.CmdPessimisticLock, lock, locked)
	add(tikvrpc.CmdCheckTxnStatus, &kvrpcpb.CheckTxnStatusRequest{LockTs: 10, PrimaryKey: a},
		&kvrpcpb.CheckTxnStatusResponse{LockTtl: 1, LockInfo: primary})
	add(tikvrpc.CmdPessimisticLock, lock, &kvrpcpb.PessimisticLockResponse{RegionError: &errorpb.Error{}})
	add(tikvrpc.CmdPrewrite, &kvrpcpb.PrewriteRequest{StartVersion: 30}, &kvrpcpb.PrewriteResponse{}) // of a probe
	add(tikvrpc.CmdPessimisticLock, lock, locked)
	unlock := tikvrpc.NewRequest(tikvrpc.CmdPessimisticRollback, &kvrpcpb.PessimisticRollbackRequest{StartVersion: 10})
	exchanges.add(unlock, nil, errors.New("no answer"))

	want := []Outcome{{}, {Stuck: true, Exchanges: []Exchange{
		{Request: "lock", Txn: 2, Answer: "locked", Times: 2, First: 1, Last: 3, Keys: "b", Lock: MetLock{1, "b", "a", true}},
		{Request: "status", Txn: 1, Answer: "async", Times: 1, First: 2, Last: 2, Keys: "a", Listed: "a?"},
		{Request: "unlock", Txn: 1, Answer: "unknown", Times: 1, First: 4, Last: 4},
	}}}
	if got := exchanges.attachTo([]Outcome{{}, {Stuck: true}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestAnUnlockSparesTheKeysThatWereLastLockedAtALaterTimestamp(t *testing.T) {
	a, b, c := []byte("0/a"), []byte("0/b"), []byte("0/c")
	exchanges := newExchangeLog([][]byte{a, b, c})
	exchanges.follow(10, 1)
	lock := func(key []byte, forUpdateTS uint64, errs ...*kvrpcpb.KeyError) {
		request := &kvrpcpb.PessimisticLockRequest{
			StartVersion: 10, ForUpdateTs: forUpdateTS, Mutations: []*kvrpcpb.Mutation{{Key: key, Op: kvrpcpb.Op_PessimisticLock}},
		}
		answer := &tikvrpc.Response{Resp: &kvrpcpb.PessimisticLockResponse{Errors: errs}}
		exchanges.add(tikvrpc.NewRequest(tikvrpc.CmdPessimisticLock, request), answer, nil)
	}
	lock(a, 11)
	lock(a, 12, &kvrpcpb.KeyError{Retryable: "refused"})
	lock(b, 12)
	lock(c, 12)
	lock(c, 11) // a late copy, whose lock may be a new one

	unlock := &kvrpcpb.PessimisticRollbackRequest{StartVersion: 10, ForUpdateTs: 11}
	if got := exchanges.describeRequest(tikvrpc.NewRequest(tikvrpc.CmdPessimisticRollback, unlock)); got.Spared != "b" {
		t.Errorf("got %+v", got)
	}
}

func TestAStatusIsDecidedOnlyIfClientGoCachesIt(t *testing.T) {
	for want, answer := range map[string]*kvrpcpb.CheckTxnStatusResponse{
		"alive":       {LockTtl: 1},
		"committed":   {CommitVersion: 7},
		"rolled-back": {Action: kvrpcpb.Action_TTLExpireRollback},
		"undecided":   {Action: kvrpcpb.Action_TTLExpirePessimisticRollback},
	} {
		if got := statusIn(answer); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
