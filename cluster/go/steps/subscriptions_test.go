package steps

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
)

func TestOnlyAnInitializedStreamReachesTheLastRead(t *testing.T) {
	r := &run{Interpreter: &Interpreter{}, outcomes: make([]Outcome, 1)}
	s := &subscription{run: r, scanned: func() {}, streams: []FeedStream{{Region: 7}}}
	reaches := func(resolved uint64, rows ...*cdcpb.Event_Row) bool {
		entries := &cdcpb.Event_Entries_{Entries: &cdcpb.Event_Entries{Entries: rows}}
		at := &cdcpb.ResolvedTs{Regions: []uint64{7}, Ts: resolved}
		_ = s.record(&cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{{Event: entries}}, ResolvedTs: at}, []byte("a"))
		return s.publish(20)
	}
	own := &cdcpb.Event_Row{Type: cdcpb.Event_COMMITTED, Key: []byte("a"), Value: []byte(padded(3))}
	other := &cdcpb.Event_Row{Type: cdcpb.Event_COMMITTED, Key: []byte("b")}
	if reaches(30, other, own) || reaches(19, &cdcpb.Event_Row{Type: cdcpb.Event_INITIALIZED}) || !reaches(20) {
		t.Error(r.outcomes)
	}
	if first := r.outcomes[0].Streams[0].Events[0]; first != (FeedEvent{Kind: "committed", Value: "3"}) {
		t.Error(first)
	}
}
