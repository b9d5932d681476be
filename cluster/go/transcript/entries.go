package transcript

// Turns entries of a Raft log into the structures Entry and Command of harness/history/store_message.py.

import (
	"hash/crc32"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"quorumquake.invalid/client-go/packed"
)

// Of WriteBatchFlags in TiKV.
const (
	onePhaseFlag  = 1
	flashbackFlag = 8
)

type entry struct {
	index, term, hash uint64
	command           command
}

type command struct {
	kind       string
	epoch      *metapb.RegionEpoch
	locks      []lock
	writes     []write
	isOnePhase bool
	index      uint64
	other      *metapb.Region
	newRegions []newRegion
	changes    []*raft_cmdpb.ChangePeerRequest
}

type newRegion struct {
	id         uint64
	start, end []byte
	peers      []uint64
}

func entryOf(e *eraftpb.Entry) entry {
	return entry{e.Index, e.Term, uint64(crc32.Update(uint32(e.EntryType), crc32.IEEETable, e.Data)), commandOf(e)}
}

func commandOf(e *eraftpb.Entry) command {
	request, isRead := requestIn(e)
	if !isRead {
		return command{kind: "unknown"}
	}
	var c command
	flags := request.Header.GetFlags()
	switch {
	case flags&flashbackFlag != 0 || (request.Header == nil && len(e.Data) > 0):
		c.kind = "unknown"
	case request.AdminRequest != nil:
		c = adminCommand(request.AdminRequest)
	default:
		c = dataCommand(request.Requests)
	}
	c.epoch, c.isOnePhase = request.Header.GetRegionEpoch(), flags&onePhaseFlag != 0
	return c
}

// requestIn returns the request of an entry. That of a new leader's first entry is empty.
func requestIn(e *eraftpb.Entry) (*raft_cmdpb.RaftCmdRequest, bool) {
	request := &raft_cmdpb.RaftCmdRequest{}
	var change interface {
		Unmarshal([]byte) error
		GetContext() []byte
	}
	switch e.EntryType {
	case eraftpb.EntryType_EntryNormal:
		return request, request.Unmarshal(e.Data) == nil
	case eraftpb.EntryType_EntryConfChange:
		change = &eraftpb.ConfChange{}
	case eraftpb.EntryType_EntryConfChangeV2:
		change = &eraftpb.ConfChangeV2{}
	default:
		return nil, false
	}
	isRead := change.Unmarshal(e.Data) == nil && request.Unmarshal(change.GetContext()) == nil
	return request, isRead && request.AdminRequest != nil
}

func adminCommand(admin *raft_cmdpb.AdminRequest) command {
	switch admin.CmdType {
	case raft_cmdpb.AdminCmdType_Split:
		return splitCommand([]*raft_cmdpb.SplitRequest{admin.Split}, admin.Split.GetRightDerive())
	case raft_cmdpb.AdminCmdType_BatchSplit:
		return splitCommand(admin.Splits.GetRequests(), admin.Splits.GetRightDerive())
	case raft_cmdpb.AdminCmdType_PrepareMerge:
		if target := admin.PrepareMerge.GetTarget(); target != nil {
			return command{kind: "prepare-merge", index: admin.PrepareMerge.MinIndex, other: target}
		}
	case raft_cmdpb.AdminCmdType_CommitMerge:
		if source := admin.CommitMerge.GetSource(); source != nil {
			return command{kind: "commit-merge", index: admin.CommitMerge.Commit, other: source}
		}
	case raft_cmdpb.AdminCmdType_RollbackMerge:
		return command{kind: "rollback-merge", index: admin.RollbackMerge.GetCommit()}
	case raft_cmdpb.AdminCmdType_ChangePeer:
		return command{kind: "change-members", changes: []*raft_cmdpb.ChangePeerRequest{admin.ChangePeer}}
	case raft_cmdpb.AdminCmdType_ChangePeerV2:
		return command{kind: "change-members", changes: admin.ChangePeerV2.GetChanges()}
	case raft_cmdpb.AdminCmdType_CompactLog:
		return command{kind: "compact-log", index: admin.CompactLog.GetCompactIndex()}
	case raft_cmdpb.AdminCmdType_TransferLeader, raft_cmdpb.AdminCmdType_ComputeHash, raft_cmdpb.AdminCmdType_VerifyHash:
		return command{kind: "other"}
	}
	return command{kind: "unknown"}
}

// splitCommand gives each new region the range before its key if the old one keeps the right end, else the range after.
func splitCommand(splits []*raft_cmdpb.SplitRequest, keepsRight bool) command {
	var borders [][]byte
	if keepsRight {
		borders = append(borders, nil)
	}
	for _, each := range splits {
		borders = append(borders, each.GetSplitKey())
	}
	borders = append(borders, nil)
	c := command{kind: "split"}
	for at, each := range splits {
		c.newRegions = append(c.newRegions, newRegion{each.GetNewRegionId(), borders[at], borders[at+1], each.GetNewPeerIds()})
	}
	return c
}

func dataCommand(requests []*raft_cmdpb.Request) command {
	c := command{kind: "other"}
	isBulk, areRead := false, true
	for _, each := range requests {
		switch each.CmdType {
		case raft_cmdpb.CmdType_Put:
			c.kind = "write"
			areRead = c.put(each.Put) && areRead
		case raft_cmdpb.CmdType_Delete:
			c.kind = "write"
			areRead = c.remove(each.Delete) && areRead
		case raft_cmdpb.CmdType_DeleteRange, raft_cmdpb.CmdType_IngestSST:
			isBulk = true
		case raft_cmdpb.CmdType_Get, raft_cmdpb.CmdType_Snap, raft_cmdpb.CmdType_ReadIndex:
		default:
			return command{kind: "unknown"}
		}
	}
	if isBulk {
		return command{kind: "bulk"}
	} else if !areRead {
		return command{kind: "unknown-record"}
	}
	return c
}

// put adds the lock or the write record that a request stores, if any. It returns false for an unknown form.
func (c *command) put(r *raft_cmdpb.PutRequest) bool {
	switch r.GetCf() {
	case "lock":
		l, isRead := parseLock(r.Key, r.Value)
		c.locks = append(c.locks, l)
		return isRead
	case "write":
		w, isRead := parseWrite(r.Key, r.Value)
		c.writes = append(c.writes, w)
		return isRead
	}
	return true
}

// remove is like put, for a request that deletes.
func (c *command) remove(r *raft_cmdpb.DeleteRequest) bool {
	switch r.GetCf() {
	case "lock":
		c.locks = append(c.locks, lock{key: r.Key})
	case "write":
		w, isRead := writeAt(r.Key)
		c.writes = append(c.writes, w)
		return isRead
	}
	return true
}

func appendEntry(v packed.Values, e entry) packed.Values {
	c := e.command
	v = v.Array(4).Numbers(e.index, e.term, e.hash)
	v = v.Array(10).Text(c.kind).Numbers(c.epoch.GetVersion(), c.epoch.GetConfVer())
	v = v.List(c.locks, appendLock)
	v = v.List(c.writes, appendWrite)
	v = appendRegion(v.Flag(c.isOnePhase).Numbers(c.index), c.other)
	v = v.List(c.newRegions, func(v packed.Values, r newRegion) packed.Values {
		return v.Array(4).Numbers(r.id).Bytes(r.start).Bytes(r.end).Array(len(r.peers)).Numbers(r.peers...)
	})
	return v.List(c.changes, func(v packed.Values, change *raft_cmdpb.ChangePeerRequest) packed.Values {
		return v.Array(2).Numbers(uint64(change.GetChangeType()), change.GetPeer().GetId())
	})
}
