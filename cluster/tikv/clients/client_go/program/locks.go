package main

import (
	"bytes"
	"context"
	"time"

	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnlock"
)

const locksPerScan = 256

// resolveLocks resolves all locks from r.keys[0] to r.keys[1] as a writer would: it waits until each has expired. The reply
// has their number.
func (c *client) resolveLocks(ctx context.Context, r *request, answer *reply) error {
	kv, err := c.connect()
	if err != nil {
		return err
	}
	now, err := kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	backoff := tikv.NewBackofferWithVars(ctx, int(r.timeout), nil)
	for {
		locks, err := locksBetween(backoff, kv, r.keys[0], r.keys[1], now)
		if err != nil || len(locks) == 0 {
			return err
		}
		answer.commitTS = max(answer.commitTS, uint64(len(locks)))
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
