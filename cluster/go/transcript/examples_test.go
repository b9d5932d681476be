package transcript

// One example of each kind of message. tests/harness/history/test_recorded_examples.py says what they must decode to.

import (
	"bytes"
	"encoding/binary"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"

	raft "github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	cmd "github.com/pingcap/kvproto/pkg/raft_cmdpb"
	server "github.com/pingcap/kvproto/pkg/raft_serverpb"

	"quorumquake.invalid/client-go/tikvtest"
)

const examplesPath = "testdata/messages.bin"

var renews = flag.Bool("renew", false, "write "+examplesPath+" again")

var (
	epoch  = &metapb.RegionEpoch{Version: 3, ConfVer: 4}
	region = &metapb.Region{Id: 9, RegionEpoch: epoch, StartKey: []byte("a"), EndKey: []byte("z"),
		Peers: []*metapb.Peer{{Id: 1}, {Id: 2, Role: metapb.PeerRole_DemotingVoter}}}
	// Every tag of TiKV, with those that we keep after those that we skip.
	fullLock = "P\x02p\x64\x0a" + "v\x06secret" + "t" + fixed(1) + "r\x01" + fixed(2) + "l" + fixed(3) + "\x01" + "s\x01F" +
		"g" + fixed(4) + "a\x02\x02x\x02y" + "f" + fixed(101) + "c" + fixed(102)
	fullWrite = "P\x64" + "v\x06secret" + "l" + fixed(3) + "\x01" + "S\x01" + "F" + fixed(0) + "R"
	writeKey  = "k" + fixed(^uint64(110))
)

func fixed(number uint64) string { return string(binary.BigEndian.AppendUint64(nil, number)) }

func encoded(m interface{ Marshal() ([]byte, error) }) []byte { return tikvtest.Surely(m.Marshal()) }

func addressed(m raft.Message) *server.RaftMessage {
	m.Term = 7
	return &server.RaftMessage{RegionId: 5, FromPeer: &metapb.Peer{Id: 1}, ToPeer: &metapb.Peer{Id: 2}, RegionEpoch: epoch, Message: &m}
}

func sent(form Form, data []byte) Message {
	return Message{Form: form, From: "kv1", To: "kv2", Data: data}
}
func plain(m raft.Message) Message { return sent(Raft, encoded(addressed(m))) }

func appending(entries ...*raft.Entry) Message {
	for at, each := range entries {
		each.Index, each.Term = uint64(11+at), 7
	}
	return plain(raft.Message{MsgType: raft.MessageType_MsgAppend, Index: 10, LogTerm: 6, Commit: 8, Entries: entries})
}

func put(family, key, value string) *cmd.Request {
	return &cmd.Request{CmdType: cmd.CmdType_Put, Put: &cmd.PutRequest{Cf: family, Key: []byte(key), Value: []byte(value)}}
}

func remove(family, key string) *cmd.Request {
	return &cmd.Request{CmdType: cmd.CmdType_Delete, Delete: &cmd.DeleteRequest{Cf: family, Key: []byte(key)}}
}

func writing(flags uint64, requests ...*cmd.Request) *raft.Entry {
	header := &cmd.RaftRequestHeader{RegionEpoch: epoch, Flags: flags}
	return &raft.Entry{Data: encoded(&cmd.RaftCmdRequest{Header: header, Requests: requests})}
}

func admin(kind cmd.AdminCmdType, request cmd.AdminRequest) *raft.Entry {
	request.CmdType = kind
	return &raft.Entry{Data: encoded(&cmd.RaftCmdRequest{Header: &cmd.RaftRequestHeader{RegionEpoch: epoch}, AdminRequest: &request})}
}

func exampleWrites() Message {
	return appending(
		writing(0, put("", "k", "secret"), put("lock", "k", fullLock), put("lock", "shared", "Hh\x00"),
			put("lock", "newer", "S\x02p\x64\x0a?c"+fixed(102)), remove("lock", "k")),
		writing(onePhaseFlag, put("write", writeKey, fullWrite), put("write", writeKey, "R\x6ev\x01p"),
			put("write", writeKey, "P\x64v\x01p?R"), remove("write", writeKey)),
		writing(0, put("default", "raw", "secret")),
	)
}

func exampleChanges() Message {
	splits := []*cmd.SplitRequest{
		{SplitKey: []byte("g"), NewRegionId: 20, NewPeerIds: []uint64{21, 22}}, {SplitKey: []byte("m"), NewRegionId: 30},
	}
	changes := []*cmd.ChangePeerRequest{
		{ChangeType: raft.ConfChangeType_AddLearnerNode, Peer: &metapb.Peer{Id: 3}},
		{ChangeType: raft.ConfChangeType_RemoveNode, Peer: &metapb.Peer{Id: 4}},
	}
	one := admin(cmd.AdminCmdType_ChangePeer, cmd.AdminRequest{ChangePeer: changes[0]})
	joint := admin(cmd.AdminCmdType_ChangePeerV2, cmd.AdminRequest{ChangePeerV2: &cmd.ChangePeerV2Request{Changes: changes}})
	leave := admin(cmd.AdminCmdType_ChangePeerV2, cmd.AdminRequest{})
	return appending(
		admin(cmd.AdminCmdType_BatchSplit, cmd.AdminRequest{Splits: &cmd.BatchSplitRequest{Requests: splits, RightDerive: true}}),
		admin(cmd.AdminCmdType_BatchSplit, cmd.AdminRequest{Splits: &cmd.BatchSplitRequest{Requests: splits}}),
		admin(cmd.AdminCmdType_Split, cmd.AdminRequest{Split: splits[1]}),
		admin(cmd.AdminCmdType_PrepareMerge, cmd.AdminRequest{PrepareMerge: &cmd.PrepareMergeRequest{MinIndex: 6, Target: region}}),
		admin(cmd.AdminCmdType_CommitMerge, cmd.AdminRequest{CommitMerge: &cmd.CommitMergeRequest{Commit: 7, Source: region}}),
		admin(cmd.AdminCmdType_RollbackMerge, cmd.AdminRequest{RollbackMerge: &cmd.RollbackMergeRequest{Commit: 8}}),
		admin(cmd.AdminCmdType_CompactLog, cmd.AdminRequest{CompactLog: &cmd.CompactLogRequest{CompactIndex: 9}}),
		&raft.Entry{EntryType: raft.EntryType_EntryConfChange, Data: encoded(&raft.ConfChange{Context: one.Data})},
		&raft.Entry{EntryType: raft.EntryType_EntryConfChangeV2, Data: encoded(&raft.ConfChangeV2{Context: joint.Data})},
		&raft.Entry{EntryType: raft.EntryType_EntryConfChangeV2, Data: encoded(&raft.ConfChangeV2{Context: leave.Data})},
	)
}

func exampleHeaders() []Message {
	snapshot := &raft.Snapshot{
		Metadata: &raft.SnapshotMetadata{Index: 12, Term: 6}, Data: encoded(&server.RaftSnapshotData{Region: region}),
	}
	heartbeat := raft.Message{MsgType: raft.MessageType_MsgHeartbeat}
	extra, tombstone := addressed(heartbeat), addressed(heartbeat)
	extra.ExtraMsg, tombstone.IsTombstone = &server.ExtraMessage{}, true
	question := encoded(&kvrpcpb.CheckLeaderRequest{Regions: []*kvrpcpb.LeaderInfo{
		{RegionId: 5, PeerId: 1, Term: 7, RegionEpoch: epoch, ReadState: &kvrpcpb.ReadState{AppliedIndex: 12, SafeTs: 99}},
		{RegionId: 6},
	}})
	return []Message{
		plain(raft.Message{MsgType: raft.MessageType_MsgAppendResponse, Index: 10, Reject: true, RejectHint: 9}),
		plain(raft.Message{MsgType: raft.MessageType_MsgReadIndex, Entries: []*raft.Entry{{Data: []byte("0123456789abcdefsecret")}}}),
		sent(Snapshot, encoded(&server.SnapshotChunk{Message: addressed(raft.Message{MsgType: raft.MessageType_MsgSnapshot, Snapshot: snapshot})})),
		sent(Raft, encoded(extra)),
		sent(Raft, encoded(tombstone)),
		sent(CheckLeader, question),
		{CheckLeaderAnswer, "kv2", "kv1", encoded(&kvrpcpb.CheckLeaderResponse{Regions: []uint64{5}}), question},
	}
}

func TestTheExamplesThatPythonReadsAreCurrent(t *testing.T) {
	f := file{path: filepath.Join(t.TempDir(), "record")}
	add := func(m Message, fate Fate) { f.add(sighting{m, fate, f.next, 1000 + f.next}) }
	add(exampleWrites(), Held)
	add(exampleWrites(), Released)
	add(exampleChanges(), Lost)
	add(sent(Raft, []byte{0xff}), Passed)
	f.origin.Store(1004)
	f.safePoint.Store(50)
	for _, each := range exampleHeaders() {
		add(each, Passed)
	}
	f.flush()
	f.end()
	if *renews {
		tikvtest.WantEqual(t, os.WriteFile(examplesPath, tikvtest.Surely(os.ReadFile(f.path)), 0o644), nil)
	}
	blocks := tikvtest.ReadRecord(f.path)
	tikvtest.WantEqual(t, blocks, tikvtest.ReadRecord(examplesPath))
	hasValue := func(block tikvtest.RecordBlock) bool { return bytes.Contains(block.Messages, []byte("secret")) }
	tikvtest.WantEqual(t, slices.ContainsFunc(blocks, hasValue), false)
}

func TestEntriesWithoutDetailsHaveTheirKind(t *testing.T) {
	none := cmd.AdminRequest{}
	for kind, entries := range map[string][]*raft.Entry{
		"other": {
			{}, writing(0), writing(0, &cmd.Request{CmdType: cmd.CmdType_Snap}),
			admin(cmd.AdminCmdType_TransferLeader, none), admin(cmd.AdminCmdType_VerifyHash, none),
		},
		"bulk": {writing(0, &cmd.Request{CmdType: cmd.CmdType_DeleteRange}, put("", "k", ""))},
		"unknown": {
			{Data: []byte{0xff}}, {Data: []byte{0x40, 1}}, {EntryType: 9}, {EntryType: raft.EntryType_EntryConfChangeV2},
			writing(flashbackFlag, put("", "k", "")), writing(0, &cmd.Request{CmdType: 99}), admin(99, none),
			admin(cmd.AdminCmdType_PrepareFlashback, none), admin(cmd.AdminCmdType_CommitMerge, none),
		},
		"unknown-record": {
			writing(0, put("lock", "k", ""), put("", "k", "")), writing(0, put("lock", "k", "X"+fullLock[1:])),
			writing(0, put("lock", "k", fullLock[:len(fullLock)-1])), writing(0, put("lock", "k", "P\x03p\x64")),
			writing(0, put("lock", "k", "P\x02p\x64\x0aa\xff\xff\xff\xff\xff\xff\xff\x7f")),
			writing(0, put("write", writeKey, "X\x64")), writing(0, put("write", writeKey, "P\x64v\x09short")),
			writing(0, put("write", "short", fullWrite)), writing(0, remove("write", "short")),
		},
	} {
		for at, each := range entries {
			if got := commandOf(each).kind; got != kind {
				t.Errorf("example %d of %s is %s", at, kind, got)
			}
		}
	}
}
