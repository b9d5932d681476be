package main

import (
	"bytes"
	"context"
	"sync/atomic"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"

	"quorumquake.invalid/client-go/steps"
)

const maxScanBatch = 1024 // keys that one request of a scan may return

// reader reads at one timestamp: for a transaction, or from a snapshot if `kvTxn` is nil.
type reader struct {
	kvTxn    *transaction.KVTxn
	snapshot *txnsnapshot.KVSnapshot
	witness  witness
	killed   uint32 // 1 stops the retries of client-go
}

func (s *reader) open(connection *txnkv.Client, snapshot *txnsnapshot.KVSnapshot, flags int) {
	s.snapshot = snapshot
	s.witness.leads = leadsBy(connection.GetRegionCache())
	snapshot.SetRPCInterceptor(&s.witness)
	snapshot.SetIsStalenessReadOnly(flags&flagStale != 0)
	if flags&flagFollower != 0 {
		snapshot.SetReplicaRead(kv.ReplicaReadFollower)
	}
	if flags&(flagFollower|flagStale) != 0 {
		preferZone(snapshot)
	}
	variables := *kv.DefaultVars
	variables.Killed = &s.killed
	snapshot.SetVars(&variables)
}

func (s *reader) read(ctx context.Context, r *request, answer *reply) (err error) {
	switch r.op {
	case opScan, opScanReverse:
		answer.keys, answer.values, err = s.scan(ctx, r.start, r.end, r.limit, r.op == opScanReverse)
	case opBatchGet:
		answer.values, err = s.batchGet(ctx, r.keys)
	case opGet:
		answer.values, err = s.get(ctx, r.keys)
	default:
		err = refuse(ctx, r, answer)
	}
	answer.sources, answer.metLock = s.witness.takeReads(), s.witness.metLock()
	return err
}

func (s *reader) get(ctx context.Context, keys [][]byte) ([][]byte, error) {
	get := s.snapshot.Get
	if s.kvTxn != nil {
		get = s.kvTxn.Get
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

func (s *reader) batchGet(ctx context.Context, keys [][]byte) ([][]byte, error) {
	batchGet := s.snapshot.BatchGet
	if s.kvTxn != nil {
		batchGet = s.kvTxn.BatchGet
	}
	found, err := batchGet(ctx, keys)
	values := make([][]byte, len(keys))
	for i, key := range keys {
		values[i] = steps.ValueOf(found[string(key)])
	}
	return values, err
}

// scan reads at most `limit` keys of start <= key < end, and returns them and their values.
func (s *reader) scan(ctx context.Context, start, end []byte, limit int, reverse bool) (keys, values [][]byte, _ error) {
	if limit == 0 || (len(end) > 0 && bytes.Compare(start, end) >= 0) {
		return nil, nil, nil
	}
	// client-go has no time limit for a scan, but it stops its retries.
	stop := context.AfterFunc(ctx, func() { atomic.StoreUint32(&s.killed, 1) })
	defer stop()
	forward, backward := s.snapshot.Iter, s.snapshot.IterReverse
	if s.kvTxn != nil {
		forward, backward = s.kvTxn.Iter, s.kvTxn.IterReverse // with the transaction's own writes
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
