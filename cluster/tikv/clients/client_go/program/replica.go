package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
)

var clientZone string // empty without zones

// preferZone lets reads that need no leader ask a replica in the zone of the clients, also if it leads. client-go does
// that for gets and batch gets, but not for scans.
func preferZone(snapshot *txnsnapshot.KVSnapshot) {
	if clientZone != "" {
		snapshot.SetMatchStoreLabels([]*metapb.StoreLabel{{Key: "zone", Value: clientZone}})
	}
}

// readReplica reads keys at r.ts from replica number r.replica of each region, in the order of store ids. The
// reply has a source for each key.
//
// It uses a new connection: after faults, the old one avoids stores that it takes for slow, for up to a minute.
func (c *client) readReplica(ctx context.Context, r *request, answer *reply) error {
	once := &client{addresses: c.addresses}
	connection, err := once.connect()
	if err != nil {
		return err
	}
	defer connection.Close()
	return readReplica(ctx, connection, r, answer)
}

func readReplica(ctx context.Context, connection *txnkv.Client, r *request, answer *reply) error {
	backoff := tikv.NewBackofferWithVars(ctx, 5000, nil)
	regions, _, err := connection.GetRegionCache().GroupKeysByRegion(backoff, r.keys, nil)
	if err != nil {
		return err
	}
	values, sources := map[string][]byte{}, map[string]source{}
	for region, keys := range regions {
		store, err := storeOf(connection, region, r.replica)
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
	for _, key := range r.keys {
		answer.values = append(answer.values, values[string(key)])
		answer.sources = append(answer.sources, sources[string(key)])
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
	ctx context.Context, connection *txnkv.Client, store uint64, r *request, keys [][]byte,
) (values [][]byte, from source, err error) {
	wanted, err := connection.GetPDClient().GetStore(ctx, store)
	if err != nil {
		return nil, from, err
	}
	reads := &reader{}
	reads.open(connection, connection.GetSnapshot(r.ts), 0)
	// Both calls are necessary: client-go asks the function only for reads that need no leader.
	reads.snapshot.SetReplicaRead(kv.ReplicaReadMixed)
	reads.snapshot.SetReplicaReadAdjuster(func(int) (tikv.StoreSelectorOption, kv.ReplicaReadType) {
		return tikv.WithMatchStores([]uint64{store}), kv.ReplicaReadMixed
	})
	if values, err = reads.batchGet(ctx, keys); err != nil {
		return nil, from, err
	}
	answered := reads.witness.takeReads()
	for _, from = range answered {
		if from.store != wanted.Address {
			return nil, from, fmt.Errorf("the store at %s was to answer, but the one at %s did", wanted.Address, from.store)
		}
	}
	if len(answered) == 0 {
		return nil, from, fmt.Errorf("the store at %s was to answer, but none did", wanted.Address)
	}
	return values, from, nil
}
