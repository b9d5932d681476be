package reads

import (
	"context"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

func TestEachReplicaAnswersInTurn(t *testing.T) {
	cluster, placement := tikvtest.StartCluster(t, true)
	keys := [][]byte{[]byte("b"), []byte("a")}
	followers := 0
	for replica, store := range cluster.Stores {
		answer := &protocol.Reply{}
		r := &protocol.Request{TS: 7, Replica: replica, Keys: keys}
		if err := Replica(context.Background(), placement.Connect(t), r, answer); err != nil {
			t.Fatal(err)
		}
		for i := range keys {
			if string(answer.Values[i]) != store.Address || answer.Sources[i].Store != store.Address {
				t.Fatal(replica, answer.Sources)
			}
		}
	}
	for _, read := range cluster.Reads {
		if read.ReplicaRead {
			followers++
		}
		if read.RequestOrigin != kvrpcpb.RequestOrigin_RequestOriginTiDB {
			t.Fatal("TiKV must learn where requests come from:", read)
		}
	}
	if len(cluster.Reads) != 3 || followers != 2 {
		t.Fatal(cluster.Reads)
	}
}

func TestAnAnswerOfAnotherReplicaIsAnError(t *testing.T) {
	cluster, placement := tikvtest.StartCluster(t, true)
	cluster.Cannot[cluster.Stores[1].Address] = true
	r := &protocol.Request{TS: 7, Replica: 1, Keys: [][]byte{[]byte("a")}}
	err := Replica(context.Background(), placement.Connect(t), r, &protocol.Reply{})
	if err == nil || !strings.Contains(err.Error(), "the store at "+cluster.Stores[1].Address+" was to answer, but") {
		t.Fatal(err)
	}
	cluster.Cannot = map[string]bool{}
	if err = Replica(context.Background(), placement.Connect(t), r, &protocol.Reply{}); err != nil {
		t.Fatal("the next attempt must succeed:", err)
	}
}
