package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

func TestPD9AcceptsTheSafePoint(t *testing.T) {
	cluster, _ := tikvtest.StartCluster(t, true)
	_, err := cluster.KV.GC(context.Background(), 7)
	if err == nil || !strings.Contains(err.Error(), exceedsTxnSafePoint) {
		t.Fatal("PD 9 refuses a safe point that no transaction safe point precedes:", err)
	}
	for _, ts := range []uint64{7, 5} {
		answer := &protocol.Reply{}
		err := CollectGarbage(context.Background(), cluster.KV, &protocol.Request{TS: ts}, answer)
		if err != nil || answer.SafePoint != ts {
			t.Fatal(answer.SafePoint, err)
		}
		if saved, _ := cluster.KV.GetSafePointKV().Get(tikv.GcSavedSafePoint); saved != "7" {
			t.Fatal("the transaction safe point must be 7 and never fall, not", saved)
		}
	}
	if got := strings.Join(cluster.Asked[len(cluster.Asked)-2:], " "); got != "scan-lock safe-point" {
		t.Fatal("old locks must be resolved first:", got)
	}
}

func TestOnlyARefusalProvesThatNothingWasCollected(t *testing.T) {
	cluster, placement := tikvtest.StartCluster(t, true)
	for want, failure := range map[string]error{
		"refused":      errors.New(tikvtest.Exceeds),
		"undetermined": errors.New("rpc error: code = Unavailable desc = connection reset"),
	} {
		placement.Failure = failure
		err := CollectGarbage(context.Background(), cluster.KV, &protocol.Request{TS: 7}, &protocol.Reply{})
		if err == nil {
			t.Fatal("there must be an error")
		}
		if word, message := protocol.Describe(err, nil); word != want {
			t.Error(word, message)
		}
	}
}

func TestAnEndKeepsTheCollectionInOrderAndLimitsTheCompaction(t *testing.T) {
	cluster, _ := tikvtest.StartCluster(t, true)
	r, answer := &protocol.Request{TS: 7, End: []byte("p")}, &protocol.Reply{}
	if err := CollectGarbage(context.Background(), cluster.KV, r, answer); err != nil || answer.SafePoint != 7 {
		t.Fatal(answer.SafePoint, err)
	}
	if got := strings.Join(cluster.Asked, " "); got != "scan-lock safe-point" {
		t.Fatal("old locks must be resolved first:", got)
	}
	if err := Compact(context.Background(), cluster.KV, r, answer); err != nil {
		t.Fatal(err)
	}
	if got := string(cluster.Compacted[0].ToKey); got != "zp\x00\x00\x00\x00\x00\x00\x00\xf8" {
		t.Fatalf("%q", got)
	}
}

func TestEveryStoreCompactsSoThatTheFilterRuns(t *testing.T) {
	cluster, _ := tikvtest.StartCluster(t, true)
	answer := &protocol.Reply{}
	if err := Compact(context.Background(), cluster.KV, &protocol.Request{}, answer); err != nil || answer.Count != 3 {
		t.Fatal(answer.Count, err)
	}
	slices.Sort(cluster.Asked)
	if got := strings.Join(cluster.Asked, ", "); got != strings.Repeat("compact default, ", 3)+
		"compact write, compact write, compact write" {
		t.Fatal(got)
	}
	for _, r := range cluster.Compacted {
		if r.Db != debugpb.DB_KV || r.BottommostLevelCompaction != debugpb.BottommostLevelCompaction_Force ||
			len(r.FromKey)+len(r.ToKey) > 0 {
			t.Fatal(r)
		}
	}
}

func TestAStoreWithoutTheDebugServiceIsNamed(t *testing.T) {
	cluster, _ := tikvtest.StartCluster(t, false)
	err := Compact(context.Background(), cluster.KV, &protocol.Request{}, &protocol.Reply{})
	if err == nil {
		t.Fatal("no store can compact")
	}
	word, message := protocol.Describe(err, nil)
	if word != "refused" || !strings.Contains(message, "the store at 127.0.0.1:") {
		t.Fatal(word, message)
	}
}

func TestOldVersionsAreThoseThatNoSnapshotShows(t *testing.T) {
	cluster, _ := tikvtest.StartCluster(t, true)
	cluster.Versions = []*kvrpcpb.MvccWrite{
		{Type: kvrpcpb.Op_Put, CommitTs: 50},
		{Type: kvrpcpb.Op_Lock, CommitTs: 40},
		{Type: kvrpcpb.Op_Put, CommitTs: 30},
		{Type: kvrpcpb.Op_Rollback, CommitTs: 25},
		{Type: kvrpcpb.Op_Del, CommitTs: 20},
		{Type: kvrpcpb.Op_Put, CommitTs: 10},
	}
	for ts, want := range map[uint64]uint64{5: 0, 10: 0, 20: 1, 29: 1, 30: 2, 45: 2, 50: 3} {
		answer := &protocol.Reply{}
		r := &protocol.Request{TS: ts, Keys: [][]byte{[]byte("a"), []byte("b")}}
		if err := CountOldVersions(context.Background(), cluster.KV, r, answer); err != nil || answer.Count != 2*want {
			t.Errorf("at %d: %d, not %d (%v)", ts, answer.Count, 2*want, err)
		}
	}
	if cluster.Asked[1] != "versions of b" {
		t.Fatal(cluster.Asked)
	}
}
