package stalls

import (
	"bytes"
	"testing"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"google.golang.org/grpc"

	"quorumquake.invalid/client-go/tikvtest"
)

// oneKey is a replica whose key "k" has a long value above the safe point.
type oneKey struct {
	value                   string
	lock                    *kvrpcpb.MvccLock
	hasGarbage, afterOrphan bool
	state                   raft_serverpb.PeerState
	version                 uint64
}

func (r oneKey) scan(stream grpc.ServerStream) error {
	var asked debugpb.ScanMvccRequest
	stream.RecvMsg(&asked)
	stored := append([]byte(dataPrefix), ours.border(ours.full([]byte("k")))...)
	info := &kvrpcpb.MvccInfo{Lock: r.lock, Writes: []*kvrpcpb.MvccWrite{{StartTs: 9, CommitTs: 11}}}
	if !r.afterOrphan || bytes.Equal(asked.FromKey, stored) {
		info.Values = []*kvrpcpb.MvccValue{{StartTs: 9, Value: []byte(r.value)}}
	}
	if r.hasGarbage {
		info.Writes = append(info.Writes, &kvrpcpb.MvccWrite{StartTs: 8, CommitTs: 10})
		info.Values = append(info.Values, &kvrpcpb.MvccValue{StartTs: 7, Value: []byte("old")})
	}
	return stream.SendMsg(&debugpb.ScanMvccResponse{Key: stored, Info: info})
}

func (r oneKey) records(t *testing.T) *recordsView {
	region := &metapb.Region{RegionEpoch: &metapb.RegionEpoch{Version: r.version}, Peers: []*metapb.Peer{{}}}
	info := &debugpb.RegionInfoResponse{
		RaftApplyState:   &raft_serverpb.RaftApplyState{AppliedIndex: 5},
		RegionLocalState: &raft_serverpb.RegionLocalState{State: r.state, Region: region},
	}
	return start(t, script{"RegionInfo": info, "ScanMvcc": r.scan}, false).ask(request{Op: "records", TS: 10}).Records
}

func TestTextsDifferOnlyIfRecordsAboveTheSafePointDo(t *testing.T) {
	sound := oneKey{value: "v"}.records(t)
	tikvtest.WantEqual(t, sound.Applied, [2]uint64{5, 5})
	tikvtest.WantEqual(t, oneKey{value: "v", hasGarbage: true}.records(t), sound)
	tikvtest.WantEqual(t, oneKey{value: "v", afterOrphan: true}.records(t), sound)
	for _, broken := range []oneKey{{value: "w"}, {}, {value: "v", lock: &kvrpcpb.MvccLock{Type: kvrpcpb.Op_Del}}} {
		if broken.records(t).Keys[`"k"`] == sound.Keys[`"k"`] {
			t.Errorf("%+v looks sound", broken)
		}
	}
}

func TestAReplicaThatChangesHasNoRecords(t *testing.T) {
	tikvtest.WantEqual(t, oneKey{state: raft_serverpb.PeerState_Applying}.records(t), nil)
	tikvtest.WantEqual(t, oneKey{version: 1}.records(t), nil)
}
