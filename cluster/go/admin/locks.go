package admin

import (
	"bytes"
	"context"
	"time"

	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnlock"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/waiting"
)

const locksPerScan = 256

// ResolveLocks counts and resolves all locks from r.Start to r.End. Like a writer, it waits until each expires.
func ResolveLocks(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	now, err := kv.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	backoff := tikv.NewBackofferWithVars(ctx, int(r.Timeout), nil)
	for {
		locks, err := locksBetween(backoff, kv, r.Start, r.End, now)
		if err != nil || len(locks) == 0 {
			return err
		}
		answer.Count = max(answer.Count, uint64(len(locks)))
		if _, err = kv.GetLockResolver().ResolveLocks(backoff, 0, locks); err != nil {
			return err
		}
		if err = waiting.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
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
