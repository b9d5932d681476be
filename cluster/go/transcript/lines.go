package transcript

// Turns messages into the structure Message of harness/history/store_message.py, which explains the fields.

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"quorumquake.invalid/client-go/packed"
)

const readIDBytes = 16 // a UUID; key ranges or a lock may follow it

var typeNames = map[eraftpb.MessageType]string{
	eraftpb.MessageType_MsgAppend:                 "append",
	eraftpb.MessageType_MsgAppendResponse:         "append-response",
	eraftpb.MessageType_MsgHeartbeat:              "heartbeat",
	eraftpb.MessageType_MsgHeartbeatResponse:      "heartbeat-response",
	eraftpb.MessageType_MsgRequestPreVote:         "pre-vote",
	eraftpb.MessageType_MsgRequestPreVoteResponse: "pre-vote-response",
	eraftpb.MessageType_MsgRequestVote:            "vote",
	eraftpb.MessageType_MsgRequestVoteResponse:    "vote-response",
	eraftpb.MessageType_MsgReadIndex:              "read-index",
	eraftpb.MessageType_MsgReadIndexResp:          "read-index-response",
	eraftpb.MessageType_MsgSnapshot:               "snapshot",
	eraftpb.MessageType_MsgTransferLeader:         "transfer-leader",
	eraftpb.MessageType_MsgTimeoutNow:             "timeout-now",
}

// TypeOf returns the name that a Raft message has in the record and in the rules of the relay.
func TypeOf(m *eraftpb.Message) string {
	name, isKnown := typeNames[m.GetMsgType()]
	if !isKnown {
		return "other" // TiKV's own messages, such as those that wake or remove a peer
	}
	if name == "vote" && string(m.Context) == "CampaignTransfer" {
		return "transfer-vote"
	}
	return name
}

// A line is what a message says about one region.
type line struct {
	kind                           string
	region, sender, receiver, term uint64
	epoch                          *metapb.RegionEpoch
	index, logTerm, commit, hint   uint64
	reject                         bool
	entries                        []entry
	readID                         []byte
	safeTS                         uint64
	state                          *metapb.Region
}

// linesOf decodes a message. It returns false for bytes that it does not understand.
func linesOf(s sighting) (lines []line, isRead bool) {
	defer func() { _ = recover() }() // one strange message must not end the record
	switch s.Form {
	case Raft:
		var raft raft_serverpb.RaftMessage
		if raft.Unmarshal(s.Data) == nil {
			return []line{raftLine(&raft, s.fate)}, true
		}
	case Snapshot:
		var chunk raft_serverpb.SnapshotChunk
		if chunk.Unmarshal(s.Data) == nil && chunk.Message != nil {
			return []line{raftLine(chunk.Message, s.fate)}, true
		}
	case CheckLeader:
		return checkLeaderLines(s.Data)
	case CheckLeaderAnswer:
		return answerLines(s.Request, s.Data)
	}
	return nil, false
}

func raftLine(raft *raft_serverpb.RaftMessage, fate Fate) line {
	l := line{kind: "other", region: raft.RegionId, epoch: raft.RegionEpoch}
	l.sender, l.receiver = raft.FromPeer.GetId(), raft.ToPeer.GetId()
	m := raft.Message
	if m == nil || raft.ExtraMsg != nil || raft.IsTombstone {
		return l
	}
	l.kind, l.term, l.index, l.logTerm, l.commit = TypeOf(m), m.Term, m.Index, m.LogTerm, m.Commit
	l.reject, l.hint = m.Reject, m.RejectHint
	switch m.MsgType {
	case eraftpb.MessageType_MsgAppend:
		if fate != Released {
			for _, each := range m.Entries {
				l.entries = append(l.entries, entryOf(each))
			}
		}
	case eraftpb.MessageType_MsgReadIndex, eraftpb.MessageType_MsgReadIndexResp:
		if len(m.Entries) > 0 {
			context := m.Entries[0].Data
			l.readID = context[:min(len(context), readIDBytes)]
		}
	case eraftpb.MessageType_MsgSnapshot:
		last := m.Snapshot.GetMetadata()
		l.index, l.logTerm = last.GetIndex(), last.GetTerm()
		var data raft_serverpb.RaftSnapshotData
		if data.Unmarshal(m.Snapshot.GetData()) == nil {
			l.state = data.Region
		}
	}
	return l
}

func checkLeaderLines(data []byte) (lines []line, isRead bool) {
	var request kvrpcpb.CheckLeaderRequest
	if request.Unmarshal(data) != nil {
		return nil, false
	}
	for _, each := range request.Regions {
		lines = append(lines, line{
			kind: "check-leader", region: each.RegionId, sender: each.PeerId, term: each.Term, epoch: each.RegionEpoch,
			index: each.ReadState.GetAppliedIndex(), safeTS: each.ReadState.GetSafeTs(),
		})
	}
	return lines, true
}

// answerLines repeats the term, the index and the safe timestamp of each question, because the answer has only ids.
func answerLines(request, data []byte) ([]line, bool) {
	lines, isRead := checkLeaderLines(request)
	var answer kvrpcpb.CheckLeaderResponse
	if !isRead || answer.Unmarshal(data) != nil {
		return nil, false
	}
	confirmed := make(map[uint64]bool, len(answer.Regions))
	for _, region := range answer.Regions {
		confirmed[region] = true
	}
	for at, asked := range lines {
		lines[at] = line{
			kind: "check-leader-response", region: asked.region, receiver: asked.sender, term: asked.term,
			index: asked.index, safeTS: asked.safeTS, reject: !confirmed[asked.region],
		}
	}
	return lines, true
}

func appendLine(v packed.Values, s sighting, l line) packed.Values {
	v = v.Array(19).Numbers(s.time).Text(l.kind).Numbers(uint64(s.fate)).Text(s.From + ">" + s.To)
	v = v.Numbers(l.region, l.sender, l.receiver, l.term, l.epoch.GetVersion(), l.epoch.GetConfVer())
	v = v.Numbers(l.index, l.logTerm, l.commit).Flag(l.reject).Numbers(l.hint)
	v = v.List(l.entries, appendEntry).Bytes(l.readID).Numbers(l.safeTS)
	return appendRegion(v, l.state)
}

func appendRegion(v packed.Values, r *metapb.Region) packed.Values {
	if r == nil {
		return v.Nil()
	}
	v = v.Array(6).Numbers(r.Id, r.RegionEpoch.GetVersion(), r.RegionEpoch.GetConfVer()).Bytes(r.StartKey).Bytes(r.EndKey)
	return v.List(r.Peers, func(v packed.Values, peer *metapb.Peer) packed.Values {
		return v.Array(2).Numbers(peer.Id, uint64(peer.Role))
	})
}
