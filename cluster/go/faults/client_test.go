package faults

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/steps"
	"quorumquake.invalid/client-go/tikvtest"
)

func TestBriefLocksAreLegal(t *testing.T) {
	start, limit := oracle.ComposeTS(5000, 0), oracle.ComposeTS(7000, 0)
	for want, prewrite := range map[uint64]*kvrpcpb.PrewriteRequest{
		1:    {StartVersion: start, LockTtl: 3000, MaxCommitTs: limit},
		2001: {StartVersion: start, LockTtl: 3000, MaxCommitTs: limit, ForUpdateTs: start},
	} {
		if steps.ShortenLocks(tikvrpc.NewRequest(tikvrpc.CmdPrewrite, prewrite), 1); prewrite.LockTtl != want {
			t.Errorf("the lifetime is %d ms, not %d", prewrite.LockTtl, want)
		}
	}
}

func send(client *Client, store string, region uint64, kind tikvrpc.CmdType, body any) {
	req := tikvrpc.NewRequest(kind, body, kvrpcpb.Context{RegionId: region, Peer: &metapb.Peer{}})
	_, _ = client.SendRequest(context.Background(), store, req, time.Second)
}

func TestReadsStayWithAFormerLeaderUntilItRefuses(t *testing.T) {
	board := NewSwitchboard()
	board.Start(&tikvtest.Script{0, 0, 0})
	board.turn(false)
	spy := &tikvtest.RecordingClient{}
	client := NewClient(spy, board, nil)
	send(client, "old", 77, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
	send(client, "new", 77, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
	for range 3 {
		send(client, "new", 77, tikvrpc.CmdGet, &kvrpcpb.GetRequest{})
		spy.Refusing = []string{"old"}
	}
	if got := fmt.Sprint(spy.Stores[2:]); got != "[old old new new]" {
		t.Errorf("the reads went to %s", got)
	}
}

func TestAFormerLeaderThatWasSilentGetsReadsWhenItWakes(t *testing.T) {
	board := NewSwitchboard()
	board.Start(&tikvtest.Script{0, 0, 0})
	board.turn(false)
	spy := &tikvtest.RecordingClient{}
	client := NewClient(spy, board, nil)
	send(client, "old", 77, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
	send(client, "new", 77, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
	spy.Silent = []string{"old"}
	for range 2 {
		send(client, "new", 77, tikvrpc.CmdGet, &kvrpcpb.GetRequest{})
		spy.Silent = nil
	}
	if got := fmt.Sprint(spy.Stores[2:]); got != "[old new old]" {
		t.Errorf("the reads went to %s", got)
	}
}

func TestOnlyTheNamedRequestsAreHeld(t *testing.T) {
	board := NewSwitchboard()
	board.Start(&tikvtest.Script{})
	setHeld := func(held ...string) uint64 {
		answer := &protocol.Reply{}
		_ = board.SetHeld(context.Background(), &protocol.Request{Held: held}, answer)
		return answer.Count
	}
	spy, rule := &tikvtest.RecordingClient{}, "commit in 78"
	client := NewClient(spy, board, nil)
	setHeld(rule)
	send(client, "other kind", 78, tikvrpc.CmdPrewrite, &kvrpcpb.PrewriteRequest{})
	send(client, "other region", 79, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
	sent := make(chan bool)
	go func() {
		send(client, "held", 78, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{})
		close(sent)
	}()
	for setHeld(rule) == 0 {
		select {
		case <-sent:
			t.Fatal("the commit was not held")
		case <-time.After(time.Millisecond):
		}
	}
	setHeld()
	<-sent
	if got := fmt.Sprint(spy.Stores); got != "[other kind other region held]" {
		t.Errorf("the requests went to %s", got)
	}
}
