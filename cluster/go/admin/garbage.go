// Package admin does the harness's own work on a cluster: it collects garbage, holds safe points and resolves locks.
package admin

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/protocol"
)

// exceedsTxnSafePoint is in the answer of a PD that refuses a safe point.
const exceedsTxnSafePoint = "ErrGCSafePointExceedsTxnSafePoint"

// CollectGarbage does what TiDB does: it forbids reads below the safe point, resolves all older locks, and tells PD.
// If there is an r.End, no key from there on has ever had a lock.
func CollectGarbage(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) (err error) {
	if err = raiseTxnSafePoint(kv.GetSafePointKV(), r.TS); err != nil {
		return err
	}
	if len(r.End) == 0 {
		answer.SafePoint, err = kv.GC(ctx, r.TS)
	} else {
		answer.SafePoint, err = collectBefore(ctx, kv, r.End, r.TS)
	}
	switch {
	case err == nil:
		return nil
	case strings.Contains(err.Error(), exceedsTxnSafePoint):
		return &protocol.Refused{Cause: err}
	default:
		return &protocol.Undetermined{Cause: err} // PD may have the safe point although its answer was lost
	}
}

// collectBefore is like GC of client-go, but sends no request to the regions from end on.
func collectBefore(ctx context.Context, kv *txnkv.Client, end []byte, ts uint64) (safePoint uint64, _ error) {
	resolver := tikv.NewRegionLockResolver("quorumquake", kv.KVStore)
	_, err := tikv.ResolveLocksForRange(ctx, resolver, ts, nil, end, tikv.NewGcResolveLockMaxBackoffer, locksPerScan)
	if err != nil {
		return 0, err
	}
	return kv.GetPDClient().UpdateGCSafePoint(ctx, ts)
}

// raiseTxnSafePoint writes the key that TiDB writes first. PD 9 takes it for the transaction safe point, and refuses
// every garbage collection above it. All clients read it too: within 10 s they refuse reads that are older.
func raiseTxnSafePoint(kv tikv.SafePointKV, ts uint64) error {
	saved, err := kv.Get(tikv.GcSavedSafePoint)
	if err != nil {
		return err
	}
	if inForce, _ := strconv.ParseUint(saved, 10, 64); inForce >= ts { // it is 0 if there is none yet
		return nil
	}
	return kv.Put(tikv.GcSavedSafePoint, strconv.FormatUint(ts, 10))
}

// CountOldVersions counts the versions of the keys that no snapshot at or after r.TS shows.
func CountOldVersions(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	for _, key := range r.Keys {
		writes, err := versions(ctx, kv, key)
		if err != nil {
			return err
		}
		answer.Count += countOld(writes, r.TS)
	}
	return nil
}

// versions returns all writes of a key, from the region's leader.
func versions(ctx context.Context, kv *txnkv.Client, key []byte) ([]*kvrpcpb.MvccWrite, error) {
	backoff := tikv.NewBackofferWithVars(ctx, 5000, nil)
	for {
		region, err := kv.GetRegionCache().LocateKey(backoff, key)
		if err != nil {
			return nil, err
		}
		req := tikvrpc.NewRequest(tikvrpc.CmdMvccGetByKey, &kvrpcpb.MvccGetByKeyRequest{Key: key})
		resp, err := kv.SendReq(backoff, req, region.Region, tikv.ReadTimeoutShort)
		if err != nil {
			return nil, err
		}
		regionError, err := resp.GetRegionError()
		if err != nil {
			return nil, err
		}
		if regionError != nil {
			if err = backoff.Backoff(tikv.BoRegionMiss(), fmt.Errorf("%v", regionError)); err != nil {
				return nil, err
			}
			continue
		}
		found := resp.Resp.(*kvrpcpb.MvccGetByKeyResponse)
		if found.Error != "" {
			return nil, fmt.Errorf("TiKV cannot return the versions of a key: %s", found.Error)
		}
		return found.Info.GetWrites(), nil
	}
}

// countOld counts the values and deletions at or before ts, without the newest of them. Rollbacks and locks are no
// versions.
func countOld(writes []*kvrpcpb.MvccWrite, ts uint64) uint64 {
	var before uint64
	for _, write := range writes {
		if write.CommitTs <= ts && (write.Type == kvrpcpb.Op_Put || write.Type == kvrpcpb.Op_Del) {
			before++
		}
	}
	return max(before, 1) - 1
}

// Compact asks all stores at the same time to compact their files, and returns how many did. TiKV removes old versions
// only while it compacts (gc.enable-compaction-filter). If there is an r.End, the keys from there on are left alone.
func Compact(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	var end []byte
	if len(r.End) > 0 {
		end = append([]byte("z"), access.CodecOf(kv).EncodeRegionKey(r.End)...) // as RocksDB has it
	}
	stores, err := kv.GetPDClient().GetAllStores(ctx)
	if err != nil {
		return err
	}
	stores = slices.DeleteFunc(stores, func(store *metapb.Store) bool { return store.State == metapb.StoreState_Tombstone })
	failures := make([]error, len(stores))
	var all sync.WaitGroup
	for i, store := range stores {
		all.Go(func() { failures[i] = compactStore(ctx, store.Address, end) })
	}
	all.Wait()
	for i, store := range stores {
		switch {
		case status.Code(failures[i]) == codes.Unimplemented:
			err = fmt.Errorf("the store at %s cannot compact on request: %w", store.Address, failures[i])
			return &protocol.Refused{Cause: err}
		case failures[i] != nil:
			err = fmt.Errorf("the store at %s did not compact: %w", store.Address, failures[i])
		default:
			answer.Count++
		}
	}
	if answer.Count > 0 {
		return nil
	}
	return err
}

// compactStore compacts the records of versions, and then the long values, which a compaction of the records deletes.
func compactStore(ctx context.Context, address string, end []byte) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, family := range []string{"write", "default"} {
		_, err = debugpb.NewDebugClient(conn).Compact(ctx, &debugpb.CompactRequest{
			Db:    debugpb.DB_KV,
			Cf:    family,
			ToKey: end,
			// Most old versions are in the lowest level. Without this, RocksDB leaves it as it is.
			BottommostLevelCompaction: debugpb.BottommostLevelCompaction_Force,
		})
		if err != nil {
			return err
		}
	}
	return nil
}
