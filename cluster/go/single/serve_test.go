package single

import (
	"bufio"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

const (
	beginning = `{"prefix": "p/"}`
	firstBase = uint64(fakeNowMS + 1_000_000)
	readA     = `{"key": "a", "version": 1001}`
)

var notLeader = &errorpb.Error{Message: "region 7", NotLeader: &errorpb.NotLeader{RegionId: 7}}

func TestEachLineGetsAnAnswerOrAReason(t *testing.T) {
	f, _ := newFake(t, "")
	var out strings.Builder
	in := `{"call": "KvGet"}` + "\n" + `{"call": "set", "request": {}, "at": "a"}` + "\n"
	expect(t, Serve(strings.NewReader(in), &out, []string{f.address}, ""), nil)
	expect(t, out.String(), `["","KvGet needs a program that has begun"]`+"\n"+`["",{}]`+"\n")
}

func TestALaneThatWaitsHoldsNoOtherOneUp(t *testing.T) {
	f, _ := newFake(t, "")
	in, asks := io.Pipe()
	answers, out := io.Pipe()
	defer asks.Close()
	go Serve(in, out, []string{f.address}, "")
	lines := bufio.NewScanner(answers)
	next := func() string { lines.Scan(); return lines.Text() }
	io.WriteString(asks, `{"lane": "1", "call": "begin", "request": {"prefix": "p/", "extra_lead_ms": 997000}}`)
	expect(t, next(), `["1",{"base_ms":1800001000000}]`)
	io.WriteString(asks, `{"lane": "1", "call": "KvPessimisticLock", "request": {"wait_timeout": 1}}`)
	io.WriteString(asks, `{"lane": "2", "call": "KvGet"}`)
	expect(t, next(), `["2","KvGet needs a program that has begun"]`)
	close(f.release)
	expect(t, next(), `["1",{"not_founds":[true]}]`)
}

func TestAStretchBeginsAheadOfPDAndRaisesMaxTS(t *testing.T) {
	f, l := newFake(t, "")
	f.refuse(notLeader, notLeader)
	expect(t, do(t, l, "begin", beginning)["base_ms"], firstBase)
	expect(t, f.lastRead().Version, firstBase<<18)
	expect(t, do(t, l, "begin", `{"prefix": "q/", "floor_ms": 1800001000777, "fresh": true}`)["base_ms"], firstBase+777)
	expect(t, f.start, encoded([]byte("q/")))
}

func TestTheNextStretchBeginsAfterAllLocksHaveExpired(t *testing.T) {
	f, l := newFake(t, "")
	do(t, l, "begin", beginning)
	expectError(t, try(l, "resume", `{}`), "pause")
	expectError(t, try(l, "split", `{"key": "b"}`), "pause")
	do(t, l, "pause", `{"clock": 2500}`)
	expect(t, do(t, l, "resume", `{}`)["base_ms"], firstBase+212)
	expectJSON(t, do(t, l, "KvGet", `{"key": "a", "version": 12001}`), `{"value": "v", "commit_ts": 12001}`)
	expect(t, f.lastRead().Version, (firstBase+212)<<18+1)
}

func TestAProgramThatFallsBehindEndsAndRaisesTheLead(t *testing.T) {
	_, l := newFake(t, "")
	do(t, l, "begin", beginning)
	l.lead, l.behindAt = 3*time.Second, time.Time{}
	expectError(t, try(l, "KvGet", readA), "fell behind")
	expect(t, l.lead, 4*time.Second)
}

func TestAKeyspaceChangesKeysAndContext(t *testing.T) {
	f, l := newFake(t, "some")
	do(t, l, "begin", beginning)
	do(t, l, "KvGet", `{"key": "a", "context": {"txn_source": 4}}`)
	read := f.lastRead()
	expect(t, string(read.Key), "x\x00\x01\x02p/a")
	c := read.Context
	expect(t, []any{c.RegionId, c.TxnSource, c.KeyspaceId}, []any{uint64(7), uint64(4), uint32(0x102)})
	expect(t, []any{c.ApiVersion, c.RequestOrigin}, []any{kvrpcpb.APIVersion_V2, kvrpcpb.RequestOrigin_RequestOriginTiDB})
}

func TestOnlyAHarmlessRefusalIsRepeated(t *testing.T) {
	f, l := newFake(t, "")
	do(t, l, "begin", beginning)
	f.refuse(&errorpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{}}, &errorpb.Error{FlashbackInProgress: &errorpb.FlashbackInProgress{}})
	expect(t, do(t, l, "KvGet", readA)["value"], "v")
	f.refuse(notLeader)
	expect(t, try(l, "KvGet", readA).Error(), "the region has an error: not_leader")
	expect(t, len(l.regions), 0)
	expectError(t, try(l, "KvFlush", `{}`), "Unimplemented")
	expectError(t, try(l, "KvGuess", `{}`), "KvGuess")
}

func TestALockRequestWaitsInTheBackground(t *testing.T) {
	f, l := newFake(t, "")
	do(t, l, "begin", beginning)
	expectJSON(t, do(t, l, "queue", `{"start_version": 5, "wait_timeout": 1000}`), `{"waiting": true}`)
	expectJSON(t, do(t, l, "queue", `{"start_version": 6, "wait_timeout": -1}`), `{"not_founds": [true]}`)
	close(f.release)
	expectJSON(t, do(t, l, "wake", `{"start_version": 5}`), `{"not_founds": [true]}`)
	expectError(t, try(l, "wake", `{"start_version": 5}`), "waiting")
}

func TestTheExitCodeOfAFindingSaysWhetherItShows(t *testing.T) {
	const read = `{"call": "KvGet", "request": {"key": "a"}}`
	same, other := Step{read, `{"value": "v"}`}, Step{read, `{"value": "w"}`}
	pause, restart := Step{Ask: `{"call": "pause"}`}, Step{Ask: `{"call": "restart"}`}
	for _, each := range []struct {
		steps []Step
		typed string
		code  int
	}{
		{[]Step{same}, "", exitShows},
		{[]Step{same, other}, "", exitGone},
		{[]Step{{Ask: read}}, "", exitGone},
		{[]Step{same, {Ask: `{"call": "KvFlush"}`}}, "", exitUndecided},
		{[]Step{same, pause, restart}, "\n", exitShows},
		{[]Step{same, pause, restart}, "", exitUndecided},
	} {
		_, l := newFake(t, "")
		steps := append([]Step{{Ask: `{"call": "begin"}`}}, each.steps...)
		expect(t, l.repeat(steps, strings.NewReader(each.typed), io.Discard), each.code)
	}
}

func TestAFindingIgnoresOnlyWhatVariesBetweenRuns(t *testing.T) {
	isSame := func(a, b string) bool { return reflect.DeepEqual(meaningOf(a), meaningOf(b)) }
	expect(t, isSame(`{"errors": [{"abort": "x"}]}`, `{"errors": [{"abort": "y"}]}`), true)
	expect(t, isSame(`{"errors": [{"abort": "x"}]}`, `{"errors": [{"retryable": "x"}]}`), false)
	const a1, a2, b = `{"key": "a", "start_ts": 1}`, `{"key": "a", "start_ts": 2}`, `{"key": "b"}`
	feed := func(rows ...string) string { return `{"events": [` + strings.Join(rows, ",") + `]}` }
	expect(t, isSame(feed(a1, b, a2), feed(b, a1, a2)), true)
	expect(t, isSame(feed(a1, a2), feed(a2, a1)), false)
	expect(t, isSame(`{"events": [{"resolved": 0}]}`, `{}`), true)
	expect(t, isSame(`{"events": [{"error": "congested"}]}`, `{"events": [{"error": "not_leader"}]}`), false)
}
