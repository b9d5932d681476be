package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/util/codec"
	"github.com/tikv/pd/client/clients/router"
	"github.com/tikv/pd/client/opt"
	"github.com/tinylib/msgp/msgp"
	"google.golang.org/grpc"
)

const keyspacePrefix = "x\x00\x00\x07"

// fakeFeed is a PD, and the change feed of its first store, which sends the same batches to each subscriber.
type fakeFeed struct {
	*fakePD
	cdcpb.UnimplementedChangeDataServer
	keyspace  keyspacepb.KeyspaceMeta
	regionEnd []byte
	leader    int // the position of its store; -1: unknown
	batches   []*cdcpb.ChangeDataEvent
	asked     chan *cdcpb.ChangeDataRequest
	ended     chan bool
	listening *grpc.Server
}

func (f *fakeFeed) LoadKeyspace(context.Context, string) (*keyspacepb.KeyspaceMeta, error) {
	return &f.keyspace, nil
}

func (f *fakeFeed) GetRegion(ctx context.Context, key []byte, _ ...opt.GetRegionOption) (*router.Region, error) {
	region, err := f.fakePD.GetRegion(ctx, key)
	region.Meta.EndKey, region.Leader = f.regionEnd, nil
	if f.leader >= 0 {
		region.Leader = region.Meta.Peers[f.leader]
	}
	return region, err
}

func (f *fakeFeed) EventFeed(stream cdcpb.ChangeData_EventFeedServer) error {
	asked, err := stream.Recv()
	f.asked <- asked
	for _, batch := range f.batches {
		for _, event := range batch.Events {
			event.RequestId += asked.GetRequestId()
		}
		stream.Send(batch)
	}
	stream.Recv()
	f.ended <- true
	return err
}

func startFakeFeed(t *testing.T, inKeyspace bool, batches ...*cdcpb.ChangeDataEvent) *fakeFeed {
	cluster, placement := startCluster(t, false)
	f := &fakeFeed{fakePD: placement, batches: batches, listening: grpc.NewServer()}
	f.keyspace = keyspacepb.KeyspaceMeta{Id: 7, Config: map[string]string{}}
	f.asked, f.ended = make(chan *cdcpb.ChangeDataRequest, 9), make(chan bool, 9)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	wantEqual(t, err, nil)
	cdcpb.RegisterChangeDataServer(f.listening, f)
	go f.listening.Serve(listener)
	t.Cleanup(f.listening.Stop)
	cluster.stores[0].address = listener.Addr().String()
	var connection *tikv.KVStore
	if inKeyspace {
		connection, err = tikv.NewTestKeyspaceTiKVStore(tikv.NewRPCClient(), f, nil, nil, 0, f.keyspace)
	} else {
		connection, err = tikv.NewTestTiKVStore(tikv.NewRPCClient(), f, nil, nil, 0)
	}
	wantEqual(t, err, nil)
	t.Cleanup(func() { connection.Close() })
	cluster.kv = &txnkv.Client{KVStore: connection}
	return f
}

func wantEqual[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %.500s, want %.500s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (f *fakeFeed) subscribe(t *testing.T) (sub *subscription, answer reply, err error) {
	sub = &subscription{client: f.cluster.client, ctx: t.Context(), queue: make(chan []byte, feedQueueLength)}
	err = sub.open(t.Context(), &request{ts: 5, start: []byte("a"), end: []byte("z")}, &answer)
	return sub, answer, err
}

// wantMessages receives until it has as many messages as expected, and compares them.
func wantMessages(t *testing.T, sub *subscription, want ...feedMessage) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var answer reply
	for len(answer.records) < len(want) {
		wantEqual(t, sub.receive(ctx, nil, &answer), nil)
	}
	wantEqual(t, answer.records, mapped(want, feedMessage.encode))
}

func rowBatch(rows ...*cdcpb.Event_Row) *cdcpb.ChangeDataEvent {
	entries := &cdcpb.Event_Entries_{Entries: &cdcpb.Event_Entries{Entries: rows}}
	return &cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{{RegionId: 10, Event: entries}}}
}

func errorBatch(err cdcpb.Error) *cdcpb.ChangeDataEvent {
	return &cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{{RegionId: 10, Event: &cdcpb.Event_Error{Error: &err}}}}
}

func resolvedBatch(ts uint64, regions ...uint64) *cdcpb.ChangeDataEvent {
	return &cdcpb.ChangeDataEvent{ResolvedTs: &cdcpb.ResolvedTs{Ts: ts, Regions: regions}}
}

func TestTheFeedGetsEncodedBoundsAndGivesPlainKeys(t *testing.T) {
	for _, prefix := range []string{"", keyspacePrefix} {
		key, long, none := []byte(prefix+"k"), bytes.Repeat([]byte("v"), 7<<20), []byte{}
		f := startFakeFeed(t, prefix != "", rowBatch(
			&cdcpb.Event_Row{Type: cdcpb.Event_PREWRITE, Key: key, StartTs: 6, Value: long, OldValue: []byte("old")},
			&cdcpb.Event_Row{},
			&cdcpb.Event_Row{Type: cdcpb.Event_COMMITTED, Key: key, CommitTs: 8, OpType: cdcpb.Event_Row_DELETE},
			&cdcpb.Event_Row{Type: cdcpb.Event_INITIALIZED},
		))
		f.regionEnd = codec.EncodeBytes(nil, []byte(prefix+"m"))
		sub, answer, err := f.subscribe(t)
		wantEqual(t, err, nil)
		wantEqual(t, string(answer.end), "m")
		wantMessages(t, sub, feedMessage{rows: []any{
			[]any{"prewrite", []byte("k"), 6, 0, false, long, []byte("old")},
			[]any{"committed", []byte("k"), 0, 8, true, none, none},
			[]any{"initialized", none, 0, 0, false, none, none},
		}})
		asked := <-f.asked
		wantEqual(t, asked.StartKey, codec.EncodeBytes(nil, []byte(prefix+"a")))
		wantEqual(t, asked.EndKey, f.regionEnd)
		wantEqual(t, asked.ExtraOp, kvrpcpb.ExtraOp_ReadOldValue)
		wantEqual(t, []uint64{asked.Header.ClusterId, asked.RegionId, asked.CheckpointTs}, []uint64{1, 10, 5})
	}
}

func TestTheFeedEncodesAbsentBytesAndRowsAsEmptyOnes(t *testing.T) {
	for want, message := range map[string]feedMessage{
		`[[],7,""]`:   {resolvedTS: 7},
		`[[""],0,""]`: {rows: []any{[]byte(nil)}},
	} {
		var text bytes.Buffer
		msgp.UnmarshalAsJSON(&text, message.encode())
		wantEqual(t, text.String(), want)
	}
}

func TestTheFeedIgnoresOtherRegionsAndRequests(t *testing.T) {
	region, request, resolved := errorBatch(cdcpb.Error{}), errorBatch(cdcpb.Error{}), resolvedBatch(6, 10)
	region.Events[0].RegionId, request.Events[0].RequestId, resolved.ResolvedTs.RequestId = 11, 1, 1
	blank := rowBatch(&cdcpb.Event_Row{})
	f := startFakeFeed(t, false, region, request, resolved, blank, resolvedBatch(7, 11), resolvedBatch(8, 11, 10))
	sub, _, _ := f.subscribe(t)
	wantMessages(t, sub, feedMessage{resolvedTS: 8})
}

func TestAFullQueueOfTheFeedLosesNothing(t *testing.T) {
	f := startFakeFeed(t, false)
	var want []feedMessage
	for ts := uint64(10 * feedQueueLength); ts > 0; ts-- {
		f.batches, want = append(f.batches, resolvedBatch(ts, 10)), append(want, feedMessage{resolvedTS: ts})
	}
	sub, _, _ := f.subscribe(t)
	for len(sub.queue) < feedQueueLength {
		time.Sleep(time.Millisecond)
	}
	wantMessages(t, sub, want...)
	f.listening.Stop()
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
		f := startFakeFeed(t, true, resolvedBatch(7, 10), batch, resolvedBatch(8, 10))
		sub, _, _ := f.subscribe(t)
		<-f.ended
		wantMessages(t, sub, feedMessage{resolvedTS: 7}, feedMessage{failure: name})
	}
}

func TestTheFeedLooksUpTheRegionEachTime(t *testing.T) {
	f := startFakeFeed(t, false)
	f.regionEnd = codec.EncodeBytes(nil, []byte("m"))
	f.subscribe(t)
	f.leader = -1
	if _, _, err := f.subscribe(t); err == nil {
		t.Fatal("it subscribed without a leader")
	}
	f.leader, f.regionEnd = 1, nil
	sub, answer, _ := f.subscribe(t)
	wantEqual(t, []string{string(answer.end), answer.address}, []string{"z", f.cluster.stores[1].address})
	wantMessages(t, sub, feedMessage{failure: "unsupported"}) // this store lacks the service
}

func TestTheFeedTakesDetours(t *testing.T) {
	defer useRoutes(nil)
	f := startFakeFeed(t, false, resolvedBatch(7, 10))
	f.leader = 1
	useRoutes([]string{f.cluster.stores[1].address + "=" + f.cluster.stores[0].address})
	sub, _, _ := f.subscribe(t)
	wantMessages(t, sub, feedMessage{resolvedTS: 7})
}

func TestClosingEndsTheFeedAtTheStore(t *testing.T) {
	for _, op := range []string{opUnsubscribe, opClose} {
		f := startFakeFeed(t, false)
		for range 2 * feedQueueLength {
			f.batches = append(f.batches, resolvedBatch(7, 10))
		}
		c := f.cluster.client
		c.subscriptions = map[uint64]*subscription{}
		c.open.Add(1) // leaves the connection to the cleanup of the test
		s := &server{replies: &replies{out: io.Discard}, clients: map[uint64]*client{0: c}}
		s.start(&request{op: opSubscribe, subscription: 1, timeout: 20000, start: []byte("a"), end: []byte("z")})
		<-f.asked
		s.start(&request{op: op, subscription: 1})
		select {
		case <-f.ended:
		case <-time.After(20 * time.Second):
			t.Fatalf("the stream is open after the operation %s", op)
		}
	}
}
