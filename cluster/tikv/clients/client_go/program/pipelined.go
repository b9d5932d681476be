package main

import "context"

// leavePipelineToScan turns a pipelined transaction into an ordinary one before its first scan: client-go cannot scan in
// it. It has sent nothing but reads so far, so the ordinary one takes its start_ts and repeats its writes and locks.
//
// The pipelined one gets no rollback, which would tell all stores that the transaction with this start_ts has ended.
func (t *txn) leavePipelineToScan(ctx context.Context, r *request) error {
	if t.flags&flagPipelined == 0 {
		return nil
	}
	if r.op == opGet || r.op == opBatchGet || r.op == opLock {
		t.earlier = append(t.earlier, r)
		return nil
	}
	if t.failure = t.start(t.kvTxn.StartTS(), t.flags&^flagPipelined); t.failure != nil {
		return t.failure
	}
	for _, each := range t.earlier {
		inserts, err := t.write(each, &reply{})
		if err == nil && each.op == opLock {
			_, err = t.lock(ctx, each.keys, inserts)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
