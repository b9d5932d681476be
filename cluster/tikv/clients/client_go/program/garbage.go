package main

import (
	"bytes"
	"context"
	"fmt"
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
	"github.com/tikv/client-go/v2/txnkv/txnlock"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// exceedsTxnSafePoint is in the answer of a PD that refuses a safe point.
const exceedsTxnSafePoint = "ErrGCSafePointExceedsTxnSafePoint"

// collectGarbage does what TiDB does: it forbids reads below the safe point, resolves all older locks, and tells PD.
func collectGarbage(ctx context.Context, kv *txnkv.Client, r *request, answer *reply) (err error) {
	if err = raiseTxnSafePoint(kv.GetSafePointKV(), r.ts); err != nil {
		return err
	}
	answer.safePoint, err = kv.GC(ctx, r.ts)
	switch {
	case err == nil:
		return nil
	case strings.Contains(err.Error(), exceedsTxnSafePoint):
		return &refused{err}
	default:
		return &undetermined{err} // PD may have the safe point although its answer was lost
	}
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

// countOldVersions counts the versions of the keys that no snapshot at or after r.ts shows.
func countOldVersions(ctx context.Context, kv *txnkv.Client, r *request, answer *reply) error {
	for _, key := range r.keys {
		writes, err := versions(ctx, kv, key)
		if err != nil {
			return err
		}
		answer.count += countOld(writes, r.ts)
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

// compact asks all stores at the same time to compact their files, and returns how many did. TiKV removes old versions
// only while it compacts (gc.enable-compaction-filter).
func compact(ctx context.Context, kv *txnkv.Client, _ *request, answer *reply) error {
	stores, err := kv.GetPDClient().GetAllStores(ctx)
	if err != nil {
		return err
	}
	failures := make([]error, len(stores))
	var all sync.WaitGroup
	for i, store := range stores {
		if store.State == metapb.StoreState_Tombstone {
			continue
		}
		all.Go(func() { failures[i] = compactStore(ctx, store.Address) })
	}
	all.Wait()
	for i, store := range stores {
		switch {
		case status.Code(failures[i]) == codes.Unimplemented:
			return &refused{fmt.Errorf("the store at %s cannot compact on request: %w", store.Address, failures[i])}
		case failures[i] != nil:
			err = fmt.Errorf("the store at %s did not compact: %w", store.Address, failures[i])
		case store.State != metapb.StoreState_Tombstone:
			answer.count++
		}
	}
	if answer.count > 0 {
		return nil
	}
	return err
}

// compactStore compacts the records of versions, and then the long values, which a compaction of the records deletes.
func compactStore(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, family := range []string{"write", "default"} {
		_, err = debugpb.NewDebugClient(conn).Compact(ctx, &debugpb.CompactRequest{
			Db: debugpb.DB_KV,
			Cf: family,
			// Most old versions are in the lowest level. Without this, RocksDB leaves it as it is.
			BottommostLevelCompaction: debugpb.BottommostLevelCompaction_Force,
		})
		if err != nil {
			return err
		}
	}
	return nil
}

const locksPerScan = 256

// resolveLocks counts and resolves all locks from r.start to r.end. Like a writer, it waits until each expires.
func resolveLocks(ctx context.Context, kv *txnkv.Client, r *request, answer *reply) error {
	now, err := kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	backoff := tikv.NewBackofferWithVars(ctx, int(r.timeout), nil)
	for {
		locks, err := locksBetween(backoff, kv, r.start, r.end, now)
		if err != nil || len(locks) == 0 {
			return err
		}
		answer.count = max(answer.count, uint64(len(locks)))
		if _, err = kv.GetLockResolver().ResolveLocks(backoff, 0, locks); err != nil {
			return err
		}
		if sleep(ctx, 200*time.Millisecond); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// locksBetween returns the locks of start <= key < end that are not younger than ts.
func locksBetween(
	backoff *tikv.Backoffer, kv *txnkv.Client, start, end []byte, ts uint64,
) (found []*txnlock.Lock, _ error) {
	scanner := tikv.NewRegionLockResolver("quorumquake", kv.KVStore)
	for len(start) > 0 && bytes.Compare(start, end) < 0 {
		locks, region, err := scanner.ScanLocksInOneRegion(backoff, start, ts, locksPerScan)
		if err != nil {
			return nil, err
		}
		for _, lock := range locks {
			if bytes.Compare(lock.Key, start) >= 0 && bytes.Compare(lock.Key, end) < 0 {
				found = append(found, lock)
			}
		}
		start = region.EndKey
		if len(locks) >= locksPerScan {
			start = append(bytes.Clone(locks[len(locks)-1].Key), 0)
		}
	}
	return found, nil
}
