package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
)

func TestPD9AcceptsTheSafePoint(t *testing.T) {
	cluster, _ := startCluster(t, true)
	if _, err := cluster.kv.GC(context.Background(), 7); err == nil || !strings.Contains(err.Error(), exceedsTxnSafePoint) {
		t.Fatal("PD 9 refuses a safe point that no transaction safe point precedes:", err)
	}
	for _, ts := range []uint64{7, 5} {
		answer := &reply{}
		if err := collectGarbage(context.Background(), cluster.kv, &request{ts: ts}, answer); err != nil || answer.safePoint != ts {
			t.Fatal(answer.safePoint, err)
		}
		if saved, _ := cluster.kv.GetSafePointKV().Get(tikv.GcSavedSafePoint); saved != "7" {
			t.Fatal("the transaction safe point must be 7 and never fall, not", saved)
		}
	}
	if got := strings.Join(cluster.asked[len(cluster.asked)-2:], " "); got != "scan-lock safe-point" {
		t.Fatal("old locks must be resolved first:", got)
	}
}

func TestOnlyARefusalProvesThatNothingWasCollected(t *testing.T) {
	cluster, placement := startCluster(t, true)
	for want, failure := range map[string]error{
		"refused":      errExceeds,
		"undetermined": errors.New("rpc error: code = Unavailable desc = connection reset"),
	} {
		placement.failure = failure
		err := collectGarbage(context.Background(), cluster.kv, &request{ts: 7}, &reply{})
		if err == nil {
			t.Fatal("there must be an error")
		}
		if word, message := describe(err, nil); word != want {
			t.Error(word, message)
		}
	}
}

func TestEveryStoreCompactsSoThatTheFilterRuns(t *testing.T) {
	cluster, _ := startCluster(t, true)
	answer := &reply{}
	if err := compact(context.Background(), cluster.kv, &request{}, answer); err != nil || answer.count != 3 {
		t.Fatal(answer.count, err)
	}
	slices.Sort(cluster.asked)
	if got := strings.Join(cluster.asked, ", "); got != strings.Repeat("compact default, ", 3)+
		"compact write, compact write, compact write" {
		t.Fatal(got)
	}
	for _, r := range cluster.compacted {
		if r.Db != debugpb.DB_KV || r.BottommostLevelCompaction != debugpb.BottommostLevelCompaction_Force ||
			len(r.FromKey)+len(r.ToKey) > 0 {
			t.Fatal(r)
		}
	}
}

func TestAStoreWithoutTheDebugServiceIsNamed(t *testing.T) {
	cluster, _ := startCluster(t, false)
	err := compact(context.Background(), cluster.kv, &request{}, &reply{})
	if err == nil {
		t.Fatal("no store can compact")
	}
	if word, message := describe(err, nil); word != "refused" || !strings.Contains(message, "the store at 127.0.0.1:") {
		t.Fatal(word, message)
	}
}

func TestOldVersionsAreThoseThatNoSnapshotShows(t *testing.T) {
	cluster, _ := startCluster(t, true)
	cluster.versions = []*kvrpcpb.MvccWrite{
		{Type: kvrpcpb.Op_Put, CommitTs: 50},
		{Type: kvrpcpb.Op_Lock, CommitTs: 40},
		{Type: kvrpcpb.Op_Put, CommitTs: 30},
		{Type: kvrpcpb.Op_Rollback, CommitTs: 25},
		{Type: kvrpcpb.Op_Del, CommitTs: 20},
		{Type: kvrpcpb.Op_Put, CommitTs: 10},
	}
	for ts, want := range map[uint64]uint64{5: 0, 10: 0, 20: 1, 29: 1, 30: 2, 45: 2, 50: 3} {
		answer := &reply{}
		r := &request{ts: ts, keys: [][]byte{[]byte("a"), []byte("b")}}
		if err := countOldVersions(context.Background(), cluster.kv, r, answer); err != nil || answer.count != 2*want {
			t.Errorf("at %d: %d, not %d (%v)", ts, answer.count, 2*want, err)
		}
	}
	if cluster.asked[1] != "versions of b" {
		t.Fatal(cluster.asked)
	}
}
