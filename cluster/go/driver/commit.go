package driver

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
)

// commit commits the transaction, and replies with the commit_ts and the mode. On failure, client-go releases the locks.
//
// The witness decides whether an error is definite. If client-go wrongly reports a definite error, the reply also has
// that error, because an application would believe it.
func (t *txn) commit(ctx context.Context, r *protocol.Request, answer *protocol.Reply) error {
	defer t.client.open.Done()
	defer t.Witness.Report(answer, true)
	if _, err := t.write(r, answer); err != nil {
		return err
	}
	var done transaction.TxnInfo // stays empty if there was nothing to commit
	t.KVTxn.SetCommitCallback(func(info string, _ error) { _ = json.Unmarshal([]byte(info), &done) })
	err := t.commitWithin(ctx, r.DeadlinePercent, answer)
	switch {
	case err == nil:
		answer.CommitTS, answer.Mode = done.CommitTS, done.TxnCommitMode
		if done.Pipelined {
			answer.Mode = "pipelined"
		}
		if primary := t.Witness.OnePhasePrimary(); primary != nil && answer.Mode == "2pc" {
			return t.correctCommitTS(primary, answer)
		}
		return nil
	case t.Witness.Plan.HasAbandoned(): // a crashed client would report no error, so only the witness decides
		if t.Witness.MayHaveCommitted() {
			return &protocol.Undetermined{Cause: faults.ErrAbandoned}
		}
		return faults.ErrAbandoned
	case tikverr.IsErrorUndetermined(err):
		return &protocol.Undetermined{Cause: err}
	case t.Witness.MayHaveCommitted():
		answer.Said = protocol.OneLine(err)
		return &protocol.Undetermined{Cause: err}
	default:
		answer.MetLock = t.Witness.MetLock()
		return err
	}
}

// correctCommitTS replaces the commit_ts in a reply by that of the commit record on the primary key.
//
// A one-phase prewrite may commit without an answer. If its region then splits, client-go repeats it in two phases,
// and reports their timestamp, which TiKV has ignored (docs/findings.md). The checkers would blame TiKV for it.
func (t *txn) correctCommitTS(primary []byte, answer *protocol.Reply) error {
	status, err := t.connection.GetLockResolver().GetTxnStatus(answer.StartTS, 0, primary)
	if err != nil {
		return &protocol.Undetermined{Cause: fmt.Errorf("the commit succeeded, but its timestamp is unknown: %w", err)}
	}
	// If TiKV denies the commit that it has acknowledged, the reply stays, so that the checkers see the loss.
	if status.IsCommitted() && status.CommitTS() < answer.CommitTS {
		answer.CommitTS, answer.Mode = status.CommitTS(), "1pc"
	}
	return nil
}

// commitWithin calls Commit with a deadline of `percent` of the usual duration of a commit; 0: without one.
func (t *txn) commitWithin(ctx context.Context, percent int, answer *protocol.Reply) error {
	began := time.Now()
	limit := t.client.commitTimes.usual() * time.Duration(percent) / 100
	if limit == 0 {
		err := t.KVTxn.Commit(ctx)
		if err == nil {
			t.client.commitTimes.add(time.Since(began))
		}
		return err
	}
	hurried, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := t.KVTxn.Commit(hurried)
	if err != nil && time.Since(began) >= limit && !tikverr.IsErrWriteConflict(err) {
		answer.ExpiredUS = max(limit.Microseconds(), 1)
	}
	return err
}

const remembered = 9 // commits whose durations count

type durations struct {
	mu   sync.Mutex
	last []time.Duration
}

func (d *durations) add(took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last = append(d.last[max(len(d.last)+1-remembered, 0):], took)
}

// usual returns the median of the recorded durations, or 0 if there are none.
func (d *durations) usual() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.last) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(d.last))[len(d.last)/2]
}
