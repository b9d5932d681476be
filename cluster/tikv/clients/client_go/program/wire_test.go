package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	pb "github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"quorumquake.invalid/client-go/relay"
)

const (
	otherTS = 1_000 << 18 // of a transaction that began 9 s before ownTS
	ownTS   = 10_000 << 18
)

// dialogue plays a library and its servers on the two sides of a wire. Its keys are single letters; a is the primary.
type dialogue struct {
	*wire
	since moment
	next  relay.Message // the store's answer; nil: none comes
	sent  [][]byte
}

func newDialogue() *dialogue {
	d := &dialogue{wire: newWire()}
	d.since = d.report(question{ask: "open", linger: time.Minute})["mark"].(moment)
	d.grant(ownTS)
	return d
}

func (d *dialogue) call(_ context.Context, body relay.Message) (relay.Message, bool, error) {
	d.sent = append(d.sent, marshaled(body))
	if d.next == nil {
		return nil, true, io.ErrUnexpectedEOF
	}
	return d.next, true, nil
}

func (d *dialogue) say(request, answer relay.Message) (relay.Message, error) {
	d.next = answer
	return d.pass(context.Background(), "store", request, d.call)
}

func (d *dialogue) grant(ts int64) {
	d.book.hearPD(&pdCall{}, &pdpb.TsoResponse{Count: 1, Timestamp: &pdpb.Timestamp{Logical: ts}})
}

func (d *dialogue) report(q question) wireFields {
	q.since = d.since
	report, _ := d.answer(q, nil)
	return report.fields
}

func (d *dialogue) end(outcome string) wireFields {
	return d.report(question{ask: "transaction", ts: ownTS, outcome: outcome})
}

func letters(keys string) [][]byte {
	return mapped([]byte(keys), func(letter byte) []byte { return []byte{letter} })
}

func putsOf(keys string) []*pb.Mutation {
	return mapped(letters(keys), func(key []byte) *pb.Mutation { return &pb.Mutation{Key: key, Value: key} })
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

func (d *dialogue) checkStatus(answer relay.Message) {
	check := &pb.CheckTxnStatusRequest{PrimaryKey: []byte("a"), LockTs: otherTS, CallerStartTs: ownTS, CurrentTs: ownTS}
	d.say(check, answer)
}

func expectText(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); text != want {
		t.Errorf("got %s, want %s", text, want)
	}
}

func TestTheWireSealsOnlyWhatCannotHaveCommitted(t *testing.T) {
	expectText(t, newDialogue().end("failed")["may_commit"], "true") // it has seen nothing

	d := newDialogue()
	d.say(asyncPrewrite("ab", "b"), nil)
	expectText(t, d.end("failed")["may_commit"], "true")

	d = newDialogue()
	d.say(asyncPrewrite("a", "b"), nil)
	d.say(asyncPrewrite("b", ""), &pb.PrewriteResponse{RegionError: &errorpb.Error{NotLeader: &errorpb.NotLeader{}}})
	expectText(t, d.end("failed")["may_commit"], "false")
	d.say(asyncPrewrite("b", ""), nil)
	d.say(commitAt("a", ownTS+1), nil)
	expectText(t, len(d.sent), "2")
}

func TestTheWireEnforcesTheBoundButLetsLocksBeRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDialogue()
		d.end("failed")
		d.say(plainPrewrite("a"), nil)
		time.Sleep(time.Minute)
		_, err := d.say(plainPrewrite("a"), nil)
		d.say(&pb.PessimisticRollbackRequest{StartVersion: ownTS}, nil)
		expectText(t, []any{errors.Is(err, errEnded), len(d.sent)}, "[true 2]")
	})
}

func TestRelayedCommitsAreOnlyDelayedLostOrLateAndAlwaysCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults.disturb(t.Context(), &request{seed: 1}, &reply{})
		defer faults.disturb(t.Context(), &request{}, &reply{})
		kinds := map[string]bool{}
		for range 300 {
			d := newDialogue()
			prewrite := asyncPrewrite("a", "")
			prewrite.LockTtl = 3000
			go d.say(prewrite, &pb.PrewriteResponse{MinCommitTs: ownTS + 1})
			synctest.Wait()
			report, _ := d.answer(question{ask: "transaction", ts: ownTS, outcome: "failed"}, nil)
			for _, each := range report.faults {
				kinds[each.fault] = true
			}
			time.Sleep(2 * longestLateness)
			synctest.Wait()
			expectText(t, []any{report.fields["may_commit"], len(d.sent)}, "[true 1]")
		}
		expectText(t, kinds, "map[delayed:true late:true lost:true]")
	})
}

func TestTheWireReportsReadsWithoutLocksAndPrefixes(t *testing.T) {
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
	expectText(t, fmt.Sprintf("%s", report["reads"]), "[[b 1] [c <nil>]]")
	expectText(t, fmt.Sprintf("%s", report["scans"]), "[map[end:d pairs:[[b 1]] start:b] map[end: pairs:[] start:d\x00]]")
}

func TestTheWireCountsTheAttemptsOfARawWrite(t *testing.T) {
	d := newDialogue()
	put := &pb.RawPutRequest{Key: []byte("a"), Value: []byte("1")}
	d.say(put, nil)
	d.say(put, &pb.RawPutResponse{RegionError: &errorpb.Error{NotLeader: &errorpb.NotLeader{}}})
	d.say(put, &pb.RawPutResponse{})
	d.say(&pb.RawPutRequest{Key: []byte("a"), Value: []byte("2")}, nil)
	report := d.report(question{ask: "raw", isWrite: true, keys: letters("ab"), values: letters("11")})
	expectText(t, report["attempts"], "[2 0]")
}

func TestAnExpiredLockCountsOnlyIfAllWasAnswered(t *testing.T) {
	notFound := &pb.CheckTxnStatusResponse{Error: &pb.KeyError{TxnNotFound: &pb.TxnNotFound{}}}
	async := &pb.LockInfo{UseAsyncCommit: true}
	for name, c := range map[string]struct {
		lifetimeMS uint64
		status     relay.Message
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
		}
	}
}

func TestTheWireForgetsAndThenProvesNothing(t *testing.T) {
	d := newDialogue()
	d.book.records.size = 2
	d.say(asyncPrewrite("a", ""), nil)
	for i := range uint64(6) {
		d.say(&pb.GetRequest{Version: ownTS + 1 + i}, &pb.GetResponse{Value: make([]byte, keptBytes/4)})
	}
	expectText(t, []int{len(d.book.records.young) + len(d.book.records.old), len(d.book.listed)}, "[3 3]")
	d.say(commitAt("a", ownTS+1), nil)
	report := d.end("failed")
	expectText(t, []any{report["may_commit"], report["complete"], report["breaches"]}, "[true false <nil>]")
}
