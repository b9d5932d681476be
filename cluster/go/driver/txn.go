package driver

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/reads"
	"quorumquake.invalid/client-go/steps"
	"quorumquake.invalid/client-go/trace"
)

const lockWait = 3 * time.Second // for a lock that another transaction holds

// txn is a transaction.
type txn struct {
	reads.Reader
	client      *client
	connection  *txnkv.Client
	ctx         context.Context    // of its reads and locks
	giveUp      context.CancelFunc // cancels them
	latest      chan struct{}      // is closed when the latest request is done; only server.start uses it
	failure     error              // of begin, for the requests that follow
	flags       int
	forUpdateTS uint64
	earlier     []*protocol.Request // the requests of a pipelined transaction so far
	locked      map[string][]byte   // the locked keys with their newest committed values; nil: absent
}

func newTxn(c *client) *txn {
	t := &txn{Zone: c.Zone, client: c, latest: make(chan struct{}), locked: map[string][]byte{}}
	t.ctx, t.giveUp = context.WithCancel(context.Background())
	return t
}

// inOrder lets `work` wait for the requests that arrived before it: client-go's transactions serve one at a time.
func (t *txn) inOrder(work operation) operation {
	previous, done := t.latest, make(chan struct{})
	t.latest = done
	return func(ctx context.Context, r *protocol.Request, answer *protocol.Reply) error {
		defer close(done)
		<-previous
		return work(ctx, r, answer)
	}
}

// begin takes the start_ts. It then closes `done`, for which the next request waits.
func (t *txn) begin(r *protocol.Request, done chan<- struct{}) {
	defer close(done)
	t.Witness.Sender = &trace.Sender{Process: r.Process, Began: trace.MonotonicNS()}
	ctx, cancel := context.WithTimeout(t.ctx, time.Duration(r.Timeout)*time.Millisecond)
	defer cancel()
	if t.connection, t.failure = t.client.connect(); t.failure != nil {
		return
	}
	// Begin without a timestamp would get one too, but without a time limit.
	if t.forUpdateTS, t.failure = t.connection.GetTimestamp(ctx); t.failure != nil {
		return
	}
	t.Witness.Plan.StartTS = t.forUpdateTS
	t.Witness.Sender.StartTS = t.forUpdateTS
	t.client.faulty.Follow(t.Witness.Sender, &t.Witness)
	t.failure = t.start(t.forUpdateTS, r.Flags)
}

// start lets client-go begin the transaction.
func (t *txn) start(startTS uint64, flags int) (err error) {
	options := []tikv.TxnOption{tikv.WithStartTS(startTS)}
	if flags&protocol.FlagPipelined != 0 {
		options = append(options, tikv.WithPipelinedMemDB())
	}
	if t.KVTxn, err = t.connection.Begin(options...); err != nil {
		return err
	}
	t.flags = flags
	if flags&protocol.FlagPessimistic != 0 { // a pipelined transaction panics at this call, whatever its argument
		t.KVTxn.SetPessimistic(true)
	}
	t.KVTxn.SetEnableAsyncCommit(flags&protocol.FlagAsyncCommit != 0)
	t.KVTxn.SetEnable1PC(flags&protocol.FlagOnePhase != 0)
	t.KVTxn.SetRPCInterceptor(&t.Witness)
	t.Open(t.connection, t.KVTxn.GetSnapshot(), flags)
	return nil
}

// carryOut reads or locks, after the writes of the request.
func (t *txn) carryOut(ctx context.Context, r *protocol.Request, answer *protocol.Reply) error {
	defer t.Witness.Report(answer, false)
	if err := t.leavePipelineToScan(ctx, r); err != nil {
		return err
	}
	inserts, err := t.write(r, answer)
	if err != nil {
		return err
	}
	if r.Op != protocol.OpLock {
		return t.Read(ctx, r, answer)
	}
	answer.Values, err = t.lock(ctx, r.Keys, inserts)
	answer.ForUpdateTS, answer.MetLock = t.forUpdateTS, t.Witness.MetLock()
	return err
}

// write buffers the writes of a request. It returns the keys that must not exist in TiKV.
func (t *txn) write(r *protocol.Request, answer *protocol.Reply) (inserts [][]byte, err error) {
	if t.failure != nil {
		return nil, t.failure
	}
	answer.StartTS = t.KVTxn.StartTS()
	buffer := t.KVTxn.GetMemBuffer()
	for _, w := range r.Writes {
		switch w.Kind {
		case protocol.WritePut:
			err = t.KVTxn.Set(w.Key, w.Value)
		case protocol.WriteDelete:
			err = t.KVTxn.Delete(w.Key)
		case protocol.WriteInsert:
			own, missing := buffer.Get(t.ctx, w.Key)
			switch {
			case missing != nil:
				err = buffer.SetWithFlags(w.Key, w.Value, kv.SetPresumeKeyNotExists)
				inserts = append(inserts, w.Key)
			case len(steps.ValueOf(own)) == 0: // this transaction has deleted the key, so it may exist in TiKV
				err = t.KVTxn.Set(w.Key, w.Value)
			default:
				err = &tikverr.ErrKeyExist{AlreadyExist: &kvrpcpb.AlreadyExist{Key: w.Key}}
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return inserts, nil
}

// lock locks keys and returns the transaction's own writes, or else the newest committed values.
//
// As in TiDB, the first attempt uses the last for_update_ts. If another transaction has committed a key after it, TiKV
// refuses the lock, and the next attempt uses a new timestamp. So the value is the newest one once the lock is held. An
// optimistic transaction only notes the keys: it locks them when it commits.
//
// With fair locking, TiKV grants the lock despite the newer commit, and the transaction keeps it for its next attempt.
// TiKV does that only for a single key.
func (t *txn) lock(ctx context.Context, keys, inserts [][]byte) (_ [][]byte, err error) {
	if t.flags&protocol.FlagFair != 0 && t.KVTxn.IsPessimistic() && len(keys) == 1 && len(inserts) == 0 {
		t.KVTxn.StartAggressiveLocking()
		defer func() { t.endFairLocking(context.WithoutCancel(ctx), err) }()
	}
	buffer := t.KVTxn.GetMemBuffer()
	began := time.Now()
	for {
		attempt := kv.NewLockCtx(t.forUpdateTS, lockWait.Milliseconds(), began)
		attempt.InitReturnValues(len(keys))
		attempt.MaxExecutionDeadline, _ = ctx.Deadline()
		// After an error, client-go releases the locks in the background with this context, so nothing may cancel it.
		err := t.KVTxn.LockKeys(context.WithoutCancel(ctx), attempt, keys...)
		if err == nil && attempt.MaxLockedWithConflictTS == 0 {
			t.noteLocked(attempt.Values)
			break
		}
		if err != nil && !tikverr.IsErrWriteConflict(err) {
			return nil, err
		}
		if t.forUpdateTS, err = t.connection.GetTimestamp(ctx); err != nil {
			return nil, err
		}
		if t.KVTxn.IsInAggressiveLockingMode() {
			t.KVTxn.RetryAggressiveLocking(context.WithoutCancel(ctx))
		}
		for _, key := range inserts { // the failure has removed the mark
			buffer.UpdateFlags(key, kv.SetPresumeKeyNotExists)
		}
	}
	values := make([][]byte, len(keys))
	for i, key := range keys {
		own, err := buffer.Get(ctx, key)
		switch {
		case err != nil:
			values[i] = t.locked[string(key)]
		case len(steps.ValueOf(own)) > 0:
			values[i] = steps.ValueOf(own)
		}
	}
	return values, nil
}

// endFairLocking keeps the lock that fair locking has acquired, or releases it after a failure.
func (t *txn) endFairLocking(ctx context.Context, failure error) {
	if !t.KVTxn.IsInAggressiveLockingMode() {
		return
	}
	if failure == nil {
		t.KVTxn.DoneAggressiveLocking(ctx)
	} else {
		t.KVTxn.CancelAggressiveLocking(ctx)
	}
}

func (t *txn) noteLocked(values map[string]kv.ReturnedValue) {
	for key, value := range values {
		if value.AlreadyLocked {
			continue // TiKV returned the value when this transaction locked the key
		}
		t.locked[key] = nil
		if value.Exists && len(value.Value) > 0 { // the second attempt at a fair lock says that every key exists
			t.locked[key] = value.Value
		}
	}
}

// rollback releases all locks. It does nothing after a commit.
func (t *txn) rollback(context.Context, *protocol.Request, *protocol.Reply) error {
	defer t.client.open.Done()
	t.Witness.Plan.Take(true) // the harness does not read this reply
	if t.KVTxn == nil || !t.KVTxn.Valid() {
		return nil
	}
	return t.KVTxn.Rollback() // locks that it cannot release will expire
}
