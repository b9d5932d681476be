package backups

// Reads what the checker compares: snapshots, replicas, the coprocessor's checksums, and the fate of transactions.

import (
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/pingcap/tipb/go-tipb"

	"quorumquake.invalid/client-go/admin"
	"quorumquake.invalid/client-go/protocol"
)

const (
	keysPerScan     = 256
	checksumRequest = 105 // its message may be empty
)

// view is all that one store has in a range.
type view struct {
	keys
	Store  string   `json:"store"`
	Values []digest `json:"values,omitempty"`
}

// openTxns are transactions without a known outcome that wrote one key.
type openTxns struct {
	Key    []byte   `json:"key"`
	Starts []uint64 `json:"starts"`
}

func (c *coordinator) scan(ctx context.Context, p part, peer *metapb.Peer, ts uint64) (view, error) {
	at, err := c.storeOf(ctx, peer)
	if err != nil {
		return view{}, err
	}
	found := view{keys: keys{c.untagged(p.Start), c.untagged(p.End)}, Store: at.address}
	ask := &kvrpcpb.ScanRequest{Context: p.on(peer), StartKey: p.Start, EndKey: p.End, Version: ts, Limit: keysPerScan}
	ask.Context.ReplicaRead = peer.Id != p.peer.Id
	for {
		got, err := tikvpb.NewTikvClient(at.conn).KvScan(ctx, ask)
		if err = c.failureOf(ctx, err, got.GetRegionError(), got.GetError()); err != nil {
			return view{}, err
		}
		for _, each := range got.Pairs {
			if err = c.failureOf(ctx, nil, nil, each.Error); err != nil {
				return view{}, err
			}
			found.Values = append(found.Values, digestOf(c.untagged(each.Key), each.Value))
			ask.StartKey = only(each.Key).End
		}
		if len(got.Pairs) < keysPerScan {
			return found, nil
		}
	}
}

// snapshot reads all keys at r.TS, from the leaders.
func (c *coordinator) snapshot(ctx context.Context, r *request, answer *reply) error {
	return c.eachPart(ctx, c.all(), func(ctx context.Context, p part) error {
		found, err := c.scan(ctx, p, p.peer, r.TS)
		if err == nil {
			answer.Views = append(answer.Views, found)
		}
		return err
	})
}

// readReplicas reads the range of r.Tag from each replica, at a new timestamp. The reply has the keys without the tag.
func (c *coordinator) readReplicas(ctx context.Context, r *request, answer *reply) error {
	return c.eachPart(ctx, tagged(c.all(), r.Tag), func(ctx context.Context, p part) error {
		ts, err := c.kv.GetTimestamp(ctx)
		if err != nil {
			return err
		}
		views := make([]view, len(p.region.Peers))
		for i, peer := range p.region.Peers {
			if views[i], err = c.scan(ctx, p, peer, ts); err != nil {
				return err
			}
		}
		answer.Views = append(answer.Views, views...)
		return nil
	})
}

// checksum lets the coprocessor sum up all keys at r.TS.
func (c *coordinator) checksum(ctx context.Context, r *request, answer *reply) error {
	return c.eachPart(ctx, c.all(), func(ctx context.Context, p part) error {
		ranges := []*coprocessor.KeyRange{{Start: p.Start, End: p.End}}
		ask := &coprocessor.Request{Context: p.on(p.peer), Tp: checksumRequest, StartTs: r.TS, Ranges: ranges}
		got, err := tikvpb.NewTikvClient(p.leader.conn).Coprocessor(ctx, ask)
		var refusal *kvrpcpb.KeyError
		if got.GetLocked() != nil || got.GetOtherError() != "" {
			refusal = &kvrpcpb.KeyError{Locked: got.Locked, Abort: got.OtherError}
		}
		if err = c.failureOf(ctx, err, got.GetRegionError(), refusal); err != nil {
			return err
		}
		var found tipb.ChecksumResponse
		if err = found.Unmarshal(got.Data); err == nil {
			answer.Sums = append(answer.Sums, sum{p.keys, p.leader.address, found.Checksum, found.TotalKvs, found.TotalBytes})
		}
		return err
	})
}

// settle finds the commit timestamps of r.Open, or 0 after a rollback. The absent ones cannot commit up to r.TS.
//
// The read before the records makes that true: it meets a lock that could commit so early, and a later one cannot.
func (c *coordinator) settle(ctx context.Context, r *request, answer *reply) error {
	answer.Outcomes = map[uint64]uint64{}
	for _, open := range r.Open {
		err := c.eachPart(ctx, only(open.Key), func(ctx context.Context, p part) error {
			leader := tikvpb.NewTikvClient(p.leader.conn)
			read, err := leader.KvGet(ctx, &kvrpcpb.GetRequest{Context: p.on(p.peer), Key: open.Key, Version: r.TS})
			lock := read.GetError().GetLocked()
			if lock == nil || slices.Contains(open.Starts, lock.LockVersion) {
				err = c.failureOf(ctx, err, read.GetRegionError(), read.GetError())
			}
			if err != nil && lock == nil {
				return err
			}
			got, err := leader.MvccGetByKey(ctx, &kvrpcpb.MvccGetByKeyRequest{Context: p.on(p.peer), Key: open.Key})
			if err = callFailure(err, got.GetRegionError(), got.GetError()); err != nil {
				return err
			}
			answer.noteFates(open.Starts, lock.GetLockVersion(), got.Info.GetWrites())
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (answer *reply) noteFates(starts []uint64, locking uint64, records []*kvrpcpb.MvccWrite) {
	for _, start := range starts {
		at := slices.IndexFunc(records, func(each *kvrpcpb.MvccWrite) bool { return each.StartTs == start })
		switch {
		case at >= 0 && records[at].Type == kvrpcpb.Op_Rollback:
			answer.Outcomes[start] = 0
		case at >= 0:
			answer.Outcomes[start] = records[at].CommitTs
		case start != locking:
			answer.Absent = append(answer.Absent, start)
		}
	}
}

// resolveExpired resolves the old locks, which hold the checkpoint back, and counts those that are left.
func (c *coordinator) resolveExpired(ctx context.Context, _ *request, answer *reply) error {
	var left protocol.Reply
	err := admin.ResolveExpired(ctx, c.kv, &protocol.Request{Start: c.Start, End: c.End}, &left)
	answer.Count = len(left.Records)
	return err
}
