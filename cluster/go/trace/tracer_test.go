package trace

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/packed"
)

// stalledTracer returns a tracer whose pages are never saved.
func stalledTracer(t testing.TB) *Tracer {
	buffer := &Buffer{path: filepath.Join(t.TempDir(), "trace")}
	if err := buffer.open(); err != nil {
		t.Fatal(err)
	}
	return NewTracer(buffer, false)
}

// traceCall records a request with its answer. Without `from`, it is one in the background.
func traceCall(trace *Tracer, from *Sender, command tikvrpc.CmdType, body, answer any) {
	req := tikvrpc.NewRequest(command, body)
	traced := trace.Attempt(context.WithValue(context.Background(), senderKey{}, from), req)
	traced.Finish(traced.Start("store", req), &tikvrpc.Response{Resp: answer}, nil)
}

// expectTraced compares some fields of all entries in the current page.
func expectTraced(t *testing.T, trace *Tracer, expected string, names ...string) {
	t.Helper()
	var rows [][]any
	for _, each := range trace.buffer.current.entries {
		if fields, _, err := msgp.ReadMapStrIntfBytes(each.data, nil); err == nil {
			answer, _ := fields["answer"].(map[string]any)
			delete(answer, "time")
			var row []any
			for _, name := range names {
				row = append(row, fields[name])
			}
			rows = append(rows, row)
		}
	}
	if got := fmt.Sprint(rows); got != expected {
		t.Errorf("the trace has %s instead of %s", got, expected)
	}
}

var metLockOf5 = &kvrpcpb.GetResponse{Error: &kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{LockVersion: 5}}}

func TestRequestsInTheBackgroundKeepTheirSender(t *testing.T) {
	trace := stalledTracer(t)
	trace.Begin(&Sender{Began: 1, StartTS: 5})
	traceCall(trace, &Sender{Began: 2, StartTS: 9}, tikvrpc.CmdGet, &kvrpcpb.GetRequest{Version: 9}, metLockOf5)
	traceCall(trace, nil, tikvrpc.CmdResolveLock, &kvrpcpb.ResolveLockRequest{StartVersion: 5}, nil)
	traceCall(trace, nil, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{StartVersion: 5}, nil)
	traceCall(trace, nil, tikvrpc.CmdPessimisticRollback, &kvrpcpb.PessimisticRollbackRequest{StartVersion: 5}, nil)
	expectTraced(t, trace, "[[2 9 <nil>] [2 9 5] [1 5 <nil>] [1 5 <nil>]]", "began", "start_ts", "owner_ts")
}

func TestAResolutionOfSeveralTransactionsNamesEach(t *testing.T) {
	trace, owners := stalledTracer(t), []*kvrpcpb.TxnInfo{{Txn: 3, Status: 4}, {Txn: 5}}
	traceCall(trace, nil, tikvrpc.CmdResolveLock, &kvrpcpb.ResolveLockRequest{TxnInfos: owners}, nil)
	expectTraced(t, trace, "[[3 4] [5 <nil>]]", "owner_ts", "commit_ts")
}

func TestATappedRequestIsInTheFileBeforeItsAnswerAndWithoutItsKeyspace(t *testing.T) {
	trace := stalledTracer(t)
	trace.isTapped = true
	body := &kvrpcpb.CommitRequest{StartVersion: 5, Keys: [][]byte{[]byte("x123qq/a")}}
	req := tikvrpc.NewRequest(tikvrpc.CmdCommit, body, kvrpcpb.Context{ApiVersion: kvrpcpb.APIVersion_V2})
	trace.Attempt(context.Background(), req).Start("store", req)
	if stored, _ := os.ReadFile(trace.buffer.file.Name()); !bytes.Contains(stored, msgp.AppendBytes(nil, []byte("qq/a"))) {
		t.Error("the file lacks the key")
	}
}

func TestErrorsAreTracedWithoutTheirKeys(t *testing.T) {
	trace, secret := stalledTracer(t), []byte("secret")
	changed := &errorpb.EpochNotMatch{CurrentRegions: []*metapb.Region{{StartKey: secret}}}
	for _, answer := range []*kvrpcpb.ScanResponse{
		{RegionError: &errorpb.Error{Message: "secret", EpochNotMatch: changed}},
		{RegionError: &errorpb.Error{Message: "bad key A7365"}},
		{Error: &kvrpcpb.KeyError{Abort: "Error(Txn(Error(Mvcc(Error(Committed { key: [115] })))))"}},
	} {
		traceCall(trace, nil, tikvrpc.CmdScan, &kvrpcpb.ScanRequest{StartKey: secret}, answer)
	}
	expectTraced(t, trace, "[[<nil> map[error:EpochNotMatch]] [<nil> map[detail:bad key error:RegionError]] "+
		"[<nil> map[detail:Committed error:Abort]]]", "start", "answer")
}

func TestTheSuccessAfterManyRetriesIsTraced(t *testing.T) {
	trace, from := stalledTracer(t), &Sender{}
	from.kept.Store(fullyTraced)
	for _, answer := range []any{metLockOf5, metLockOf5, &kvrpcpb.GetResponse{Value: []byte("v")}} {
		traceCall(trace, from, tikvrpc.CmdGet, &kvrpcpb.GetRequest{}, answer)
	}
	expectTraced(t, trace, "[[2 map[found:1]]]", "dropped_before", "answer")
}

func TestNoRequestWaitsForTheDiskOrExceedsTheSizeOfTheTrace(t *testing.T) {
	trace := stalledTracer(t)
	b := trace.buffer
	for range 20_000 {
		traceCall(trace, nil, tikvrpc.CmdGet, &kvrpcpb.GetRequest{}, nil)
	}
	if os.WriteFile(b.path, nil, 0o600) != nil || os.Truncate(b.path, packed.FileBytes) != nil {
		t.Fatal("cannot make a full trace")
	}
	close(b.full)
	b.savePages()
	for _, reason := range []int{droppedForDisk, droppedForSize} {
		if binary.LittleEndian.Uint64(b.counters[reason*counterBytes:]) == 0 {
			t.Errorf("no request was dropped for the reason %d", reason)
		}
	}
}

func TestAFaultOfTheMappedMemoryBecomesANote(t *testing.T) {
	trace := stalledTracer(t)
	_ = trace.buffer.file.Truncate(0)
	traceCall(trace, nil, tikvrpc.CmdGet, &kvrpcpb.GetRequest{}, nil)
	if stored, _ := os.ReadFile(trace.buffer.path); bytes.Count(stored, []byte("could not record")) != 1 {
		t.Errorf("the trace has %q", stored)
	}
}

// BenchmarkTrace measures the CPU time for the requests of a transaction of benchmarks/bench_trace.py, up to the file.
func BenchmarkTrace(b *testing.B) {
	cpuNS := func() int64 {
		var used syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used)
		return used.Utime.Nano() + used.Stime.Nano()
	}
	trace := stalledTracer(b)
	go trace.buffer.savePages()
	before := cpuNS()
	for ts := uint64(1) << 58; b.Loop(); ts += 1 << 18 {
		from := &Sender{Began: MonotonicNS(), StartTS: ts}
		trace.Begin(from)
		keys := [][]byte{fmt.Appendf(nil, "qq/bench/%040x", ts%97), fmt.Appendf(nil, "qq/bench/%040x", ts%89)}
		prewrite := &kvrpcpb.PrewriteRequest{PrimaryLock: keys[0], StartVersion: ts}
		for _, key := range keys {
			traceCall(trace, from, tikvrpc.CmdGet, &kvrpcpb.GetRequest{Key: key, Version: ts}, &kvrpcpb.GetResponse{})
			prewrite.Mutations = append(prewrite.Mutations, &kvrpcpb.Mutation{Key: key})
		}
		commit := &kvrpcpb.CommitRequest{Keys: keys, StartVersion: ts, CommitVersion: ts + 1}
		traceCall(trace, from, tikvrpc.CmdPrewrite, prewrite, &kvrpcpb.PrewriteResponse{})
		traceCall(trace, from, tikvrpc.CmdCommit, commit, &kvrpcpb.CommitResponse{})
		for len(trace.buffer.free) == 0 { // a dropped request would cost less
			runtime.Gosched()
		}
	}
	b.ReportMetric(float64(cpuNS()-before)/float64(b.N), "cpu-ns/op")
}
