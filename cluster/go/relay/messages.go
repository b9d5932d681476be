package relay

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"quorumquake.invalid/client-go/transcript"
)

// A link is one direction between two stores, by their names.
type link struct{ from, to string }

// A message is what the rules know of one Raft message, snapshot or CheckLeader request.
type message struct {
	link
	regions []uint64 // only CheckLeader has several
	names   []string // its type, then the changes of the region that its entries carry; see cluster/api/raft.py
	born    []uint64 // the regions that its splits create
	size    int
	record  func(fate) // receives the decision of the rules before it takes effect; may be nil
}

const (
	checkLeader  = "check-leader"
	timeoutNow   = "timeout-now"
	transferVote = "transfer-vote"
)

var changeNames = map[raft_cmdpb.AdminCmdType]string{
	raft_cmdpb.AdminCmdType_Split:         "split",
	raft_cmdpb.AdminCmdType_BatchSplit:    "split",
	raft_cmdpb.AdminCmdType_PrepareMerge:  "prepare-merge",
	raft_cmdpb.AdminCmdType_CommitMerge:   "commit-merge",
	raft_cmdpb.AdminCmdType_RollbackMerge: "rollback-merge",
}

// The readers return false for bytes that they do not understand. No rule applies to such a message.

func readRaft(data []byte) (message, bool) {
	var raft raft_serverpb.RaftMessage
	if raft.Unmarshal(data) != nil {
		return message{}, false
	}
	names, born := contentOf(raft.Message)
	return message{regions: []uint64{raft.RegionId}, names: names, born: born}, true
}

// readSnapshot reads the first chunk of a snapshot.
func readSnapshot(data []byte) (message, bool) {
	var chunk raft_serverpb.SnapshotChunk
	if chunk.Unmarshal(data) != nil || chunk.Message == nil {
		return message{}, false
	}
	return message{regions: []uint64{chunk.Message.RegionId}, names: []string{"snapshot"}}, true
}

func readCheckLeader(data []byte) (message, bool) {
	var request kvrpcpb.CheckLeaderRequest
	if request.Unmarshal(data) != nil || len(request.Regions) == 0 {
		return message{}, false
	}
	found := message{names: []string{checkLeader}}
	for _, region := range request.Regions {
		found.regions = append(found.regions, region.RegionId)
	}
	return found, true
}

func contentOf(raft *eraftpb.Message) (names []string, born []uint64) {
	name := transcript.TypeOf(raft)
	names = []string{name}
	if name != "append" {
		return names, born
	}
	for _, entry := range raft.Entries {
		var command raft_cmdpb.RaftCmdRequest
		if entry.EntryType != eraftpb.EntryType_EntryNormal {
			names = append(names, "change-members")
		} else if command.Unmarshal(entry.Data) == nil {
			if change, isChange := changeNames[command.AdminRequest.GetCmdType()]; isChange {
				names = append(names, change)
			}
			for _, split := range command.AdminRequest.GetSplits().GetRequests() {
				born = append(born, split.NewRegionId)
			}
		}
	}
	return names, born
}

// filterBatch returns a BatchRaftMessage without the messages that `passes` rejects. It never encodes a message again,
// so fields of a newer TiKV stay as they are. `passes` gets each message, and a batch of that message alone. It gets
// the rest of a broken batch as one message, which is broken too.
func filterBatch(batch []byte, passes func(raft, alone []byte) bool) []byte {
	const messagesField = 1
	var kept []byte
	start := 0 // of the fields that pass, and are not yet in `kept`
	for at := 0; at < len(batch); {
		number, kind, length := protowire.ConsumeField(batch[at:])
		if length < 0 {
			passes(batch[at:], batch[at:])
			break
		}
		field := batch[at : at+length]
		if number == messagesField && kind == protowire.BytesType {
			_, _, tagLength := protowire.ConsumeTag(field)
			if raft, _ := protowire.ConsumeBytes(field[tagLength:]); !passes(raft, field) {
				kept = append(kept, batch[start:at]...)
				start = at + length
			}
		}
		at += length
	}
	if start == 0 {
		return batch
	}
	return append(kept, batch[start:]...)
}
