package audit

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	pb "github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/tikvtest"
)

const (
	otherTS = 1_000 << 18 // of a transaction that began 9 s before ownTS
	ownTS   = 10_000 << 18
)

// dialogue plays a library and its servers on the two sides of a tap. Its keys are single letters; a is the primary.
type dialogue struct {
	book  *Ledger
	since moment
	sent  [][]byte
}

func newDialogue() *dialogue {
	d := &dialogue{book: NewLedger()}
	d.since = d.report(Question{Ask: "open", Linger: time.Minute})["mark"].(moment)
	d.grant(ownTS)
	return d
}

// say sends a request as the tap does. If the answer is nil, none comes. It reports whether the request left.
func (d *dialogue) say(body, answer rpc.Message) bool {
	req := RequestOf(body)
	e := d.book.Arrive("store", req)
	if e == nil {
		return false
	}
	sent := d.book.Depart(e, req)
	if sent != nil {
		d.sent = append(d.sent, tikvtest.Surely(sent.Marshal()))
	}
	if sent == nil || answer == nil {
		d.book.Deliver(e, req, nil, io.ErrUnexpectedEOF)
		return sent != nil
	}
	resp := &tikvrpc.Response{Resp: answer}
	d.book.Hear(e, req, resp)
	d.book.Deliver(e, req, resp, nil)
	return true
}

func (d *dialogue) grant(ts int64) {
	d.book.HearPD(&PDCall{}, &pdpb.TsoResponse{Count: 1, Timestamp: &pdpb.Timestamp{Logical: ts}})
}

func (d *dialogue) report(q Question) Fields {
	q.since = d.since
	report, _ := d.book.Answer(q)
	return report.Fields
}

func (d *dialogue) end(outcome string) Fields {
	return d.report(Question{Ask: "transaction", TS: ownTS, Outcome: outcome})
}

func letters(keys string) [][]byte {
	return tikvtest.Mapped([]byte(keys), func(letter byte) []byte { return []byte{letter} })
}

func putsOf(keys string) []*pb.Mutation {
	return tikvtest.Mapped(letters(keys), func(key []byte) *pb.Mutation { return &pb.Mutation{Key: key, Value: key} })
}

func plainPrewrite(keys string) *pb.PrewriteRequest {
	return &pb.PrewriteRequest{StartVersion: ownTS, PrimaryLock: []byte("a"), Mutations: putsOf(keys)}
}

func asyncPrewrite(keys, secondaries string) *pb.PrewriteRequest {
	r := plainPrewrite(keys)
	r.UseAsyncCommit, r.Secondaries = true, letters(secondaries)
	return r
}

func commitAt(keys string, ts uint64) *pb.CommitRequest {
	return &pb.CommitRequest{StartVersion: ownTS, Keys: letters(keys), CommitVersion: ts}
}

func lockOn(key string, lifetimeMS uint64) *pb.KeyError {
	return &pb.KeyError{Locked: &pb.LockInfo{
		Key: []byte(key), PrimaryLock: []byte("a"), LockVersion: otherTS, LockTtl: lifetimeMS,
	}}
}

func (d *dialogue) checkStatus(answer rpc.Message) {
	check := &pb.CheckTxnStatusRequest{PrimaryKey: []byte("a"), LockTs: otherTS, CallerStartTs: ownTS, CurrentTs: ownTS}
	d.say(check, answer)
}

func TestTheTapSealsOnlyWhatCannotHaveCommitted(t *testing.T) {
	tikvtest.ExpectText(t, newDialogue().end("failed")["may_commit"], "true") // it has seen nothing

	d := newDialogue()
	d.say(asyncPrewrite("ab", "b"), nil)
	tikvtest.ExpectText(t, d.end("failed")["may_commit"], "true")

	d = newDialogue()
	d.say(asyncPrewrite("a", "b"), nil)
	d.say(asyncPrewrite("b", ""), &pb.PrewriteResponse{RegionError: &errorpb.Error{NotLeader: &errorpb.NotLeader{}}})
	tikvtest.ExpectText(t, d.end("failed")["may_commit"], "false")
	d.say(asyncPrewrite("b", ""), nil)
	d.say(commitAt("a", ownTS+1), nil)
	tikvtest.ExpectText(t, len(d.sent), "2")
}

func TestTheTapEnforcesTheBoundButLetsLocksBeRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDialogue()
		d.end("failed")
		d.say(plainPrewrite("a"), nil)
		time.Sleep(time.Minute)
		isSent := d.say(plainPrewrite("a"), nil)
		d.say(&pb.PessimisticRollbackRequest{StartVersion: ownTS}, nil)
		tikvtest.ExpectText(t, []any{isSent, len(d.sent)}, "[false 2]")
	})
}

func TestTheTapReportsReadsWithoutLocksAndPrefixes(t *testing.T) {
	d := newDialogue()
	v2 := &pb.Context{ApiVersion: pb.APIVersion_V2}
	pairs := []*pb.KvPair{{Error: lockOn("x001d", 1)}, {Key: []byte("x001b"), Value: []byte("1")}}
	keys := [][]byte{[]byte("x001b"), []byte("x001c"), []byte("x001d")}
	d.say(&pb.BatchGetRequest{Context: v2, Version: ownTS, Keys: keys}, &pb.BatchGetResponse{Pairs: pairs})
	scan := &pb.ScanRequest{Context: v2, Version: ownTS, StartKey: []byte("x002"), EndKey: []byte("x001"), Limit: 2}
	scan.Reverse = true
	d.say(scan, &pb.ScanResponse{Pairs: pairs})
	d.say(scan, &pb.ScanResponse{Error: &pb.KeyError{Abort: "no"}})
	report := d.end("rolled-back")
	tikvtest.ExpectText(t, fmt.Sprintf("%s", report["reads"]), "[[b 1] [c <nil>]]")
	scans := fmt.Sprintf("%s", report["scans"])
	tikvtest.ExpectText(t, scans, "[map[end:d pairs:[[b 1]] start:b] map[end: pairs:[] start:d\x00]]")
}

func TestTheTapCountsTheAttemptsOfARawWrite(t *testing.T) {
	d := newDialogue()
	put := &pb.RawPutRequest{Key: []byte("a"), Value: []byte("1")}
	d.say(put, nil)
	d.say(put, &pb.RawPutResponse{RegionError: &errorpb.Error{NotLeader: &errorpb.NotLeader{}}})
	d.say(put, &pb.RawPutResponse{})
	d.say(&pb.RawPutRequest{Key: []byte("a"), Value: []byte("2")}, nil)
	report := d.report(Question{Ask: "raw", isWrite: true, keys: letters("ab"), values: letters("11")})
	tikvtest.ExpectText(t, report["attempts"], "[2 0]")
}

func TestAnExpiredLockCountsOnlyIfAllWasAnswered(t *testing.T) {
	notFound := &pb.CheckTxnStatusResponse{Error: &pb.KeyError{TxnNotFound: &pb.TxnNotFound{}}}
	async := &pb.LockInfo{UseAsyncCommit: true}
	for name, c := range map[string]struct {
		lifetimeMS uint64
		status     rpc.Message
		counts     bool
	}{
		"no primary":   {3000, notFound, true},
		"async commit": {3000, &pb.CheckTxnStatusResponse{LockTtl: 3000, LockInfo: async}, true},
		"alive":        {20_000, notFound, false},
		"prolonged":    {3000, &pb.CheckTxnStatusResponse{LockTtl: 20_000, LockInfo: async}, false},
		"no answer":    {3000, nil, false},
		"kept by TiKV": {3000, &pb.CheckTxnStatusResponse{LockTtl: 3000}, false},
	} {
		d := newDialogue()
		d.say(&pb.GetRequest{Version: ownTS, Key: []byte("b")}, &pb.GetResponse{Error: lockOn("b", c.lifetimeMS)})
		d.checkStatus(c.status)
		if lock := d.end("failed")["expired_lock"]; (lock != nil) != c.counts {
			t.Errorf("%s: %v", name, lock)
		} else if lock != nil {
			expectExample(t, "expired-lock", lock.(Fields)["facts"])
		}
	}
}

func TestTheTapForgetsAndThenProvesNothing(t *testing.T) {
	d := newDialogue()
	d.book.records.Size = 2
	d.say(asyncPrewrite("a", ""), nil)
	for i := range uint64(6) {
		d.say(&pb.GetRequest{Version: ownTS + 1 + i}, &pb.GetResponse{Value: make([]byte, keptBytes/4)})
	}
	tikvtest.ExpectText(t, []int{d.book.records.Len(), len(d.book.listed)}, "[3 3]")
	d.say(commitAt("a", ownTS+1), nil)
	report := d.end("failed")
	tikvtest.ExpectText(t, []any{report["may_commit"], report["complete"], report["breaches"]}, "[true false <nil>]")
}
