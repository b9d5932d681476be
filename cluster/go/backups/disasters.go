package backups

// What the recovery from a disaster needs: safe timestamps, a flashback, and backups that outlive their cluster.

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	raft "github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/tikv/client-go/v2/util/codec"

	"quorumquake.invalid/client-go/access"
)

const listName = "backups.json"

// safeTimestamps returns for each of r.Keys the lowest safe timestamp on r.Stores, or 0. It does not need PD.
//
// It asks each replica as tikv-ctl does. GetStoreSafeTS would leave out those that have no timestamp yet, and with a
// range it can crash the store (docs/findings/safe-ts-of-destroyed-peer.md).
func (c *coordinator) safeTimestamps(ctx context.Context, r *request, answer *reply) error {
	answer.SafeTS = make([]uint64, len(r.Keys))
	encoded := make([][]byte, len(r.Keys))
	for i, key := range r.Keys {
		encoded[i] = codec.EncodeBytes(nil, key)
	}
	lower := func(region *metapb.Region, ts uint64) {
		for i, key := range encoded {
			isInside := bytes.Compare(region.StartKey, key) <= 0 && (len(region.EndKey) == 0 || bytes.Compare(key, region.EndKey) < 0)
			if isInside && (answer.SafeTS[i] == 0 || ts < answer.SafeTS[i]) {
				answer.SafeTS[i] = ts
			}
		}
	}
	for _, address := range r.Stores {
		if err := eachSafeReplica(ctx, address, lower); err != nil {
			return err
		}
	}
	return nil
}

// eachSafeReplica calls found for each replica on a store that has its data and a safe timestamp.
func eachSafeReplica(ctx context.Context, address string, found func(*metapb.Region, uint64)) error {
	conn, err := access.DialEagerly(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	store := debugpb.NewDebugClient(conn)
	all, err := store.GetAllRegionsInStore(ctx, &debugpb.GetAllRegionsInStoreRequest{})
	if err != nil {
		return err
	}
	for _, id := range all.Regions {
		info, err := store.RegionInfo(ctx, &debugpb.RegionInfoRequest{RegionId: id})
		if err != nil {
			return err
		}
		local := info.GetRegionLocalState()
		if state := local.GetState(); local.GetRegion() == nil || state == raft.PeerState_Tombstone || state == raft.PeerState_Applying {
			continue
		}
		progress, err := store.GetRegionReadProgress(ctx, &debugpb.GetRegionReadProgressRequest{RegionId: id})
		if err != nil {
			return err
		}
		if progress.SafeTs > 0 {
			found(local.Region, progress.SafeTs)
		}
	}
	return nil
}

// flashBack returns all keys to their state at r.TS, in the two phases of tikv-ctl and TiDB.
func (c *coordinator) flashBack(ctx context.Context, r *request, _ *reply) error {
	startTS, err := c.kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	err = c.eachPart(ctx, c.all(), func(ctx context.Context, p part) error {
		got, err := tikvpb.NewTikvClient(p.leader.conn).KvPrepareFlashbackToVersion(ctx, &kvrpcpb.PrepareFlashbackToVersionRequest{
			Context: p.on(p.peer), StartKey: p.Start, EndKey: p.End, StartTs: startTS, Version: r.TS,
		})
		return callFailure(err, got.GetRegionError(), got.GetError())
	})
	if err != nil {
		return err
	}
	commitTS, err := c.kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	return c.eachPart(ctx, c.all(), func(ctx context.Context, p part) error {
		got, err := tikvpb.NewTikvClient(p.leader.conn).KvFlashbackToVersion(ctx, &kvrpcpb.FlashbackToVersionRequest{
			Context: p.on(p.peer), StartKey: p.Start, EndKey: p.End, StartTs: startTS, CommitTs: commitTS, Version: r.TS,
		})
		return callFailure(err, got.GetRegionError(), got.GetError())
	})
}

// saveList writes the list of the backups' files into their folder. It stands for BR's file backupmeta.
func (c *coordinator) saveList(context.Context, *request, *reply) error {
	encoded, err := json.Marshal(append([]backupFiles{}, c.chain...)) // an empty list is not null
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.Folder, listName), encoded, 0o644)
}

// loadList prepares a restore from the folder alone, which another process has filled.
func (c *coordinator) loadList(context.Context, *request, *reply) error {
	encoded, err := os.ReadFile(filepath.Join(c.Folder, listName))
	if err != nil {
		return err
	}
	var chain []backupFiles
	if err = json.Unmarshal(encoded, &chain); err != nil {
		return err
	}
	c.chain = chain
	_, err = c.log.readNew()
	return err
}
