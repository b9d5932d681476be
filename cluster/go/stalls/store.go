package stalls

import (
	"bytes"
	"context"
	"math"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

const (
	lockTTLMS    = 1000 // a lock that a probe leaves must not delay the workload for long
	noWait       = -1
	noRegion     = math.MaxInt64
	locksPerScan = 1024
	releaseLimit = 5 * time.Second
)

func (c call) store() tikvpb.TikvClient { return tikvpb.NewTikvClient(c.conn) }

// target returns the context of a request for the replica.
func (c call) target() *kvrpcpb.Context {
	target := kvrpcpb.Context{
		RegionId:    c.Replica.Region,
		RegionEpoch: &metapb.RegionEpoch{Version: c.Replica.Epoch[0], ConfVer: c.Replica.Epoch[1]},
		Peer:        &metapb.Peer{Id: c.Replica.Peer, StoreId: c.Replica.Store},
		ReplicaRead: c.anyRole,
		// Otherwise the probes of a whole outage would queue up before the first one after it.
		MaxExecutionDurationMs: c.LimitMS,
	}
	if len(c.prefix) > 0 {
		target.ApiVersion = kvrpcpb.APIVersion_V2
	}
	return &tikvrpc.NewRequest(tikvrpc.CmdEmpty, nil, target).Context // this adds the origin: see access/origin.go
}

// ping reads from a region that does not exist. That passes the store's pool of readers, and wakes no region.
func (c call) ping(ctx context.Context) reply {
	c.Replica.Region, c.Key = noRegion, []byte("ping")
	_, err := c.read(ctx)
	return ofCall(err)
}

// read gets the key. It returns an error only if the store did not answer.
func (c call) read(ctx context.Context) (reply, error) {
	if c.isRaw {
		got, err := c.store().RawGet(ctx, &kvrpcpb.RawGetRequest{Context: c.target(), Key: c.full(c.Key)})
		return c.ofRaw(got, err), err
	}
	got, err := c.store().KvGet(ctx, &kvrpcpb.GetRequest{Context: c.target(), Key: c.full(c.Key), Version: c.TS})
	return c.ofStore(err, got.GetRegionError(), got.GetError()), err
}

// readOnReplica is a follower read, for which the replica asks its leader for a read index.
func (c call) readOnReplica(ctx context.Context) reply {
	c.anyRole = true
	answer, _ := c.read(ctx)
	return answer
}

// write commits a record of the type Lock, which readers and the change feed skip.
func (c call) write(ctx context.Context) reply {
	if answer, _ := c.read(ctx); answer.Outcome != served {
		return answer
	}
	key := c.full(c.Key)
	if c.isRaw {
		return c.ofRaw(c.store().RawDelete(ctx, &kvrpcpb.RawDeleteRequest{Context: c.target(), Key: key}))
	}
	got, err := c.store().KvPrewrite(ctx, &kvrpcpb.PrewriteRequest{
		Context: c.target(), Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_Lock, Key: key}}, PrimaryLock: key,
		StartVersion: c.TS, MinCommitTs: c.TS + 1, LockTtl: lockTTLMS, TxnSize: 1, TryOnePc: true,
	})
	answer := c.ofStore(err, got.GetRegionError(), got.GetErrors()...)
	if answer.Outcome == served && len(got.Errors) == 0 && got.OnePcCommitTs == 0 {
		c.release(ctx, func(ctx context.Context, target *kvrpcpb.Context) {
			_, _ = c.store().KvBatchRollback(ctx, &kvrpcpb.BatchRollbackRequest{
				Context: target, StartVersion: c.TS, Keys: [][]byte{key},
			})
		})
	}
	return answer
}

// lock reads first, because only a read meets the locks that an async commit holds in memory.
func (c call) lock(ctx context.Context) reply {
	if answer, _ := c.read(ctx); answer.Outcome != served {
		return answer
	}
	key := c.full(c.Key)
	got, err := c.store().KvPessimisticLock(ctx, &kvrpcpb.PessimisticLockRequest{
		Context: c.target(), Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: key}},
		PrimaryLock: key, StartVersion: c.TS, ForUpdateTs: c.TS, LockTtl: lockTTLMS, WaitTimeout: noWait,
		IsFirstLock: true,
	})
	if len(got.GetErrors()) == 0 { // without an answer, the lock may exist too
		c.release(ctx, func(ctx context.Context, target *kvrpcpb.Context) {
			_, _ = c.store().KVPessimisticRollback(ctx, &kvrpcpb.PessimisticRollbackRequest{
				Context: target, StartVersion: c.TS, ForUpdateTs: c.TS, Keys: [][]byte{key},
			})
		})
	}
	return c.ofStore(err, got.GetRegionError(), got.GetErrors()...)
}

// release removes a probe's lock. If the probe's time ends first, that goes on. If it fails, the lock expires.
func (c call) release(ctx context.Context, rollBack func(context.Context, *kvrpcpb.Context)) {
	own, finish := context.WithTimeout(context.Background(), releaseLimit)
	c.LimitMS = uint64(releaseLimit.Milliseconds())
	go func() {
		defer finish()
		rollBack(own, c.target())
	}()
	select {
	case <-own.Done():
	case <-ctx.Done():
	}
}

// oldestLock scans the region. If the answer is full, it scans again for locks that are older than all in it.
func (c call) oldestLock(ctx context.Context) reply {
	oldest := reply{Outcome: served}
	for newest := c.TS; ; {
		asked := &kvrpcpb.ScanLockRequest{
			Context: c.target(), MaxVersion: newest, Limit: locksPerScan,
			StartKey: c.full(c.Start), EndKey: c.fullEnd(c.End),
		}
		got, err := c.store().KvScanLock(ctx, asked)
		if answer := c.ofStore(err, got.GetRegionError(), got.GetError()); answer.Outcome != served {
			return answer
		}
		for _, lock := range got.Locks {
			if 0 < lock.LockVersion && lock.LockVersion <= newest && bytes.HasPrefix(lock.Key, c.prefix) {
				oldest, newest = c.ofLock(*lock), lock.LockVersion-1
			}
		}
		if len(got.Locks) < locksPerScan || newest == asked.MaxVersion {
			return oldest
		}
	}
}

// resolvedTS returns the timestamp of the region's resolver, which only a leader has. The field SafeTs would not do:
// a follower has one too, and a merge lowers it.
func (c call) resolvedTS(ctx context.Context) reply {
	progress, answer := c.readProgress(ctx)
	answer.TS = progress.GetResolvedTs()
	return answer
}

// safeTS returns the timestamp up to which the replica serves stale reads, and how long ago a leader last sent it one.
func (c call) safeTS(ctx context.Context) reply {
	progress, answer := c.readProgress(ctx)
	answer.TS, answer.IsPaused = progress.GetSafeTs(), progress.GetRegionReadProgressPaused()
	answer.SilentMS = min(progress.GetDurationToLastConsumeLeaderMs(), math.MaxInt64) // TiKV's "never" is larger
	return answer
}

// readProgress reads the store's memory, which wakes no region. After a failure, the progress is nil.
func (c call) readProgress(ctx context.Context) (*debugpb.GetRegionReadProgressResponse, reply) {
	asked := &debugpb.GetRegionReadProgressRequest{RegionId: c.Replica.Region}
	progress, err := debugpb.NewDebugClient(c.conn).GetRegionReadProgress(ctx, asked)
	switch {
	case err != nil:
		return nil, ofCall(err)
	case strings.Contains(progress.Error, "not enabled"):
		return nil, failure(unsupported, progress.Error)
	case progress.Error != "":
		return nil, failure(refused, progress.Error)
	case !progress.RegionReadProgressExist:
		return nil, failure(notLeader, "RegionNotFound")
	}
	return progress, reply{Outcome: served}
}
