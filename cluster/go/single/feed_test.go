package single

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
)

func rows(all ...*cdcpb.Event_Row) *cdcpb.ChangeDataEvent {
	entries := &cdcpb.Event_Entries_{Entries: &cdcpb.Event_Entries{Entries: all}}
	return &cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{{Event: entries}}}
}

func rollback(logical uint64) *cdcpb.Event_Row {
	return &cdcpb.Event_Row{Type: cdcpb.Event_ROLLBACK, Key: []byte("p/y"), StartTs: firstBase<<18 + logical}
}

func resolved(logical uint64) *cdcpb.ChangeDataEvent {
	return &cdcpb.ChangeDataEvent{ResolvedTs: &cdcpb.ResolvedTs{Ts: firstBase<<18 + logical}}
}

// subscribed returns a lane with the open subscription 1, whose feed has sent a resolved timestamp too early.
func subscribed(t *testing.T) (*fake, *lane) {
	f, l := newFake(t, "")
	l.stall = time.Minute
	do(t, l, "begin", beginning)
	f.batches <- resolved(1)
	f.batches <- rows(&cdcpb.Event_Row{Type: cdcpb.Event_INITIALIZED})
	expectJSON(t, do(t, l, "subscribe", `{"id": 1}`), `{"events": [{"type": "INITIALIZED"}]}`)
	return f, l
}

// arrive queues resolved timestamps that arrive before or after the beginning of the next drain.
func arrive(l *lane, offset time.Duration, logicals ...uint64) {
	for _, logical := range logicals {
		l.feeds["1"].arrivals <- arrival{batch: resolved(logical), at: time.Now().Add(offset)}
	}
}

func TestADrainEndsAtItsMarkerAndKeepsTheRest(t *testing.T) {
	f, l := subscribed(t)
	f.batches <- resolved(2)
	f.batches <- resolved(3)
	f.batches <- rows(&cdcpb.Event_Row{}, rollback(5), rollback(6))
	expectJSON(t, do(t, l, "drain", `{"id": 1, "marker": 5}`),
		`{"events": [{"resolved": 3}, {"type": "ROLLBACK", "key": "y", "start_ts": 5}]}`)
	expectJSON(t, do(t, l, "drain", `{"id": 1, "marker": 6, "close": true}`),
		`{"events": [{"type": "ROLLBACK", "key": "y", "start_ts": 6}]}`)
	expectError(t, try(l, "drain", `{"id": 1, "marker": 7}`), "not open")
}

func TestADrainAwaitsItsTimestampAndTwoFreshMessages(t *testing.T) {
	_, l := subscribed(t)
	arrive(l, -time.Hour, 10, 11)
	arrive(l, time.Hour, 12, 13, 14, 15, 16, 17)
	expectJSON(t, do(t, l, "drain", `{"id": 1, "resolved": 10}`), `{"events": [{"resolved": 13}]}`)
	expectJSON(t, do(t, l, "drain", `{"id": 1, "resolved": 16}`), `{"events": [{"resolved": 16}]}`)
}

func TestAnErrorOrTheEndOfTheStreamEndsEachDrain(t *testing.T) {
	failure := &cdcpb.Event_Error{Error: &cdcpb.Error{EpochNotMatch: &errorpb.EpochNotMatch{}}}
	for kind, batch := range map[string]*cdcpb.ChangeDataEvent{
		"epoch_not_match": {Events: []*cdcpb.Event{{Event: failure}}},
		"disconnected":    nil,
	} {
		f, l := subscribed(t)
		f.batches <- batch
		for _, request := range []string{`{"id": 1, "marker": 5}`, `{"id": 1, "ended": true}`} {
			expectJSON(t, do(t, l, "drain", request), `{"events": [{"error": "`+kind+`"}]}`)
		}
	}
}

func TestAStalledFeedIsReportedAlthoughTheProgramFellBehind(t *testing.T) {
	_, l := subscribed(t)
	l.stall, l.behindAt = time.Millisecond, time.Time{}
	arrive(l, time.Hour, 3, 3)
	expectJSON(t, do(t, l, "drain", `{"id": 1, "resolved": 4}`), `{"stalled": true, "events": [{"resolved": 3}]}`)
	expectJSON(t, do(t, l, "drain", `{"id": 1, "marker": 5}`), `{"stalled": true}`)
}

func TestAFirstScanThatNeverEndsShowsAHang(t *testing.T) {
	for wrong, code := range map[string]int{`{"error": "no answer from TiKV in time"}`: exitShows, `{}`: exitUndecided} {
		_, l := newFake(t, "")
		l.stall = time.Millisecond
		steps := []Step{{Ask: `{"call": "begin"}`}, {`{"call": "subscribe"}`, wrong}}
		expect(t, l.repeat(steps, strings.NewReader(""), io.Discard), code)
	}
}

func TestAnAbandonedScanEndsAllSubscriptionsButTheLast(t *testing.T) {
	f, l := newFake(t, "")
	f.feedRequests = make(chan *cdcpb.ChangeDataRequest, 99)
	f.scan = rows(&cdcpb.Event_Row{Type: cdcpb.Event_INITIALIZED})
	l.stall = time.Minute
	do(t, l, "begin", beginning)
	expectJSON(t, do(t, l, "abandon-scan", `{"id": 1}`), `{}`)
	deregistered := 0
	for len(f.feedRequests) > 0 {
		if (<-f.feedRequests).GetDeregister() != nil {
			deregistered++
		}
	}
	expect(t, deregistered, 2*len(scanDelays)-2) // the very first one only closes its stream
	expect(t, len(l.feeds), 0)
}

func TestAScanThatNeverEndsBesideAnAbandonedOneShowsAHang(t *testing.T) {
	f, l := newFake(t, "")
	f.feedRequests = make(chan *cdcpb.ChangeDataRequest, 99)
	l.stall = time.Millisecond
	do(t, l, "begin", beginning)
	expect(t, try(l, "abandon-scan", `{"id": 1}`), errUnanswered)
}
