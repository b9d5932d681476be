package steps

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
)

const lockAttempts = 4

type send = interceptor.RPCInterceptorFunc

// No call has a deadline: one that passes is a fault of its own.
var forever = context.Background()

// txn is a transaction. It begins at its first call, and makes one call at a time.
type txn struct {
	*run
	number                     int
	isPessimistic, isPipelined bool
	faults                     *faults
	last                       <-chan struct{} // closed when its calls so far have returned
	kv                         *transaction.KVTxn
	mayHaveCommitted           func() bool
}

func (t *txn) begin() (err error) {
	var options []tikv.TxnOption
	if t.isPipelined {
		options = append(options, tikv.WithPipelinedMemDB())
	}
	if t.kv, err = t.client.Begin(options...); err != nil {
		return err
	}
	if t.isPessimistic {
		t.kv.SetPessimistic(true)
	}
	if t.Witness != nil {
		t.mayHaveCommitted = t.Witness(t.kv)
	}
	t.wire.follow(t.kv.StartTS(), t.faults)
	t.wire.log.Load().follow(t.kv.StartTS(), t.number)
	return nil
}

func (t *txn) close() {
	if t.kv != nil && t.kv.Valid() {
		_ = t.kv.Rollback()
	}
}

func (t *txn) call(step Step, value []byte, out *Outcome) error {
	if step.Call == "repeat" { // a late request can outlive its client
		return t.wire.repeat(t.faults, step.Mode, t.keys(step.Keys))
	}
	if t.faults.abandonedAt() != nil {
		return errAbandoned
	}
	if t.kv == nil {
		if err := t.begin(); err != nil {
			return err
		}
	}
	out.StartTS = t.kv.StartTS()
	lost := t.faults.lostAnswers()
	defer func() { out.Repeated = t.faults.lostAnswers() > lost }()
	switch step.Call {
	case "put", "insert", "delete":
		return t.write(step, value, out)
	case "lock", "shared-lock", "fair-lock", "lock-if-exists":
		return t.lock(step, out)
	case "commit":
		return t.commit(step.Mode, out)
	case "rollback":
		return t.kv.Rollback()
	default:
		out.TS = t.kv.StartTS()
		return t.read(step, t.kv.GetSnapshot(), t.kv, out)
	}
}

// write buffers a write. As in TiDB, a pessimistic transaction locks the key first, and an insert marks it.
func (t *txn) write(step Step, value []byte, out *Outcome) error {
	key := t.key(step.Keys[0])
	buffer := t.kv.GetMemBuffer()
	if step.Mode == "undone" { // as TiDB rolls a statement back: the write goes, and its lock stays
		statement := buffer.Staging()
		defer buffer.Cleanup(statement)
	}
	var marks []kv.FlagsOp
	if step.Call == "insert" {
		if own, err := buffer.Get(forever, key); err != nil {
			marks = append(marks, kv.SetPresumeKeyNotExists)
		} else if len(ValueOf(own)) > 0 {
			return errors.New("the transaction has written this key")
		}
	}
	if t.isPessimistic {
		if err := t.lock(Step{Call: "lock", Keys: step.Keys}, out, marks...); err != nil {
			if marks != nil {
				buffer.UpdateFlags(key, kv.DelPresumeKeyNotExists)
			}
			return err
		}
	}
	if step.Call == "delete" {
		return t.kv.Delete(key)
	}
	return buffer.SetWithFlags(key, value, marks...)
}

// lock locks the step's keys at a new timestamp, and retries after a write conflict. An optimistic transaction only
// records the keys, and locks them when it commits. client-go rolls an undone fair lock back in the background.
func (t *txn) lock(step Step, out *Outcome, marks ...kv.FlagsOp) (err error) {
	keys := t.keys(step.Keys)
	if !t.isPessimistic {
		out.TS = t.kv.StartTS()
		out.Locked = step.Keys
		return t.kv.LockKeys(forever, kv.NewLockCtx(0, lifetimeMS, time.Now()), keys...)
	}
	waitMS := int64(lifetimeMS)
	if t.program.has(noWait) {
		waitMS = kv.LockNoWait
	}
	var attempt *kv.LockCtx
	for range lockAttempts {
		if out.TS, err = t.client.GetTimestamp(forever); err != nil {
			return err
		}
		attempt = kv.NewLockCtx(out.TS, waitMS, time.Now())
		attempt.LockOnlyIfExists = step.Call == "lock-if-exists"
		if step.Call == "shared-lock" {
			shareLock(attempt)
		}
		if step.Mode == "values" {
			attempt.InitReturnValues(len(keys))
		}
		if marks != nil {
			t.kv.GetMemBuffer().UpdateFlags(keys[0], marks...)
		}
		if step.Call == "fair-lock" {
			t.kv.StartAggressiveLocking()
		}
		err = t.kv.LockKeys(t.faults.asSender(), attempt, keys...)
		if t.kv.IsInAggressiveLockingMode() && err == nil && step.Mode != "undone" {
			t.kv.DoneAggressiveLocking(forever)
		} else if t.kv.IsInAggressiveLockingMode() {
			t.kv.CancelAggressiveLocking(forever)
		}
		if !tikverr.IsErrWriteConflict(err) {
			break
		}
	}
	if err != nil || step.Mode == "undone" {
		return err
	}
	out.TS = max(out.TS, attempt.MaxLockedWithConflictTS)
	for i, key := range keys {
		found := attempt.Values[string(key)]
		name := step.Keys[i : i+1]
		if found.Exists || found.AlreadyLocked || !attempt.LockOnlyIfExists {
			out.Locked += name
		}
		if attempt.ReturnValues && !found.AlreadyLocked {
			out.Values = append(out.Values, [2]string{name, string(found.Value)})
		}
	}
	return nil
}

func (t *txn) commit(mode string, out *Outcome) error {
	t.kv.SetEnableAsyncCommit(mode == "async" || mode == "one-phase") // as in TiDB, one phase falls back to async commit
	t.kv.SetEnable1PC(mode == "one-phase")
	var done transaction.TxnInfo // stays empty if there was nothing to commit
	t.kv.SetCommitCallback(func(info string, _ error) { _ = json.Unmarshal([]byte(info), &done) })
	for _, key := range t.moreKeys(t.number) {
		if err := t.kv.Set(key, []byte("more")); err != nil {
			return err
		}
	}
	err := t.kv.Commit(t.faults.asSender())
	// The outcome of an abandoned commit is unknown, unless client-go was rolling it back: then it had failed.
	switch last := t.faults.abandonedAt(); {
	case err == nil:
		out.TS = done.CommitTS
		out.Held = t.wire.log.Load().held()
	case tikverr.IsErrorUndetermined(err) || (last != nil && !last.isRollback):
		out.Status = "info"
	case t.mayHaveCommitted != nil:
		out.Committed = t.mayHaveCommitted()
	}
	return err
}

// readAlone reads outside of a transaction.
func (r *run) readAlone(step Step, out *Outcome) (err error) {
	switch step.Mode {
	case "highest":
		return r.read(step, r.client.GetSnapshot(math.MaxUint64), nil, out)
	case "earlier", "stale":
		r.mu.Lock()
		out.TS = r.earlier
		r.mu.Unlock()
	default:
		if out.TS, err = r.client.GetTimestamp(forever); err != nil {
			return err
		}
		r.mu.Lock()
		r.earlier = out.TS
		r.mu.Unlock()
	}
	return r.read(step, r.client.GetSnapshot(out.TS), nil, out)
}

// read reads from a snapshot; with `own`, it also sees the writes of that transaction.
func (r *run) read(step Step, snapshot *txnsnapshot.KVSnapshot, own *transaction.KVTxn, out *Outcome) error {
	keys := r.keys(step.Keys)
	snapshot.CleanCache(keys)
	snapshot.SetIsStalenessReadOnly(step.Mode == "stale")
	snapshot.SetReplicaRead(kv.ReplicaReadLeader)
	if strings.HasSuffix(step.Mode, "follower") {
		snapshot.SetReplicaRead(kv.ReplicaReadFollower)
	}
	if strings.HasPrefix(step.Mode, "read-committed") {
		snapshot.SetIsolationLevel(txnsnapshot.RC)
	}
	get, batchGet := snapshot.Get, snapshot.BatchGet
	if own != nil {
		get, batchGet = own.Get, own.BatchGet
	}
	found := map[string]any{}
	var err error
	switch step.Call {
	case "get":
		if found[string(keys[0])], err = get(forever, keys[0]); tikverr.IsErrNotFound(err) {
			err = nil
		}
	case "batch-get":
		entries, failure := batchGet(forever, slices.Concat(keys, r.moreKeys(step.Txn)))
		for _, key := range keys {
			found[string(key)] = entries[string(key)]
		}
		err = failure
	default:
		return r.scan(step, snapshot, own, out)
	}
	for i, key := range keys {
		out.Values = append(out.Values, [2]string{step.Keys[i : i+1], string(ValueOf(found[string(key)]))})
	}
	return err
}

// scan scans from the first key of the step to its last. With an open end, it skips the keys of other programs.
func (r *run) scan(step Step, snapshot *txnsnapshot.KVSnapshot, own *transaction.KVTxn, out *Outcome) error {
	keys, all := r.keys(step.Keys), r.keys(allKeys)
	from, to := keys[0], append(keys[len(keys)-1], 0)
	iterate, backward := snapshot.Iter, snapshot.IterReverse
	if own != nil {
		iterate, backward = own.Iter, own.IterReverse
	}
	isOpen, isReverse := strings.HasPrefix(step.Call, "open"), strings.Contains(step.Call, "reverse")
	snapshot.SetScanBatchSize(2) // so client-go must continue within a region
	if isOpen {
		to = nil
		snapshot.SetScanBatchSize(256)
	}
	if isReverse {
		iterate = backward
		from, to = to, from
	}
	var asked sync.Map // the regions
	snapshot.SetRPCInterceptor(interceptor.NewRPCInterceptor("scan", func(next send) send {
		return func(store string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
			asked.Store(req.RegionId, true)
			return next(store, req)
		}
	}))
	found, err := iterate(from, to)
	for ; err == nil && found.Valid(); err = found.Next() {
		if i := slices.IndexFunc(all, func(key []byte) bool { return bytes.Equal(key, found.Key()) }); i >= 0 {
			out.Values = append(out.Values, [2]string{allKeys[i : i+1], string(found.Value())})
		} else if isOpen && !isReverse && bytes.Compare(found.Key(), all[len(all)-1]) > 0 {
			break
		}
	}
	for i, key := range keys {
		if region, err := r.client.GetRegionCache().LocateKey(tikv.NewBackoffer(forever, lifetimeMS), key); err == nil {
			if _, ok := asked.Load(region.Region.GetID()); !ok {
				out.Unasked += step.Keys[i : i+1]
			}
		}
	}
	return err
}
