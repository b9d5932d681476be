package relay

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"quorumquake.invalid/client-go/forward"
)

var everyLink = [][2]string{{"*", "*"}}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// raft returns a Raft message that begins with a field of a future TiKV. Encoding it again would lose or move that.
func raft(region uint64, m eraftpb.Message) []byte {
	future := protowire.AppendVarint(protowire.AppendTag(nil, 999, protowire.VarintType), 7)
	return append(future, must((&raft_serverpb.RaftMessage{RegionId: region, Message: &m}).Marshal())...)
}

func heartbeat(region, term uint64) []byte {
	return raft(region, eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, Term: term})
}

func carrying(change raft_cmdpb.AdminCmdType) eraftpb.Message {
	data := must((&raft_cmdpb.RaftCmdRequest{AdminRequest: &raft_cmdpb.AdminRequest{CmdType: change}}).Marshal())
	return eraftpb.Message{MsgType: eraftpb.MessageType_MsgAppend, Entries: []*eraftpb.Entry{{}, {Data: data}}}
}

func batch(messages ...[]byte) (frame []byte) {
	for _, each := range messages {
		frame = protowire.AppendBytes(protowire.AppendTag(frame, 1, protowire.BytesType), each)
	}
	return frame
}

// A stage is a relay between the sender kv1 and the receiver kv2, on the loopback device.
type stage struct {
	*relay
	proxy   string
	sender  *grpc.ClientConn
	arrived chan []byte
	refused atomic.Int32 // so many further attempts to connect to kv2 fail
}

func newStage(t *testing.T) *stage {
	listen := func() net.Listener { return must(net.Listen("tcp", "127.0.0.1:0")) }
	s := &stage{arrived: make(chan []byte, 100)}
	receiver := listen()
	server := forward.NewServer(func(_ any, in grpc.ServerStream) error {
		for frame := []byte{}; in.RecvMsg(&frame) == nil; {
			s.arrived <- frame
		}
		return in.SendMsg([]byte{})
	})
	go server.Serve(receiver)
	t.Cleanup(server.Stop)
	s.relay = newRelay(func(context.Context, link) (net.Conn, error) {
		if s.refused.Add(-1) >= 0 {
			return nil, net.ErrClosed
		}
		return net.Dial("tcp", receiver.Addr().String())
	})
	proxy := listen()
	s.proxy = proxy.Addr().String()
	s.addStore("kv1", "kv1:1", proxy)
	s.addStore("kv2", "kv2:1", listen())
	s.sender = newRoute(link{to: "kv2"}, func(context.Context, link) (net.Conn, error) {
		conn, _ := s.connect("kv2:1")
		return conn, nil
	}).conn
	t.Cleanup(func() { s.sender.Close() })
	return s
}

func (s *stage) connect(target string) (net.Conn, int) {
	conn := must(net.Dial("tcp", s.proxy))
	fmt.Fprintf(conn, "CONNECT %s HTTP/1.0\r\n\r\n", target)
	var answer []byte
	for !bytes.HasSuffix(answer, []byte("\r\n\r\n")) { // gRPC's first frame follows at once
		answer = append(answer, 0)
		must(io.ReadFull(conn, answer[len(answer)-1:]))
	}
	return conn, must(http.ReadResponse(bufio.NewReader(bytes.NewReader(answer)), nil)).StatusCode
}

func (s *stage) call(method string, frames ...[]byte) error {
	out := must(s.sender.NewStream(context.Background(), forward.AnyStream(), method))
	for _, each := range frames {
		out.SendMsg(each)
	}
	out.CloseSend()
	return out.RecvMsg(new([]byte))
}

func (s *stage) expect(t *testing.T, frames ...[]byte) {
	t.Helper()
	for _, each := range frames {
		select {
		case got := <-s.arrived:
			equal(t, got, each)
		case <-time.After(time.Minute):
			t.Fatal("a frame did not arrive")
		}
	}
	equal(t, len(s.arrived), 0)
}

func TestOneRegionIsLostAndTheRestArrivesUnaltered(t *testing.T) {
	s := newStage(t)
	s.rules.add(&rule{ID: 1, Action: "lose", Links: [][2]string{{"kv1", "kv2"}}, Region: 5, Percent: 100})
	nonsense := []byte{0xff}
	equal(t, s.call(batchMethod, batch(heartbeat(4, 1), heartbeat(5, 1), nonsense), nonsense), nil)
	equal(t, s.call(raftMethod, heartbeat(5, 2), heartbeat(6, 2)), nil)
	equal(t, s.call("/deadlock.Deadlock/Detect", heartbeat(5, 3)), nil)
	equal(t, s.rules.remove(1).Lost, map[string]int{"heartbeat": 2})
	s.expect(t, batch(heartbeat(4, 1), nonsense), nonsense, heartbeat(6, 2), heartbeat(5, 3))
}

func TestAStreamStaysOpenUntilItsReceiverIsBack(t *testing.T) {
	s := newStage(t)
	s.refused.Store(2)
	out := must(s.sender.NewStream(context.Background(), forward.AnyStream(), raftMethod))
	for len(s.arrived) == 0 {
		equal(t, out.SendMsg(heartbeat(5, 1)), nil)
		time.Sleep(50 * time.Millisecond)
	}
}

func TestHeldMessagesOutliveTheirSenderInOrder(t *testing.T) {
	s := newStage(t)
	s.rules.add(&rule{ID: 1, Action: "hold", Links: everyLink, Region: 5, Percent: 100})
	equal(t, s.call(batchMethod, batch(heartbeat(5, 1), heartbeat(6, 1), heartbeat(5, 2))), nil)
	s.sender.Close()
	s.expect(t, batch(heartbeat(6, 1)))
	s.rules.remove(1)
	s.expect(t, batch(heartbeat(5, 1)), batch(heartbeat(5, 2)))
}

func TestASuspendedRuleDeliversOldMessagesAfterNewOnes(t *testing.T) {
	s := newStage(t)
	s.rules.add(&rule{ID: 1, Action: "hold", Links: everyLink, Percent: 100})
	equal(t, s.call(raftMethod, heartbeat(5, 1)), nil)
	s.rules.suspend(1)
	equal(t, s.call(raftMethod, heartbeat(5, 2)), nil)
	s.expect(t, heartbeat(5, 2))
	s.rules.remove(1)
	s.expect(t, heartbeat(5, 1))
}

func TestARuleFollowsOnlyTheSplitsOfItsFamily(t *testing.T) {
	split := func(region, born uint64) []byte {
		splits := &raft_cmdpb.BatchSplitRequest{Requests: []*raft_cmdpb.SplitRequest{{NewRegionId: born}}}
		data := must((&raft_cmdpb.RaftCmdRequest{AdminRequest: &raft_cmdpb.AdminRequest{Splits: splits}}).Marshal())
		entries := []*eraftpb.Entry{{Data: data}}
		return raft(region, eraftpb.Message{MsgType: eraftpb.MessageType_MsgAppend, Entries: entries})
	}
	s := newStage(t)
	s.rules.add(&rule{ID: 1, Action: "lose", Links: everyLink, Family: []uint64{5}, Percent: 100})
	equal(t, s.call(raftMethod, split(5, 7), split(6, 8), split(7, 9), heartbeat(9, 1), heartbeat(8, 1)), nil)
	s.expect(t, split(6, 8), heartbeat(8, 1))
}

func TestDelayedMessagesArriveWhileTheRuleLasts(t *testing.T) {
	s := newStage(t)
	s.rules.add(&rule{ID: 1, Action: "delay", DelayMs: 200, Links: everyLink, Percent: 100})
	began := time.Now()
	equal(t, s.call(raftMethod, heartbeat(5, 1), heartbeat(5, 2)), nil)
	s.expect(t, heartbeat(5, 1), heartbeat(5, 2))
	equal(t, time.Since(began) >= 200*time.Millisecond, true)
}

func TestWholeCallsAreLostOrOutliveTheirSender(t *testing.T) {
	head := must((&raft_serverpb.SnapshotChunk{Message: &raft_serverpb.RaftMessage{RegionId: 5}}).Marshal())
	check := must((&kvrpcpb.CheckLeaderRequest{Regions: []*kvrpcpb.LeaderInfo{{RegionId: 4}, {RegionId: 5}}}).Marshal())
	for method, frames := range map[string][][]byte{snapshotMethod: {head, []byte("data")}, checkLeaderMethod: {check}} {
		s := newStage(t)
		names := []string{"snapshot", checkLeader}
		s.rules.add(&rule{ID: 1, Action: "lose", Links: everyLink, Region: 5, Messages: names, Percent: 100})
		equal(t, status.Code(s.call(method, frames...)), codes.Unavailable)
		s.rules.remove(1)
		s.rules.add(&rule{ID: 2, Action: "hold", Links: everyLink, Region: 5, Messages: names, Percent: 100})
		go s.call(method, frames...)
		for len(s.rules.look(2).Held) == 0 {
			time.Sleep(time.Millisecond)
		}
		s.sender.Close()
		s.expect(t)
		s.rules.remove(2)
		s.expect(t, frames...)
	}
}

func TestOnlyStoresCanBeCalled(t *testing.T) {
	_, code := newStage(t).connect("kv2:22")
	equal(t, code, http.StatusForbidden)
}

func fateOf(r *rules, from, to string, data []byte) fate {
	m, _ := readRaft(data)
	m.link = link{from, to}
	return r.decide(m, func() {})
}

func TestATriggerHoldsItsRegionOnTheChosenLinks(t *testing.T) {
	members := []*eraftpb.Entry{{EntryType: eraftpb.EntryType_EntryConfChangeV2}}
	for name, trigger := range map[string]eraftpb.Message{
		"prepare-merge":  carrying(raft_cmdpb.AdminCmdType_PrepareMerge),
		"commit-merge":   carrying(raft_cmdpb.AdminCmdType_CommitMerge),
		"split":          carrying(raft_cmdpb.AdminCmdType_BatchSplit),
		"change-members": {MsgType: eraftpb.MessageType_MsgAppend, Entries: members},
		"vote":           {MsgType: eraftpb.MessageType_MsgRequestVote},
		"read-index":     {MsgType: eraftpb.MessageType_MsgReadIndex},
	} {
		var r rules
		r.add(&rule{ID: 1, Action: "hold", After: name, Links: [][2]string{{"*", "receiver"}}, Percent: 100})
		equal(t, fateOf(&r, "kv1", "kv2", raft(5, carrying(raft_cmdpb.AdminCmdType_CompactLog))), passed)
		equal(t, fateOf(&r, "kv1", "kv2", raft(5, trigger)), held)
		equal(t, fateOf(&r, "kv1", "kv3", raft(5, trigger)), passed)
		equal(t, fateOf(&r, "kv3", "kv2", heartbeat(5, 1)), held)
		equal(t, fateOf(&r, "kv1", "kv2", heartbeat(6, 1)), passed)
		equal(t, r.look(1).Trigger, &sighting{5, "kv1", "kv2"})
	}
}

func TestTheMessagesOfATransferAreLateOnlyIfTheRuleNamesThem(t *testing.T) {
	for name, m := range map[string]eraftpb.Message{
		timeoutNow:   {MsgType: eraftpb.MessageType_MsgTimeoutNow},
		transferVote: {MsgType: eraftpb.MessageType_MsgRequestVote, Context: []byte("CampaignTransfer")},
	} {
		for want, named := range map[fate][]string{lost: nil, passed: {"vote"}, held: {name}} {
			for _, action := range []string{"hold", "delay"} {
				var r rules
				r.add(&rule{Action: action, Links: everyLink, Messages: named, Percent: 100})
				equal(t, fateOf(&r, "kv1", "kv2", raft(5, m)), want)
			}
		}
	}
}

func TestARuleForAllMessagesSparesCheckLeaderAndHasALimit(t *testing.T) {
	var r rules
	r.add(&rule{Action: "hold", Links: everyLink, Percent: 100})
	equal(t, r.decide(message{names: []string{checkLeader}}, nil), passed)
	large := message{names: []string{"snapshot"}, size: mostHeld}
	equal(t, r.decide(large, nil), held)
	equal(t, r.decide(large, nil), lost)
}
