package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/steps"
)

// script is a source of random numbers that returns its own, and then those that cause no fault.
type script []float64

func (s *script) Uint64() uint64 {
	next := 0.999
	if len(*s) > 0 {
		next, *s = (*s)[0], (*s)[1:]
	}
	return uint64(next * (1 << 53))
}

const (
	drawsNothing = 0.999
	drawsFault   = 0
	drawsLost    = delayedShare + lostShare/2
	drawsLate    = 0.99
)

func switchOn(t *testing.T, draws ...float64) {
	faults.used.Store(true)
	faults.on.Store(true)
	faults.mu.Lock()
	defer faults.mu.Unlock()
	faults.random, faults.counts = rand.New((*script)(&draws)), map[string]int{}
	t.Cleanup(func() { faults.on.Store(false) })
}

// beginDisturbed begins a disturbed transaction, whose faults follow from these draws.
func beginDisturbed(t *testing.T, store *committer, flags int, draws ...float64) *txn {
	began := beginAt(t, store, flags)
	switchOn(t, draws...)
	began.client.wrap()
	began.client.faulty.follow(began.kvTxn.StartTS(), &began.witness)
	began.witness.faultPlan.isDrawn, began.witness.faultPlan.isDisturbed = true, true
	return began
}

func drain(t *testing.T) *reply {
	report := &reply{}
	if err := faults.disturb(context.Background(), &request{}, report); err != nil {
		t.Fatal(err)
	}
	return report
}

func done(answer *reply) string {
	var all []string
	for _, each := range answer.faults {
		all = append(all, fmt.Sprintf("%s %s %s", each.fault, each.request, each.key))
	}
	return strings.Join(all, ", ")
}

func TestAnAbandonedTransactionSendsNothingMore(t *testing.T) {
	for _, each := range []struct {
		before    int
		got, done string
	}{
		{1, `[]`, "abandoned prewrite z"},
		{2, `["prewrite Put:z"]`, "abandoned commit z"},
	} {
		store := &committer{answer: succeeds}
		began := beginDisturbed(t, store, 0)
		began.witness.faultPlan.writesLeft = each.before
		answer := commitOf(began, 0)
		if answer.word != "aborted" || answer.said != "" || done(answer) != each.done {
			t.Errorf("before request %d: %q, said %q, %q", each.before, answer.word, answer.said, done(answer))
		}
		// What client-go sends in the background has no interceptor.
		ts, spy := began.kvTxn.StartTS(), &recordingClient{}
		background := &faultyClient{Client: spy}
		background.follow(ts, &began.witness)
		for _, req := range []*tikvrpc.Request{
			tikvrpc.NewRequest(tikvrpc.CmdBatchRollback, &kvrpcpb.BatchRollbackRequest{StartVersion: ts}),
			tikvrpc.NewRequest(tikvrpc.CmdPessimisticRollback, &kvrpcpb.PessimisticRollbackRequest{StartVersion: ts}),
			tikvrpc.NewRequest(tikvrpc.CmdTxnHeartBeat, &kvrpcpb.TxnHeartBeatRequest{StartVersion: ts}),
			tikvrpc.NewRequest(tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{StartVersion: ts}),
			tikvrpc.NewRequest(tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{StartVersion: ts + 1}),
		} {
			_, _ = background.SendRequest(context.Background(), "a", req, time.Second)
		}
		if len(spy.stores) != 1 || store.requests() != each.got {
			t.Errorf("before request %d: %s, and %d in the background", each.before, store.requests(), len(spy.stores))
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
	answer := commitOf(beginDisturbed(t, &committer{answer: refuses}, 0, drawsNothing, drawsFault, drawsLate, 0.9), 0)
	if answer.word != "undetermined" || done(answer) != "late commit z" {
		t.Errorf("%q after %q", answer.word, done(answer))
	}
	report := drain(t)
	if len(arrived) != 2 || fmt.Sprint(report.counts) != "map[late commit:1]" {
		t.Errorf("%d commits have arrived, and the report has %v", len(arrived), report.counts)
	}
}

func TestARequestWhoseAnswerIsLostArrivesTwice(t *testing.T) {
	arrived := make(chan bool, 2)
	counts := func(ctx context.Context) (*kvrpcpb.CommitResponse, error) {
		arrived <- true
		return succeeds(ctx)
	}
	answer := commitOf(beginDisturbed(t, &committer{answer: counts}, 0, drawsNothing, drawsFault, drawsLost), 0)
	if answer.word != "" || done(answer) != "lost commit z" || len(arrived) != 2 {
		t.Errorf("%q after %q and %d commits", answer.word, done(answer), len(arrived))
	}
}

func TestBriefLocksAreLegal(t *testing.T) {
	start, limit := oracle.ComposeTS(5000, 0), oracle.ComposeTS(7000, 0)
	for want, prewrite := range map[uint64]*kvrpcpb.PrewriteRequest{
		1:    {StartVersion: start, LockTtl: 3000, MaxCommitTs: limit},
		2001: {StartVersion: start, LockTtl: 3000, MaxCommitTs: limit, ForUpdateTs: start},
	} {
		if steps.ShortenLocks(tikvrpc.NewRequest(tikvrpc.CmdPrewrite, prewrite), 1); prewrite.LockTtl != want {
			t.Errorf("the lifetime is %d ms, not %d", prewrite.LockTtl, want)
		}
	}
}

// recordingClient notes where requests go. The stores in `refusing` do not lead.
type recordingClient struct {
	tikv.Client
	stores, refusing []string
}

func (c *recordingClient) SendRequest(
	_ context.Context, store string, _ *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	c.stores = append(c.stores, store)
	if slices.Contains(c.refusing, store) {
		return &tikvrpc.Response{Resp: &kvrpcpb.GetResponse{RegionError: &errorpb.Error{}}}, nil
	}
	return &tikvrpc.Response{Resp: &kvrpcpb.GetResponse{}}, nil
}

func send(client *faultyClient, store string, region uint64, kind tikvrpc.CmdType, body any) {
	req := tikvrpc.NewRequest(kind, body, kvrpcpb.Context{RegionId: region, Peer: &metapb.Peer{}})
	_, _ = client.SendRequest(context.Background(), store, req, time.Second)
}

func TestReadsStayWithAFormerLeaderUntilItRefuses(t *testing.T) {
	switchOn(t, 0, 0, 0)
	faults.on.Store(false)
	spy := &recordingClient{}
	client := &faultyClient{Client: spy}
	send(client, "old", 77, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
	send(client, "new", 77, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
	for range 3 {
		send(client, "new", 77, tikvrpc.CmdGet, &kvrpcpb.GetRequest{})
		spy.refusing = []string{"old"}
	}
	if got := fmt.Sprint(spy.stores[2:]); got != "[old old new new]" {
		t.Errorf("the reads went to %s", got)
	}
}

func TestOnlyTheNamedRequestsAreHeld(t *testing.T) {
	switchOn(t)
	setHeld := func(held ...string) uint64 {
		answer := &reply{}
		_ = faults.setHeld(context.Background(), &request{held: held}, answer)
		return answer.count
	}
	spy, rule := &recordingClient{}, "commit in 78"
	client := &faultyClient{Client: spy}
	setHeld(rule)
	send(client, "other kind", 78, tikvrpc.CmdPrewrite, &kvrpcpb.PrewriteRequest{})
	send(client, "other region", 79, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
	sent := make(chan bool)
	go func() {
		send(client, "held", 78, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
		close(sent)
	}()
	for setHeld(rule) == 0 {
		select {
		case <-sent:
			t.Fatal("the commit was not held")
		case <-time.After(time.Millisecond):
		}
	}
	setHeld()
	<-sent
	if got := fmt.Sprint(spy.stores); got != "[other kind other region held]" {
		t.Errorf("the requests went to %s", got)
	}
}
