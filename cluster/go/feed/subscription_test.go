package feed

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/util/codec"
	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

const keyspacePrefix = "x\x00\x00\x07"

func subscribe(t *testing.T, f *tikvtest.Feed) (sub *Subscription, answer protocol.Reply, err error) {
	sub = NewSubscription(func() (*txnkv.Client, error) { return f.Cluster.KV, nil })
	t.Cleanup(sub.Close)
	err = sub.Open(t.Context(), &protocol.Request{TS: 5, Start: []byte("a"), End: []byte("z")}, &answer)
	return sub, answer, err
}

// wantMessages receives until it has as many messages as expected, and compares them.
func wantMessages(t *testing.T, sub *Subscription, want ...feedMessage) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var answer protocol.Reply
	for len(answer.Records) < len(want) {
		tikvtest.WantEqual(t, sub.Receive(ctx, nil, &answer), nil)
	}
	tikvtest.WantEqual(t, answer.Records, tikvtest.Mapped(want, feedMessage.encode))
}

func rowBatch(rows ...*cdcpb.Event_Row) *cdcpb.ChangeDataEvent {
	entries := &cdcpb.Event_Entries_{Entries: &cdcpb.Event_Entries{Entries: rows}}
	return &cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{{RegionId: 10, Event: entries}}}
}

func errorBatch(err cdcpb.Error) *cdcpb.ChangeDataEvent {
	return &cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{{RegionId: 10, Event: &cdcpb.Event_Error{Error: &err}}}}
}

func TestTheFeedGetsEncodedBoundsAndGivesPlainKeys(t *testing.T) {
	for _, prefix := range []string{"", keyspacePrefix} {
		key, long, none := []byte(prefix+"k"), bytes.Repeat([]byte("v"), 7<<20), []byte{}
		f := tikvtest.StartFeed(t, prefix != "", rowBatch(
			&cdcpb.Event_Row{Type: cdcpb.Event_PREWRITE, Key: key, StartTs: 6, Value: long, OldValue: []byte("old")},
			&cdcpb.Event_Row{},
			&cdcpb.Event_Row{Type: cdcpb.Event_COMMITTED, Key: key, CommitTs: 8, OpType: cdcpb.Event_Row_DELETE},
			&cdcpb.Event_Row{Type: cdcpb.Event_INITIALIZED},
		))
		f.RegionEnd = codec.EncodeBytes(nil, []byte(prefix+"m"))
		sub, answer, err := subscribe(t, f)
		tikvtest.WantEqual(t, err, nil)
		tikvtest.WantEqual(t, string(answer.End), "m")
		wantMessages(t, sub, feedMessage{rows: []any{
			[]any{"prewrite", []byte("k"), 6, 0, false, long, []byte("old")},
			[]any{"committed", []byte("k"), 0, 8, true, none, none},
			[]any{"initialized", none, 0, 0, false, none, none},
		}})
		asked := <-f.Asked
		tikvtest.WantEqual(t, asked.StartKey, codec.EncodeBytes(nil, []byte(prefix+"a")))
		tikvtest.WantEqual(t, asked.EndKey, f.RegionEnd)
		tikvtest.WantEqual(t, asked.ExtraOp, kvrpcpb.ExtraOp_ReadOldValue)
		tikvtest.WantEqual(t, []uint64{asked.Header.ClusterId, asked.RegionId, asked.CheckpointTs}, []uint64{1, 10, 5})
	}
}

func TestTheFeedEncodesAbsentBytesAndRowsAsEmptyOnes(t *testing.T) {
	for want, message := range map[string]feedMessage{
		`[[],7,""]`:   {resolvedTS: 7},
		`[[""],0,""]`: {rows: []any{[]byte(nil)}},
	} {
		var text bytes.Buffer
		msgp.UnmarshalAsJSON(&text, message.encode())
		tikvtest.WantEqual(t, text.String(), want)
	}
}

func TestTheFeedIgnoresOtherRegionsAndRequests(t *testing.T) {
	region, request, resolved := errorBatch(cdcpb.Error{}), errorBatch(cdcpb.Error{}), tikvtest.ResolvedBatch(6, 10)
	region.Events[0].RegionId, request.Events[0].RequestId, resolved.ResolvedTs.RequestId = 11, 1, 1
	blank := rowBatch(&cdcpb.Event_Row{})
	f := tikvtest.StartFeed(t, false, region, request, resolved, blank,
		tikvtest.ResolvedBatch(7, 11), tikvtest.ResolvedBatch(8, 11, 10))
	sub, _, _ := subscribe(t, f)
	wantMessages(t, sub, feedMessage{resolvedTS: 8})
}

func TestAFullQueueOfTheFeedLosesNothing(t *testing.T) {
	f := tikvtest.StartFeed(t, false)
	var want []feedMessage
	for ts := uint64(10 * FeedQueueLength); ts > 0; ts-- {
		f.Batches, want = append(f.Batches, tikvtest.ResolvedBatch(ts, 10)), append(want, feedMessage{resolvedTS: ts})
	}
	sub, _, _ := subscribe(t, f)
	for len(sub.queue) < FeedQueueLength {
		time.Sleep(time.Millisecond)
	}
	wantMessages(t, sub, want...)
	f.Listening.Stop()
	wantMessages(t, sub, feedMessage{failure: "connection"})
}

func TestAnErrorIsTheLastMessageOfTheFeed(t *testing.T) {
	for batch, name := range map[*cdcpb.ChangeDataEvent]string{
		errorBatch(cdcpb.Error{NotLeader: &errorpb.NotLeader{}}):               "not-leader",
		errorBatch(cdcpb.Error{Compatibility: &cdcpb.Compatibility{}}):         "unsupported",
		errorBatch(cdcpb.Error{ClusterIdMismatch: &cdcpb.ClusterIDMismatch{}}): "unsupported",
		errorBatch(cdcpb.Error{}):                                              "unknown-error",
		rowBatch(&cdcpb.Event_Row{Type: 99}):                                   "unknown-row",
		rowBatch(&cdcpb.Event_Row{Type: cdcpb.Event_COMMIT, Key: []byte("k")}): "wrong-keyspace",
	} {
		f := tikvtest.StartFeed(t, true, tikvtest.ResolvedBatch(7, 10), batch, tikvtest.ResolvedBatch(8, 10))
		sub, _, _ := subscribe(t, f)
		<-f.Ended
		wantMessages(t, sub, feedMessage{resolvedTS: 7}, feedMessage{failure: name})
	}
}

func TestTheFeedLooksUpTheRegionEachTime(t *testing.T) {
	f := tikvtest.StartFeed(t, false)
	f.RegionEnd = codec.EncodeBytes(nil, []byte("m"))
	subscribe(t, f)
	f.Leader = -1
	if _, _, err := subscribe(t, f); err == nil {
		t.Fatal("it subscribed without a leader")
	}
	f.Leader, f.RegionEnd = 1, nil
	sub, answer, _ := subscribe(t, f)
	tikvtest.WantEqual(t, []string{string(answer.End), answer.Address}, []string{"z", f.Cluster.Stores[1].Address})
	wantMessages(t, sub, feedMessage{failure: "unsupported"}) // this store lacks the service
}

// The resolver must be there before any test dials.
var routes = access.UseRoutes(nil)

func TestTheFeedTakesDetours(t *testing.T) {
	defer routes.Replace(nil)
	f := tikvtest.StartFeed(t, false, tikvtest.ResolvedBatch(7, 10))
	f.Leader = 1
	routes.Replace([]string{f.Cluster.Stores[1].Address + "=" + f.Cluster.Stores[0].Address})
	sub, _, _ := subscribe(t, f)
	wantMessages(t, sub, feedMessage{resolvedTS: 7})
}
