package main

import (
	"context"
	"fmt"
	"testing"
)

func TestReadsFromReplicasPreferTheZoneOfTheClients(t *testing.T) {
	cluster, _ := startCluster(t, false)
	t.Cleanup(func() { clientZone = "" })
	for near, store := range cluster.stores {
		clientZone = fmt.Sprint("zone", near)
		for flags, wanted := range map[int]*fakeStore{0: cluster.stores[0], flagFollower: store, flagStale: store} {
			for range 10 { // without a zone, client-go draws a replica
				reads := &reader{}
				reads.open(cluster.kv, cluster.kv.GetSnapshot(7), flags)
				values, err := reads.batchGet(context.Background(), [][]byte{[]byte("a")})
				if err != nil || string(values[0]) != wanted.address {
					t.Fatalf("%s, flags %d: %s %v", clientZone, flags, values, err)
				}
			}
		}
	}
}
