// Package reads reads keys at one timestamp: from any replica that client-go chooses, or from a given one.
package reads

import (
	"bytes"
	"context"
	"math"
	"sync/atomic"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/steps"
	"quorumquake.invalid/client-go/trace"
	"quorumquake.invalid/client-go/witness"
)

const maxScanBatch = 1024 // keys that one request of a scan may return

// Reader reads at one timestamp: for a transaction, or from a snapshot if `KVTxn` is nil.
type Reader struct {
	KVTxn    *transaction.KVTxn
	snapshot *txnsnapshot.KVSnapshot
	Witness  witness.Witness
	Zone     string // of the client; empty without zones
	killed   uint32 // 1 stops the retries of client-go
}

// Open prepares the reads from a snapshot, in the modes that the flags name.
func (s *Reader) Open(connection *txnkv.Client, snapshot *txnsnapshot.KVSnapshot, flags int) {
	s.snapshot = snapshot
	s.Witness.Leads = witness.LeadsBy(connection.GetRegionCache())
	snapshot.SetRPCInterceptor(&s.Witness)
	snapshot.SetIsStalenessReadOnly(flags&protocol.FlagStale != 0)
	if flags&protocol.FlagFollower != 0 {
		snapshot.SetReplicaRead(kv.ReplicaReadFollower)
	}
	if flags&(protocol.FlagFollower|protocol.FlagStale) != 0 {
		preferZone(snapshot, s.Zone)
	}
	if flags&protocol.FlagReadCommitted != 0 {
		snapshot.SetIsolationLevel(txnsnapshot.RC)
	}
	variables := *kv.DefaultVars
	variables.Killed = &s.killed
	snapshot.SetVars(&variables)
}

// Read carries out a get, a batch get or a scan.
func (s *Reader) Read(ctx context.Context, r *protocol.Request, answer *protocol.Reply) (err error) {
	switch r.Op {
	case protocol.OpScan, protocol.OpScanReverse:
		answer.Keys, answer.Values, err = s.scan(ctx, r.Start, r.End, r.Limit, r.Op == protocol.OpScanReverse)
	case protocol.OpBatchGet:
		answer.Values, err = s.batchGet(ctx, r.Keys)
	case protocol.OpGet:
		answer.Values, err = s.get(ctx, r.Keys)
	default:
		err = protocol.Refuse(ctx, r, answer)
	}
	answer.Sources, answer.MetLock = s.Witness.TakeReads(), s.Witness.MetLock()
	return err
}

func (s *Reader) get(ctx context.Context, keys [][]byte) ([][]byte, error) {
	get := s.snapshot.Get
	if s.KVTxn != nil {
		get = s.KVTxn.Get
	}
	values := make([][]byte, len(keys))
	for i, key := range keys {
		entry, err := get(ctx, key)
		if err != nil && !tikverr.IsErrNotFound(err) {
			return nil, err
		}
		values[i] = steps.ValueOf(entry)
	}
	return values, nil
}

func (s *Reader) batchGet(ctx context.Context, keys [][]byte) ([][]byte, error) {
	batchGet := s.snapshot.BatchGet
	if s.KVTxn != nil {
		batchGet = s.KVTxn.BatchGet
	}
	found, err := batchGet(ctx, keys)
	values := make([][]byte, len(keys))
	for i, key := range keys {
		values[i] = steps.ValueOf(found[string(key)])
	}
	return values, err
}

// scan reads at most `limit` keys of start <= key < end, and returns them and their values.
func (s *Reader) scan(
	ctx context.Context, start, end []byte, limit int, reverse bool,
) (keys, values [][]byte, _ error) {
	if limit == 0 || (len(end) > 0 && bytes.Compare(start, end) >= 0) {
		return nil, nil, nil
	}
	// client-go has no time limit for a scan, but it stops its retries.
	stop := context.AfterFunc(ctx, func() { atomic.StoreUint32(&s.killed, 1) })
	defer stop()
	forward, backward := s.snapshot.Iter, s.snapshot.IterReverse
	if s.KVTxn != nil {
		forward, backward = s.KVTxn.Iter, s.KVTxn.IterReverse // with the transaction's own writes
	}
	iterate, from, to := forward, start, end
	batch := limit + 1
	if reverse {
		iterate, from, to = backward, end, start
		batch = limit/2 + 2 // a smaller batch lets client-go continue within a region, too
	}
	s.snapshot.SetScanBatchSize(min(batch, maxScanBatch))
	found, err := iterate(from, to)
	if err != nil {
		return nil, nil, err
	}
	defer found.Close()
	for len(keys) < limit && found.Valid() {
		keys, values = append(keys, bytes.Clone(found.Key())), append(values, bytes.Clone(found.Value()))
		if err = found.Next(); err != nil {
			return nil, nil, err
		}
	}
	return keys, values, nil
}

// Snapshot reads from the snapshot at r.TS.
func Snapshot(ctx context.Context, kv *txnkv.Client, zone string, r *protocol.Request, answer *protocol.Reply) error {
	s := &Reader{Witness: witness.Witness{Sender: trace.SenderIn(ctx)}, Zone: zone}
	ts := r.TS
	if r.Flags&protocol.FlagHighest != 0 {
		ts = math.MaxUint64
	}
	s.Open(kv, kv.GetSnapshot(ts), r.Flags)
	defer s.Witness.Report(answer, true)
	return s.Read(ctx, r, answer)
}
