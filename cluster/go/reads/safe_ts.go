package reads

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

	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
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

// FindSafeReplica picks a random region from r.Start to r.End, and a random replica of it whose safe timestamp is
// at least r.TS. The reply has that timestamp, the address, the route, and the region's start and end.
func FindSafeReplica(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	if rand.Float64() < cachedShare && probeRegion(ctx, kv, r, answer) == nil {
		return nil
	}
	backoff := tikv.NewBackofferWithVars(ctx, locateBackoffMS, nil)
	if _, err := kv.GetRegionCache().LoadRegionsInKeyRange(backoff, r.Start, r.End); err != nil {
		return err
	}
	return probeRegion(ctx, kv, r, answer)
}

// probeRegion makes one attempt of FindSafeReplica, with the regions in the cache.
//
// A replica reveals its safe timestamp when it refuses a newer stale read. A leader with a lease serves that read
// instead, so it is never chosen. The probe uses a timestamp from PD: one of the future could raise a store's max_ts.
func probeRegion(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	region, err := randomRegion(ctx, kv, r.Start, r.End)
	if err != nil {
		return err
	}
	now, err := kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	key := []byte(max(string(r.Start), string(region.StartKey)))
	for _, target := range shuffledReplicas(kv, region) {
		found, err := target.batchGet(ctx, kv, [][]byte{key}, now, probeTimeout)
		safeTS := found.GetRegionError().GetDataIsNotReady().GetSafeTs()
		if err != nil || safeTS == 0 || safeTS < r.TS || safeTS > now {
			continue
		}
		route, err := target.route.Marshal()
		answer.TS, answer.Address, answer.Route = safeTS, target.address, route
		answer.Start, answer.End = region.StartKey, region.EndKey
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

// ReadSafeReplica reads r.Keys at r.TS from the replica that r.Address and r.Route name. It asks no
// other replica, so it fails if that one refuses or has a lock.
func ReadSafeReplica(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	target := staleTarget{address: r.Address}
	if err := target.route.Unmarshal(r.Route); err != nil {
		return err
	}
	found, err := target.batchGet(ctx, kv, r.Keys, r.TS, faults.AttemptTimeout)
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
	for _, key := range r.Keys {
		answer.Values = append(answer.Values, values[string(key)])
	}
	answer.Sources = []protocol.Source{{Store: target.address, ServedAs: "safe-ts"}}
	return nil
}

// batchGet sends one stale read to the replica, without client-go's retries and without the faults of requests.
func (t staleTarget) batchGet(
	ctx context.Context, kv *txnkv.Client, keys [][]byte, ts uint64, timeout time.Duration,
) (*kvrpcpb.BatchGetResponse, error) {
	req := tikvrpc.NewRequest(tikvrpc.CmdBatchGet, &kvrpcpb.BatchGetRequest{Keys: keys, Version: ts}, t.route)
	tikvrpc.AttachContext(req, req.Context)
	resp, err := faults.SendUndisturbed(ctx, kv.GetTiKVClient(), t.address, req, timeout)
	if err != nil {
		return nil, err
	}
	found, ok := resp.Resp.(*kvrpcpb.BatchGetResponse)
	if !ok {
		return nil, fmt.Errorf("the store at %s sent an empty answer", t.address)
	}
	return found, nil
}
