package admin

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

const dayMS = 24 * 3600 * 1000

// lockedStore has one lock of a transaction that began a minute ago, and whose primary key is "p".
type lockedStore struct {
	tikv.Client
	lock       kvrpcpb.LockInfo
	primaryTTL uint64            // 0: the transaction is rolled back
	refusal    *kvrpcpb.KeyError // the answer to a resolve
	removes    bool              // whether a resolve has an effect
	isGone     bool
}

// connect completes the lock, and returns a client whose requests this store answers.
func (s *lockedStore) connect(t *testing.T) *txnkv.Client {
	_, placement := tikvtest.StartCluster(t, false)
	s.Client = tikv.NewRPCClient()
	s.lock.PrimaryLock = []byte("p")
	s.lock.LockVersion = oracle.GoTimeToTS(time.Now().Add(-time.Minute))
	connection, err := tikv.NewTestTiKVStore(s, placement, nil, nil, 0)
	tikvtest.WantEqual(t, err, nil)
	t.Cleanup(func() { connection.Close() })
	return &txnkv.Client{KVStore: connection}
}

func (s *lockedStore) SendRequest(
	_ context.Context, _ string, req *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	var answer any
	switch req.Type {
	case tikvrpc.CmdScanLock:
		answer = &kvrpcpb.ScanLockResponse{}
		if !s.isGone {
			answer = &kvrpcpb.ScanLockResponse{Locks: []*kvrpcpb.LockInfo{&s.lock}}
		}
	case tikvrpc.CmdCheckTxnStatus:
		answer = &kvrpcpb.CheckTxnStatusResponse{LockTtl: s.primaryTTL}
	case tikvrpc.CmdResolveLock:
		s.isGone = s.removes
		answer = &kvrpcpb.ResolveLockResponse{Error: s.refusal}
	case tikvrpc.CmdPessimisticRollback:
		answer = &kvrpcpb.PessimisticRollbackResponse{}
	default:
		return nil, context.Canceled
	}
	return &tikvrpc.Response{Resp: answer}, nil
}

func TestALockSurvivesOnlyIfAStoreHasAcknowledgedItsRemoval(t *testing.T) {
	secondary := kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: 1}
	pessimistic := kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: 1, LockType: kvrpcpb.Op_PessimisticLock}
	for name, each := range map[string]struct {
		store   lockedStore
		outcome string
	}{
		"removed":     {lockedStore{lock: secondary, removes: true}, "gone"},
		"secondary":   {lockedStore{lock: secondary}, "survived"},
		"pessimistic": {lockedStore{lock: pessimistic}, "survived"},
		"primary":     {lockedStore{lock: kvrpcpb.LockInfo{Key: []byte("p"), LockTtl: 1}}, "survived"},
		"young":       {lockedStore{lock: kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: dayMS}, removes: true}, "alive"},
		"prolonged":   {lockedStore{lock: secondary, primaryTTL: dayMS}, "alive"},
		"never asked": {lockedStore{lock: secondary, primaryTTL: 1}, "failed"},
		"refused":     {lockedStore{lock: secondary, refusal: &kvrpcpb.KeyError{Abort: "no"}}, "failed"},
	} {
		t.Run(name, func(t *testing.T) {
			store := &each.store
			connection := store.connect(t)
			for range 2 { // the second sweep must ask the store again
				store.isGone = false
				var answer protocol.Reply
				all := &protocol.Request{Start: []byte{0}, End: []byte{0xff}}
				if err := SweepLocks(t.Context(), connection, all, &answer); err != nil {
					t.Fatal(err)
				}
				var swept sweptLock
				if err := json.Unmarshal(answer.Records[0], &swept); err != nil || swept.Outcome != each.outcome {
					t.Fatalf("got %+v and the error %v, want %s", swept, err, each.outcome)
				}
			}
		})
	}
}
