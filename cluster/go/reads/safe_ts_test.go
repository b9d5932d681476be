package reads

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

// staleStores answers stale reads in memory, so that no probe can time out. A store without a safe timestamp leads.
type staleStores struct {
	tikv.Client
	t      *testing.T
	safeTS map[string]uint64
	answer *kvrpcpb.BatchGetResponse // for a read that is safe
	asked  []string
}

func (s *staleStores) SendRequest(
	_ context.Context, store string, req *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	read := req.BatchGet()
	future := oracle.GoTimeToTS(time.Now().Add(time.Second))
	if !read.Context.StaleRead || read.Context.RegionEpoch == nil || read.Version > future {
		s.t.Error("a read must be stale, name its epoch, and not lie in the future:", read)
	}
	s.asked = append(s.asked, store)
	if safeTS, follows := s.safeTS[store]; follows && read.Version > safeTS {
		refusal := &errorpb.Error{DataIsNotReady: &errorpb.DataIsNotReady{SafeTs: safeTS}}
		return &tikvrpc.Response{Resp: &kvrpcpb.BatchGetResponse{RegionError: refusal}}, nil
	}
	return &tikvrpc.Response{Resp: s.answer}, nil
}

// withSafeTimestamps starts a cluster whose two followers have the given safe timestamps.
func withSafeTimestamps(t *testing.T, second, third uint64) (*tikvtest.Cluster, *staleStores) {
	cluster, _ := tikvtest.StartCluster(t, true)
	stores := &staleStores{
		Client: cluster.KV.GetTiKVClient(), t: t,
		safeTS: map[string]uint64{cluster.Stores[1].Address: second, cluster.Stores[2].Address: third},
		answer: &kvrpcpb.BatchGetResponse{Pairs: []*kvrpcpb.KvPair{{Key: []byte("a"), Value: []byte("1")}}},
	}
	cluster.KV.SetTiKVClient(stores)
	return cluster, stores
}

func findSince(cluster *tikvtest.Cluster, oldestTS uint64) (*protocol.Reply, error) {
	found := &protocol.Reply{}
	r := &protocol.Request{TS: oldestTS, Start: []byte("a"), End: []byte("z")}
	return found, FindSafeReplica(context.Background(), cluster.KV, r, found)
}

func TestEveryFollowerWithARecentSafeTimestampIsChosen(t *testing.T) {
	cluster, stores := withSafeTimestamps(t, 50, 70)
	for oldestTS, followers := range map[uint64]int{50: 2, 51: 1, 71: 0} {
		chosen := map[uint64]bool{}
		for range 100 {
			if found, err := findSince(cluster, oldestTS); err == nil {
				chosen[found.TS] = true
				if found.TS < oldestTS || found.TS != stores.safeTS[found.Address] {
					t.Fatal(oldestTS, found)
				}
			}
		}
		if len(chosen) != followers {
			t.Fatal(oldestTS, chosen)
		}
	}
}

func TestOnlyTheChosenReplicaIsRead(t *testing.T) {
	cluster, stores := withSafeTimestamps(t, 0, 70)
	found, err := findSince(cluster, 0)
	if err != nil {
		t.Fatal(err)
	}
	address := cluster.Stores[2].Address
	r := &protocol.Request{TS: found.TS, Address: found.Address, Route: found.Route}
	r.Keys = [][]byte{[]byte("absent"), []byte("a")}
	answer := &protocol.Reply{}
	err = ReadSafeReplica(context.Background(), cluster.KV, r, answer)
	if err != nil || answer.Values[0] != nil || string(answer.Values[1]) != "1" || answer.Sources[0].Store != address {
		t.Fatal(err, answer)
	}
	locked := &kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{Key: []byte("a")}}
	for _, stores.answer = range []*kvrpcpb.BatchGetResponse{
		{RegionError: &errorpb.Error{EpochNotMatch: &errorpb.EpochNotMatch{}}},
		{Error: locked},
		{Pairs: []*kvrpcpb.KvPair{{Error: locked}, {Key: []byte("b")}}},
	} {
		stores.asked = nil
		err = ReadSafeReplica(context.Background(), cluster.KV, r, &protocol.Reply{})
		if err == nil || len(stores.asked) != 1 || stores.asked[0] != address {
			t.Fatal("an error must not look like an absent key:", stores.answer, stores.asked)
		}
	}
}
