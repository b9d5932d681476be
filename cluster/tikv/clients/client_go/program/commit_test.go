package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
)

// committer is a store that accepts all writes. It applies each commit, and then answers as `answer` does.
type committer struct {
	tikvpb.UnimplementedTikvServer
	answer func(context.Context) (*kvrpcpb.CommitResponse, error)
	mu     sync.Mutex
	got    []string
}

func (s *committer) note(request string, mutations []*kvrpcpb.Mutation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, each := range mutations {
		request += fmt.Sprintf(" %s:%s", each.Op, each.Key)
	}
	if !slices.Contains(s.got, request) {
		s.got = append(s.got, request)
	}
}

func (s *committer) requests() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("%q", s.got)
}

func (s *committer) KvFlush(_ context.Context, r *kvrpcpb.FlushRequest) (*kvrpcpb.FlushResponse, error) {
	s.note("flush", r.Mutations)
	return &kvrpcpb.FlushResponse{}, nil
}

func (s *committer) KvPrewrite(_ context.Context, r *kvrpcpb.PrewriteRequest) (*kvrpcpb.PrewriteResponse, error) {
	s.note("prewrite", r.Mutations)
	return &kvrpcpb.PrewriteResponse{}, nil
}

func (s *committer) KvCommit(ctx context.Context, _ *kvrpcpb.CommitRequest) (*kvrpcpb.CommitResponse, error) {
	s.note("commit", nil)
	return s.answer(ctx)
}

func (*committer) KvBufferBatchGet(
	context.Context, *kvrpcpb.BufferBatchGetRequest,
) (*kvrpcpb.BufferBatchGetResponse, error) {
	return &kvrpcpb.BufferBatchGetResponse{}, nil
}

func (*committer) KvGet(context.Context, *kvrpcpb.GetRequest) (*kvrpcpb.GetResponse, error) {
	return &kvrpcpb.GetResponse{Value: []byte("old")}, nil
}

func (*committer) KvScan(context.Context, *kvrpcpb.ScanRequest) (*kvrpcpb.ScanResponse, error) {
	return &kvrpcpb.ScanResponse{}, nil
}

func (*committer) KvResolveLock(context.Context, *kvrpcpb.ResolveLockRequest) (*kvrpcpb.ResolveLockResponse, error) {
	return &kvrpcpb.ResolveLockResponse{}, nil
}

func (*committer) KvBatchRollback(
	context.Context, *kvrpcpb.BatchRollbackRequest,
) (*kvrpcpb.BatchRollbackResponse, error) {
	return &kvrpcpb.BatchRollbackResponse{}, nil
}

func (*committer) BroadcastTxnStatus(
	context.Context, *kvrpcpb.BroadcastTxnStatusRequest,
) (*kvrpcpb.BroadcastTxnStatusResponse, error) {
	return &kvrpcpb.BroadcastTxnStatusResponse{}, nil
}

func succeeds(context.Context) (*kvrpcpb.CommitResponse, error) {
	return &kvrpcpb.CommitResponse{}, nil
}

func isSilent(ctx context.Context) (*kvrpcpb.CommitResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// Tests change the routes while clients of earlier tests still dial, so the resolver must be there from the start.
func init() { useRoutes([]string{"="}) }

// beginAt begins a transaction of the real client-go, all of whose requests go to this store.
func beginAt(t *testing.T, store tikvpb.TikvServer, flags int) *txn {
	cluster, _ := startCluster(t, false)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	tikvpb.RegisterTikvServer(server, store)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	var routes []string
	for _, each := range cluster.stores {
		routes = append(routes, each.address+"="+listener.Addr().String())
	}
	useRoutes(routes)
	t.Cleanup(func() { useRoutes(nil) })
	began := newTxn(cluster.client)
	cluster.open.Add(1)
	began.turn.Lock()
	began.begin(&request{timeout: 60_000, flags: flags})
	return began
}

// commitOf writes a key and commits, with a deadline in percent of one second.
func commitOf(began *txn, percent int) *reply {
	commitTimes.last = []time.Duration{time.Second}
	answer := &reply{}
	r := &request{op: opCommit, deadlinePercent: percent, writes: []write{{writePut, []byte("z"), []byte("new")}}}
	if err := began.commit(context.Background(), r, answer); err != nil {
		answer.word, answer.message = describe(err, answer.metLock)
	}
	return answer
}

func TestAPipelinedTransactionReadsFlushesAndCommits(t *testing.T) {
	store := &committer{answer: succeeds}
	began, read := beginAt(t, store, flagPipelined), &reply{}
	get := &request{op: opGet, keys: [][]byte{[]byte("a"), []byte("b")}}
	get.writes = []write{{writeInsert, []byte("a"), []byte("own")}}
	if err := began.carryOut(context.Background(), get, read); err != nil || fmt.Sprintf("%s", read.values) != "[own old]" {
		t.Fatal(err, read.values)
	}
	answer := commitOf(began, 0)
	if answer.word != "" || answer.mode != "pipelined" || answer.commitTS == 0 {
		t.Errorf("%+v", answer)
	}
	if got := store.requests(); got != `["flush Insert:a Put:z" "commit"]` {
		t.Error(got)
	}
}

func TestAPipelinedTransactionThatScansKeepsItsWritesAndCommitsInTwoPhases(t *testing.T) {
	store := &committer{answer: succeeds}
	began, read := beginAt(t, store, flagPipelined), &reply{}
	startTS := began.kvTxn.StartTS()
	for _, r := range []*request{
		{op: opLock, keys: [][]byte{[]byte("b")}, writes: []write{{writePut, []byte("a"), []byte("own")}}},
		{op: opScan, start: []byte("a"), end: []byte("y"), limit: 5},
	} {
		if err := began.carryOut(context.Background(), r, read); err != nil {
			t.Fatal(err)
		}
	}
	answer := commitOf(began, 0)
	if fmt.Sprintf("%s%s", read.keys, read.values) != "[a][own]" || answer.mode != "2pc" || answer.startTS != startTS {
		t.Errorf("%s %+v", read.values, answer)
	}
	if got := store.requests(); got != `["prewrite Put:a Lock:b Put:z" "commit"]` {
		t.Error(got)
	}
}

// If the first case fails after an upgrade of client-go, client-go#2062 is mended: update docs/findings.md.
func TestTheReplyHasTheErrorByWhichClientGoDeniesAnAppliedCommit(t *testing.T) {
	for _, each := range []struct {
		name   string
		flags  int
		denies bool
	}{
		{"pipelined", flagPipelined, true},
		{"two phases", 0, false},
	} {
		t.Run(each.name, func(t *testing.T) {
			answer := commitOf(beginAt(t, &committer{answer: isSilent}, each.flags), 200)
			if answer.word != "undetermined" || (answer.said != "") != each.denies || answer.expiredUS != 2_000_000 {
				t.Errorf("%+v", answer)
			}
		})
	}
}

func TestACommitThatEndsBeforeItsRequestIsAPlainFailure(t *testing.T) {
	store := &committer{answer: succeeds}
	began, answer := beginAt(t, store, 0), &reply{}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	err := began.commit(ended, &request{writes: []write{{writePut, []byte("z"), []byte("new")}}}, answer)
	if word, _ := describe(err, nil); word == "undetermined" || answer.said != "" || answer.expiredUS != 0 {
		t.Errorf("%s %+v", word, answer)
	}
}

func TestTheUsualDurationIsTheMedianOfTheLastCommits(t *testing.T) {
	var times durations
	for took := range time.Duration(100) {
		times.add(took)
	}
	times.add(time.Hour)
	if times.usual() != 96 {
		t.Error(times.usual())
	}
}

func TestACommitThatDoesNotReturnIsUndetermined(t *testing.T) {
	sent, released := &strings.Builder{}, make(chan bool)
	defer close(released)
	hangs := func(context.Context, *request, *reply) error { <-released; return nil }
	(&server{replies: &replies{out: sent}}).answer(context.Background(), &request{id: 1, op: opCommit, timeout: 1}, hangs)
	if !strings.Contains(sent.String(), "undetermined") {
		t.Errorf("the reply is %q", sent)
	}
}
