package main

// Reads of one replica at its safe timestamp: the newest timestamp at which it answers stale reads.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
)

const (
	probeTimeout    = 500 * time.Millisecond // then the next replica is asked
	locateBackoffMS = 2000
	// The share of the searches that start with the cached region. The cache still knows the replicas that a merge or
	// a move is removing, and only PD knows those that a snapshot has just created.
	cachedShare = 0.75
)

// staleTarget is the receiver of a stale read. Its route names the peer and the epoch of the region, so the store
// refuses the read after a split or a merge.
type staleTarget struct {
	address string
	route   kvrpcpb.Context
}

// findSafeReplica picks a random region from r.start to r.end, and a random replica of it whose safe timestamp is
// at least r.ts. The reply has that timestamp, the address, the route, and the region's start and end.
func findSafeReplica(ctx context.Context, kv *txnkv.Client, r *request, answer *reply) error {
	if rand.Float64() < cachedShare && probeRegion(ctx, kv, r, answer) == nil {
		return nil
	}
	backoff := tikv.NewBackofferWithVars(ctx, locateBackoffMS, nil)
	if _, err := kv.GetRegionCache().LoadRegionsInKeyRange(backoff, r.start, r.end); err != nil {
		return err
	}
	return probeRegion(ctx, kv, r, answer)
}

// probeRegion makes one attempt of findSafeReplica, with the regions in the cache.
//
// A replica reveals its safe timestamp when it refuses a newer stale read. A leader with a lease serves that read
// instead, so it is never chosen. The probe uses a timestamp from PD: one of the future could raise a store's max_ts.
func probeRegion(ctx context.Context, kv *txnkv.Client, r *request, answer *reply) error {
	region, err := randomRegion(ctx, kv, r.start, r.end)
	if err != nil {
		return err
	}
	now, err := kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	key := []byte(max(string(r.start), string(region.StartKey)))
	for _, target := range shuffledReplicas(kv, region) {
		found, err := target.batchGet(ctx, kv, [][]byte{key}, now, probeTimeout)
		safeTS := found.GetRegionError().GetDataIsNotReady().GetSafeTs()
		if err != nil || safeTS == 0 || safeTS < r.ts || safeTS > now {
			continue
		}
		route, err := target.route.Marshal()
		answer.ts, answer.address, answer.route = safeTS, target.address, route
		answer.start, answer.end = region.StartKey, region.EndKey
		return err
	}
	return fmt.Errorf("no replica of region %d has reported a recent safe timestamp", region.Id)
}

// randomRegion returns one of the regions that overlap start <= key < end.
func randomRegion(ctx context.Context, kv *txnkv.Client, start, end []byte) (*metapb.Region, error) {
	cache := kv.GetRegionCache()
	places, err := cache.LocateKeyRange(tikv.NewBackofferWithVars(ctx, locateBackoffMS, nil), start, end)
	if err != nil {
		return nil, err
	}
	region := cache.GetCachedRegionWithRLock(places[rand.IntN(len(places))].Region)
	if region == nil {
		return nil, errors.New("the region has changed")
	}
	return region.GetMeta(), nil
}

// shuffledReplicas returns the replicas of a region on TiKV stores, including learners, in random order.
func shuffledReplicas(kv *txnkv.Client, region *metapb.Region) (targets []staleTarget) {
	addresses := map[uint64]string{}
	for _, store := range kv.GetRegionCache().GetStoresByType(tikvrpc.TiKV) {
		addresses[store.StoreID()] = store.GetAddr()
	}
	for _, i := range rand.Perm(len(region.Peers)) {
		peer := region.Peers[i]
		if address := addresses[peer.StoreId]; address != "" {
			route := kvrpcpb.Context{RegionId: region.Id, RegionEpoch: region.RegionEpoch, Peer: peer, StaleRead: true}
			targets = append(targets, staleTarget{address, route})
		}
	}
	return targets
}

// readSafeReplica reads r.keys at r.ts from the replica that r.address and r.route name. It asks no
// other replica, so it fails if that one refuses or has a lock.
func readSafeReplica(ctx context.Context, kv *txnkv.Client, r *request, answer *reply) error {
	target := staleTarget{address: r.address}
	if err := target.route.Unmarshal(r.route); err != nil {
		return err
	}
	found, err := target.batchGet(ctx, kv, r.keys, r.ts, attemptTimeout)
	if err != nil {
		return err
	}
	if found.RegionError != nil {
		return fmt.Errorf("the store at %s refused the read: %v", target.address, found.RegionError)
	}
	failure := found.Error
	values := map[string][]byte{}
	for _, pair := range found.Pairs {
		if pair.Error != nil {
			failure = pair.Error
		}
		values[string(pair.Key)] = pair.Value
	}
	if failure != nil {
		return fmt.Errorf("the store at %s could not read a key: %v", target.address, failure)
	}
	answer.values = mapped(r.keys, func(key []byte) []byte { return values[string(key)] })
	answer.sources = []source{{target.address, "safe-ts"}}
	return nil
}

// batchGet sends one stale read to the replica, without client-go's retries and without the faults of requests.
func (t staleTarget) batchGet(
	ctx context.Context, kv *txnkv.Client, keys [][]byte, ts uint64, timeout time.Duration,
) (*kvrpcpb.BatchGetResponse, error) {
	faulty, ok := kv.GetTiKVClient().(*faultyClient)
	if !ok {
		faulty = &faultyClient{Client: kv.GetTiKVClient()}
	}
	req := tikvrpc.NewRequest(tikvrpc.CmdBatchGet, &kvrpcpb.BatchGetRequest{Keys: keys, Version: ts}, t.route)
	tikvrpc.AttachContext(req, req.Context)
	resp, err := faulty.send(ctx, faulty.tracer.attempt(ctx, req), t.address, req, timeout)
	if err != nil {
		return nil, err
	}
	found, ok := resp.Resp.(*kvrpcpb.BatchGetResponse)
	if !ok {
		return nil, fmt.Errorf("the store at %s sent an empty answer", t.address)
	}
	return found, nil
}
