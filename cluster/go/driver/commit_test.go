package driver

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

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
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
var detours = access.UseRoutes(nil)

// clientOf returns a client with the connection of a cluster, and a switchboard of its own.
func clientOf(cluster *tikvtest.Cluster) *client {
	return &client{shared: &shared{Faults: faults.NewSwitchboard()}, kv: cluster.KV}
}

// beginAt begins a transaction of the real client-go, all of whose requests go to this store.
func beginAt(t *testing.T, store tikvpb.TikvServer, flags int) *txn {
	cluster, _ := tikvtest.StartCluster(t, false)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	tikvpb.RegisterTikvServer(server, store)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	var routes []string
	for _, each := range cluster.Stores {
		routes = append(routes, each.Address+"="+listener.Addr().String())
	}
	detours.Replace(routes)
	t.Cleanup(func() { detours.Replace(nil) })
	began := newTxn(clientOf(cluster))
	began.client.open.Add(1)
	began.begin(&protocol.Request{Timeout: 60_000, Flags: flags}, began.latest)
	return began
}

func put(key, value string) []protocol.Write {
	return []protocol.Write{{Kind: protocol.WritePut, Key: []byte(key), Value: []byte(value)}}
}

// commitOf writes a key and commits, with a deadline in percent of one second.
func commitOf(began *txn, percent int) *protocol.Reply {
	began.client.commitTimes.last = []time.Duration{time.Second}
	answer := &protocol.Reply{}
	r := &protocol.Request{Op: protocol.OpCommit, DeadlinePercent: percent, Writes: put("z", "new")}
	if err := began.commit(context.Background(), r, answer); err != nil {
		answer.Word, answer.Message = protocol.Describe(err, answer.MetLock)
	}
	return answer
}

func TestAPipelinedTransactionReadsFlushesAndCommits(t *testing.T) {
	store := &committer{answer: succeeds}
	began, read := beginAt(t, store, protocol.FlagPipelined), &protocol.Reply{}
	get := &protocol.Request{Op: protocol.OpGet, Keys: [][]byte{[]byte("a"), []byte("b")}}
	get.Writes = []protocol.Write{{Kind: protocol.WriteInsert, Key: []byte("a"), Value: []byte("own")}}
	err := began.carryOut(context.Background(), get, read)
	if err != nil || fmt.Sprintf("%s", read.Values) != "[own old]" {
		t.Fatal(err, read.Values)
	}
	answer := commitOf(began, 0)
	if answer.Word != "" || answer.Mode != "pipelined" || answer.CommitTS == 0 {
		t.Errorf("%+v", answer)
	}
	if got := store.requests(); got != `["flush Insert:a Put:z" "commit"]` {
		t.Error(got)
	}
}

func TestAPipelinedTransactionThatScansKeepsItsWritesAndCommitsInTwoPhases(t *testing.T) {
	store := &committer{answer: succeeds}
	began, read := beginAt(t, store, protocol.FlagPipelined), &protocol.Reply{}
	startTS := began.KVTxn.StartTS()
	for _, r := range []*protocol.Request{
		{Op: protocol.OpLock, Keys: [][]byte{[]byte("b")}, Writes: put("a", "own")},
		{Op: protocol.OpScan, Start: []byte("a"), End: []byte("y"), Limit: 5},
	} {
		if err := began.carryOut(context.Background(), r, read); err != nil {
			t.Fatal(err)
		}
	}
	answer := commitOf(began, 0)
	if fmt.Sprintf("%s%s", read.Keys, read.Values) != "[a][own]" || answer.Mode != "2pc" || answer.StartTS != startTS {
		t.Errorf("%s %+v", read.Values, answer)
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
		{"pipelined", protocol.FlagPipelined, true},
		{"two phases", 0, false},
	} {
		t.Run(each.name, func(t *testing.T) {
			answer := commitOf(beginAt(t, &committer{answer: isSilent}, each.flags), 200)
			if answer.Word != "undetermined" || (answer.Said != "") != each.denies || answer.ExpiredUS != 2_000_000 {
				t.Errorf("%+v", answer)
			}
		})
	}
}

func TestACommitThatEndsBeforeItsRequestIsAPlainFailure(t *testing.T) {
	store := &committer{answer: succeeds}
	began, answer := beginAt(t, store, 0), &protocol.Reply{}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	err := began.commit(ended, &protocol.Request{Writes: put("z", "new")}, answer)
	if word, _ := protocol.Describe(err, nil); word == "undetermined" || answer.Said != "" || answer.ExpiredUS != 0 {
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
	hangs := func(context.Context, *protocol.Request, *protocol.Reply) error { <-released; return nil }
	newServer(sent, Parts{}).answer(t.Context(), &protocol.Request{ID: 1, Op: protocol.OpCommit, Timeout: 1}, hangs)
	if !strings.Contains(sent.String(), "undetermined") {
		t.Errorf("the reply is %q", sent)
	}
}
