package relay

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"quorumquake.invalid/client-go/forward"
	"quorumquake.invalid/client-go/tikvtest"
)

// recordingStage returns a stage, and a function that ends its record and compares it.
func recordingStage(t *testing.T) (*stage, func(want ...string)) {
	s, path := newStage(t), filepath.Join(t.TempDir(), "record")
	s.recorder.Start(path)
	return s, func(want ...string) {
		t.Helper()
		s.recorder.End(time.Minute)
		var got []string
		for _, block := range tikvtest.ReadRecord(path) {
			if block.Loss != "" {
				got = append(got, block.Loss)
			}
			for _, line := range block.Lines() {
				fate := []string{"passed", "lost", "held", "released"}[int(line[2].(float64))]
				got = append(got, fmt.Sprintf("%s %v %v %v", fate, line[1], line[3], line[4]))
			}
		}
		equal(t, got, want)
	}
}

func TestTheRecordHasEachFateInTheOrderOfSending(t *testing.T) {
	s, expectRecord := recordingStage(t)
	equal(t, s.call(raftMethod, heartbeat(3, 1)), nil)
	s.rules.add(&rule{ID: 1, Action: "lose", Links: everyLink, Region: 5, Percent: 100})
	s.rules.add(&rule{ID: 2, Action: "hold", Links: everyLink, Region: 6, Percent: 100})
	equal(t, s.call(batchMethod, append(batch(heartbeat(4, 1), heartbeat(5, 1), heartbeat(6, 1)), 0xff)), nil)
	s.rules.remove(2)
	expectRecord("passed heartbeat kv1>kv2 3", "passed heartbeat kv1>kv2 4", "lost heartbeat kv1>kv2 5",
		"held heartbeat kv1>kv2 6", "unreadable", "released heartbeat kv1>kv2 6")
}

func TestAMessageForAnUnreachableStoreIsRecordedAsLost(t *testing.T) {
	s, expectRecord := recordingStage(t)
	s.refused.Store(1 << 30)
	s.call(raftMethod, heartbeat(4, 1))
	s.rules.add(&rule{ID: 1, Action: "hold", Links: everyLink, Region: 6, Percent: 100})
	s.call(batchMethod, batch(heartbeat(5, 1), heartbeat(6, 1)))
	expectRecord("lost heartbeat kv1>kv2 4", "lost heartbeat kv1>kv2 5", "held heartbeat kv1>kv2 6")
}

func TestASnapshotIsRecordedAndArrivesBeforeItsEnd(t *testing.T) {
	s, expectRecord := recordingStage(t)
	snapshot := &raft_serverpb.RaftMessage{RegionId: 5, Message: &eraftpb.Message{MsgType: eraftpb.MessageType_MsgSnapshot}}
	head := must((&raft_serverpb.SnapshotChunk{Message: snapshot}).Marshal())
	out := must(s.sender.NewStream(context.Background(), forward.AnyStream(), snapshotMethod))
	equal(t, out.SendMsg(head), nil)
	s.expect(t, head)
	expectRecord("passed snapshot kv1>kv2 5")
}

func TestALateCheckLeaderIsRecordedWithItsAnswer(t *testing.T) {
	s, expectRecord := recordingStage(t)
	s.rules.add(&rule{ID: 1, Action: "delay", Links: everyLink, Messages: []string{checkLeader}, Percent: 100})
	check := must((&kvrpcpb.CheckLeaderRequest{Regions: []*kvrpcpb.LeaderInfo{{RegionId: 4}}}).Marshal())
	equal(t, s.call(checkLeaderMethod, check), nil)
	expectRecord("held check-leader kv1>kv2 4", "released check-leader kv1>kv2 4", "passed check-leader-response kv2>kv1 4")
}
