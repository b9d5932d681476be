package driver

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

// The draws that decide the faults of a transaction, in the order of faults/plan.go.
const (
	drawsNothing = 0.999
	drawsYes     = 0
	drawsLost    = 0.7
	drawsLate    = 0.99
)

// beginDisturbed begins a disturbed transaction, whose faults follow from these draws.
func beginDisturbed(t *testing.T, store *committer, draws ...float64) *txn {
	began := beginAt(t, store, 0)
	draws = append([]float64{drawsYes, drawsNothing}, draws...) // it is disturbed, and aims at raw writes
	began.client.Faults.Start((*tikvtest.Script)(&draws))
	began.client.wrap()
	began.client.faulty.Follow(began.Witness.Sender, &began.Witness)
	return began
}

// atCommit returns draws that abandon nothing, shorten no lock, spare the prewrite, and give the commit a fault.
func atCommit(fault ...float64) []float64 {
	return append([]float64{drawsNothing, drawsNothing, drawsNothing, drawsYes}, fault...)
}

func drain(t *testing.T, board *faults.Switchboard) *protocol.Reply {
	report := &protocol.Reply{}
	if err := board.Disturb(context.Background(), &protocol.Request{}, report); err != nil {
		t.Fatal(err)
	}
	return report
}

func done(answer *protocol.Reply) string {
	var all []string
	for _, each := range answer.Faults {
		all = append(all, fmt.Sprintf("%s %s %s", each.Fault, each.Request, each.Key))
	}
	return strings.Join(all, ", ")
}

func TestAnAbandonedTransactionSendsNothingMore(t *testing.T) {
	for _, each := range []struct {
		before    int
		got, done string
	}{
		{1, `[]`, "abandoned prewrite z"},
		{2, `["prewrite Put:z"]`, "brief-lock prewrite z, abandoned commit z"},
	} {
		store := &committer{answer: succeeds}
		began := beginDisturbed(t, store, drawsYes, 0) // it is abandoned at its second write
		if each.before == 1 {
			beat := tikvrpc.NewRequest(tikvrpc.CmdTxnHeartBeat, &kvrpcpb.TxnHeartBeatRequest{})
			first := faults.NewClient(&tikvtest.RecordingClient{}, began.client.Faults, nil)
			_, _ = first.SendFor(t.Context(), &began.Witness, "a", beat, 0)
		}
		answer := commitOf(began, 0)
		if answer.Word != "aborted" || answer.Said != "" || done(answer) != each.done {
			t.Errorf("before request %d: %q, said %q, %q", each.before, answer.Word, answer.Said, done(answer))
		}
		// What client-go sends in the background has no interceptor.
		ts, spy := began.KVTxn.StartTS(), &tikvtest.RecordingClient{}
		background := faults.NewClient(spy, began.client.Faults, nil)
		background.Follow(began.Witness.Sender, &began.Witness)
		for _, req := range []*tikvrpc.Request{
			tikvrpc.NewRequest(tikvrpc.CmdBatchRollback, &kvrpcpb.BatchRollbackRequest{StartVersion: ts}),
			tikvrpc.NewRequest(tikvrpc.CmdPessimisticRollback, &kvrpcpb.PessimisticRollbackRequest{StartVersion: ts}),
			tikvrpc.NewRequest(tikvrpc.CmdTxnHeartBeat, &kvrpcpb.TxnHeartBeatRequest{StartVersion: ts}),
			tikvrpc.NewRequest(tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{StartVersion: ts}),
			tikvrpc.NewRequest(tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{StartVersion: ts + 1}),
		} {
			_, _ = background.SendRequest(context.Background(), "a", req, time.Second)
		}
		if len(spy.Stores) != 1 || store.requests() != each.got {
			t.Errorf("before request %d: %s, and %d in the background", each.before, store.requests(), len(spy.Stores))
		}
	}
}

func TestALateCommitIsUndeterminedAndArrivesBeforeTheDrainEnds(t *testing.T) {
	// The retry is refused, as if another client had rolled the transaction back.
	arrived := make(chan bool, 2)
	refuses := func(context.Context) (*kvrpcpb.CommitResponse, error) {
		arrived <- true
		return &kvrpcpb.CommitResponse{Error: &kvrpcpb.KeyError{Retryable: "TxnLockNotFound"}}, nil
	}
	began := beginDisturbed(t, &committer{answer: refuses}, atCommit(drawsLate, 0.9)...)
	answer := commitOf(began, 0)
	if answer.Word != "undetermined" || done(answer) != "late commit z" {
		t.Errorf("%q after %q", answer.Word, done(answer))
	}
	report := drain(t, began.client.Faults)
	if len(arrived) != 2 || fmt.Sprint(report.Counts) != "map[late commit:1]" {
		t.Errorf("%d commits have arrived, and the report has %v", len(arrived), report.Counts)
	}
}

func TestARequestWhoseAnswerIsLostArrivesTwice(t *testing.T) {
	arrived := make(chan bool, 2)
	counts := func(ctx context.Context) (*kvrpcpb.CommitResponse, error) {
		arrived <- true
		return succeeds(ctx)
	}
	answer := commitOf(beginDisturbed(t, &committer{answer: counts}, atCommit(drawsLost)...), 0)
	if answer.Word != "" || done(answer) != "lost commit z" || len(arrived) != 2 {
		t.Errorf("%q after %q and %d commits", answer.Word, done(answer), len(arrived))
	}
}
