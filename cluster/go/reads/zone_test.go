package reads

import (
	"context"
	"fmt"
	"testing"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

func TestReadsFromReplicasPreferTheZoneOfTheClients(t *testing.T) {
	cluster, _ := tikvtest.StartCluster(t, false)
	for near, store := range cluster.Stores {
		zone := fmt.Sprint("zone", near)
		byFlags := map[int]*tikvtest.Store{0: cluster.Stores[0], protocol.FlagFollower: store, protocol.FlagStale: store}
		for flags, wanted := range byFlags {
			for range 10 { // without a zone, client-go draws a replica
				s := &Reader{Zone: zone}
				s.Open(cluster.KV, cluster.KV.GetSnapshot(7), flags)
				values, err := s.batchGet(context.Background(), [][]byte{[]byte("a")})
				if err != nil || string(values[0]) != wanted.Address {
					t.Fatalf("%s, flags %d: %s %v", zone, flags, values, err)
				}
			}
		}
	}
}
