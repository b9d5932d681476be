package driver

import (
	"context"

	"quorumquake.invalid/client-go/protocol"
)

// leavePipelineToScan turns a pipelined transaction into an ordinary one before its first scan: client-go cannot scan in
// it. It has sent nothing but reads so far, so the ordinary one takes its start_ts and repeats its writes and locks.
//
// The pipelined one gets no rollback, which would tell all stores that the transaction with this start_ts has ended.
func (t *txn) leavePipelineToScan(ctx context.Context, r *protocol.Request) error {
	if t.flags&protocol.FlagPipelined == 0 {
		return nil
	}
	if r.Op == protocol.OpGet || r.Op == protocol.OpBatchGet || r.Op == protocol.OpLock {
		t.earlier = append(t.earlier, r)
		return nil
	}
	if t.failure = t.start(t.KVTxn.StartTS(), t.flags&^protocol.FlagPipelined); t.failure != nil {
		return t.failure
	}
	for _, each := range t.earlier {
		inserts, err := t.write(each, &protocol.Reply{})
		if err == nil && each.Op == protocol.OpLock {
			_, err = t.lock(ctx, each.Keys, inserts)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
