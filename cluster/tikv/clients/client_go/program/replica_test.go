package main

import (
	"context"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

func TestEachReplicaAnswersInTurn(t *testing.T) {
	cluster, placement := startCluster(t, true)
	keys := [][]byte{[]byte("b"), []byte("a")}
	followers := 0
	for replica, store := range cluster.stores {
		answer := &reply{}
		r := &request{ts: 7, replica: replica, keys: keys}
		if err := readReplica(context.Background(), placement.connect(t), r, answer); err != nil {
			t.Fatal(err)
		}
		for i := range keys {
			if string(answer.values[i]) != store.address || answer.sources[i].store != store.address {
				t.Fatal(replica, answer.sources)
			}
		}
	}
	for _, read := range cluster.reads {
		if read.ReplicaRead {
			followers++
		}
		if read.RequestOrigin != kvrpcpb.RequestOrigin_RequestOriginTiDB {
			t.Fatal("TiKV must learn where requests come from:", read)
		}
	}
	if len(cluster.reads) != 3 || followers != 2 {
		t.Fatal(cluster.reads)
	}
}

func TestAnAnswerOfAnotherReplicaIsAnError(t *testing.T) {
	cluster, placement := startCluster(t, true)
	cluster.cannot[cluster.stores[1].address] = true
	r := &request{ts: 7, replica: 1, keys: [][]byte{[]byte("a")}}
	err := readReplica(context.Background(), placement.connect(t), r, &reply{})
	if err == nil || !strings.Contains(err.Error(), "the store at "+cluster.stores[1].address+" was to answer, but") {
		t.Fatal(err)
	}
	cluster.cannot = map[string]bool{}
	if err = readReplica(context.Background(), placement.connect(t), r, &reply{}); err != nil {
		t.Fatal("the next attempt must succeed:", err)
	}
}
