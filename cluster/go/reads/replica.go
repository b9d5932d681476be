package reads

import (
	"context"
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"

	"quorumquake.invalid/client-go/protocol"
)

// preferZone lets reads that need no leader ask a replica in the zone of the clients, also if it leads. client-go does
// that for gets and batch gets, but not for scans.
func preferZone(snapshot *txnsnapshot.KVSnapshot, zone string) {
	if zone != "" {
		snapshot.SetMatchStoreLabels([]*metapb.StoreLabel{{Key: "zone", Value: zone}})
	}
}

// Replica reads keys at r.TS from replica number r.Replica of each region, in the order of store ids. The
// reply has a source for each key.
func Replica(ctx context.Context, connection *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	backoff := tikv.NewBackofferWithVars(ctx, 5000, nil)
	regions, _, err := connection.GetRegionCache().GroupKeysByRegion(backoff, r.Keys, nil)
	if err != nil {
		return err
	}
	values, sources := map[string][]byte{}, map[string]protocol.Source{}
	for region, keys := range regions {
		store, err := storeOf(connection, region, r.Replica)
		if err != nil {
			return err
		}
		found, from, err := readFrom(ctx, connection, store, r, keys)
		if err != nil {
			return err
		}
		for i, key := range keys {
			values[string(key)], sources[string(key)] = found[i], from
		}
	}
	for _, key := range r.Keys {
		answer.Values = append(answer.Values, values[string(key)])
		answer.Sources = append(answer.Sources, sources[string(key)])
	}
	return nil
}

// storeOf returns the id of the store that has this replica of a region. A region with fewer replicas begins again with
// the first.
func storeOf(connection *txnkv.Client, region tikv.RegionVerID, replica int) (uint64, error) {
	known := connection.GetRegionCache().GetCachedRegionWithRLock(region)
	if known == nil {
		return 0, fmt.Errorf("region %d has changed", region.GetID())
	}
	var stores []uint64
	for _, peer := range known.GetMeta().Peers {
		if peer.Role == metapb.PeerRole_Voter {
			stores = append(stores, peer.StoreId)
		}
	}
	if len(stores) == 0 {
		return 0, fmt.Errorf("region %d has no replica that votes", region.GetID())
	}
	slices.Sort(stores)
	return stores[replica%len(stores)], nil
}

// readFrom reads keys of one region from one store. client-go takes the store as a preference, so the witness must
// confirm that no other store has answered.
func readFrom(
	ctx context.Context, connection *txnkv.Client, store uint64, r *protocol.Request, keys [][]byte,
) (values [][]byte, from protocol.Source, err error) {
	wanted, err := connection.GetPDClient().GetStore(ctx, store)
	if err != nil {
		return nil, from, err
	}
	s := &Reader{}
	s.Open(connection, connection.GetSnapshot(r.TS), 0)
	// Both calls are necessary: client-go asks the function only for reads that need no leader.
	s.snapshot.SetReplicaRead(kv.ReplicaReadMixed)
	s.snapshot.SetReplicaReadAdjuster(func(int) (tikv.StoreSelectorOption, kv.ReplicaReadType) {
		return tikv.WithMatchStores([]uint64{store}), kv.ReplicaReadMixed
	})
	if values, err = s.batchGet(ctx, keys); err != nil {
		return nil, from, err
	}
	answered := s.Witness.TakeReads()
	for _, from = range answered {
		if from.Store != wanted.Address {
			return nil, from, fmt.Errorf("the store at %s was to answer, but the one at %s did", wanted.Address, from.Store)
		}
	}
	if len(answered) == 0 {
		return nil, from, fmt.Errorf("the store at %s was to answer, but none did", wanted.Address)
	}
	return values, from, nil
}
