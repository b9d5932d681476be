package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// commit commits the transaction, and replies with the commit_ts and the mode. On failure, client-go releases the locks.
//
// The witness decides whether an error is definite. If client-go wrongly reports a definite error, the reply also has
// that error, because an application would believe it.
func (t *txn) commit(ctx context.Context, r *request, answer *reply) error {
	defer t.client.open.Done()
	t.turn.Lock()
	defer t.turn.Unlock()
	defer t.witness.report(answer, true)
	if _, err := t.write(r, answer); err != nil {
		return err
	}
	var done transaction.TxnInfo // stays empty if there was nothing to commit
	t.kvTxn.SetCommitCallback(func(info string, _ error) { _ = json.Unmarshal([]byte(info), &done) })
	err := t.commitWithin(ctx, r.deadlinePercent, answer)
	switch {
	case err == nil:
		answer.commitTS, answer.mode = done.CommitTS, done.TxnCommitMode
		if done.Pipelined {
			answer.mode = "pipelined"
		}
		if primary := t.witness.onePhasePrimary(); primary != nil && answer.mode == "2pc" {
			return t.correctCommitTS(primary, answer)
		}
		return nil
	case t.witness.faultPlan.isAbandoned.Load(): // a crashed client would report no error, so only the witness decides
		if t.witness.mayHaveCommitted() {
			return &undetermined{errAbandoned}
		}
		return errAbandoned
	case tikverr.IsErrorUndetermined(err):
		return &undetermined{err}
	case t.witness.mayHaveCommitted():
		answer.said = oneLine(err)
		return &undetermined{err}
	default:
		answer.metLock = t.witness.metLock()
		return err
	}
}

// correctCommitTS replaces the commit_ts in a reply by that of the commit record on the primary key.
//
// A one-phase prewrite may commit without an answer. If its region then splits, client-go repeats it in two phases,
// and reports their timestamp, which TiKV has ignored (docs/findings.md). The checkers would blame TiKV for it.
func (t *txn) correctCommitTS(primary []byte, answer *reply) error {
	status, err := t.connection.GetLockResolver().GetTxnStatus(answer.startTS, 0, primary)
	if err != nil {
		return &undetermined{fmt.Errorf("the commit succeeded, but its timestamp is unknown: %w", err)}
	}
	// If TiKV denies the commit that it has acknowledged, the reply stays, so that the checkers see the loss.
	if status.IsCommitted() && status.CommitTS() < answer.commitTS {
		answer.commitTS, answer.mode = status.CommitTS(), "1pc"
	}
	return nil
}

// commitWithin calls Commit with a deadline of `percent` of the usual duration of a commit; 0: without one.
func (t *txn) commitWithin(ctx context.Context, percent int, answer *reply) error {
	began := time.Now()
	limit := commitTimes.usual() * time.Duration(percent) / 100
	if limit == 0 {
		err := t.kvTxn.Commit(ctx)
		if err == nil {
			commitTimes.add(time.Since(began))
		}
		return err
	}
	hurried, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := t.kvTxn.Commit(hurried)
	if err != nil && time.Since(began) >= limit && !tikverr.IsErrWriteConflict(err) {
		answer.expiredUS = max(limit.Microseconds(), 1)
	}
	return err
}

const remembered = 9 // commits whose durations count

// commitTimes are the durations of the last successful commits of all clients in this process.
var commitTimes durations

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
