package stalls

import (
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/oracle"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

const hintLimit = 500 * time.Millisecond

// regionView names stores by their ids.
type regionView struct {
	ID     uint64            `json:"id"`
	Start  []byte            `json:"start,omitempty"`
	End    []byte            `json:"end,omitempty"`
	Epoch  [2]uint64         `json:"epoch"`
	Leader uint64            `json:"leader"`
	Peers  map[uint64]uint64 `json:"peers"`
	Voters [][]uint64        `json:"voters"`
	Lags   bool              `json:"lags,omitempty"`

	Witnesses []uint64 `json:"witnesses,omitempty"`
}

type storeView struct {
	ID            uint64 `json:"id"`
	Address       string `json:"address"`
	StatusAddress string `json:"status_address"`
}

type memberView struct {
	ID        uint64 `json:"id"`
	Term      uint64 `json:"term"`
	Committed uint64 `json:"committed"`
	Applied   uint64 `json:"applied"`
}

func (c call) header() *pdpb.RequestHeader { return &pdpb.RequestHeader{ClusterId: c.clusterID} }

func ofPD(header *pdpb.ResponseHeader, err error) reply {
	if e := header.GetError(); e != nil {
		return failure(refused, e.String())
	}
	return ofCall(err)
}

// routes reads the regions from c.Start to c.End, and then the stores, so that these include each store of a region.
func (c call) routes(ctx context.Context) reply {
	pd := pdpb.NewPDClient(c.conn)
	scan, err := pd.ScanRegions(ctx, &pdpb.ScanRegionsRequest{
		Header: c.header(), StartKey: c.border(c.full(c.Start)), EndKey: c.border(c.fullEnd(c.End)),
	})
	if answer := ofPD(scan.GetHeader(), err); answer.Outcome != served {
		return answer
	}
	all, err := pd.GetAllStores(ctx, &pdpb.GetAllStoresRequest{Header: c.header(), ExcludeTombstoneStores: true})
	answer := ofPD(all.GetHeader(), err)
	if answer.Outcome != served {
		return answer
	}
	for _, store := range all.Stores {
		answer.Stores = append(answer.Stores, storeView{store.Id, store.Address, store.StatusAddress})
	}
	for _, each := range scan.Regions {
		region := each.GetRegion()
		if start, end, hasKeys := c.clip(region.GetStartKey(), region.GetEndKey()); hasKeys {
			peers, voters := membersOf(region)
			leader, lags := each.Leader.GetStoreId(), len(each.PendingPeers) > 0
			view := regionView{region.GetId(), start, end, epochOf(region), leader, peers, voters, lags, witnessesOf(region)}
			answer.Regions = append(answer.Regions, view)
		}
	}
	return answer
}

func epochOf(region *metapb.Region) [2]uint64 {
	return [2]uint64{region.GetRegionEpoch().GetVersion(), region.GetRegionEpoch().GetConfVer()}
}

func witnessesOf(region *metapb.Region) (stores []uint64) {
	for _, peer := range region.GetPeers() {
		if peer.IsWitness {
			stores = append(stores, peer.StoreId)
		}
	}
	return stores
}

// membersOf returns the replica on each store, and the voters: in joint consensus the new ones and the old ones.
func membersOf(region *metapb.Region) (peers map[uint64]uint64, voters [][]uint64) {
	peers = map[uint64]uint64{}
	incoming, outgoing := []uint64{}, []uint64{}
	for _, peer := range region.GetPeers() {
		peers[peer.StoreId] = peer.Id
		if peer.Role == metapb.PeerRole_Voter || peer.Role == metapb.PeerRole_IncomingVoter {
			incoming = append(incoming, peer.StoreId)
		}
		if peer.Role == metapb.PeerRole_Voter || peer.Role == metapb.PeerRole_DemotingVoter {
			outgoing = append(outgoing, peer.StoreId)
		}
	}
	return peers, slices.CompactFunc([][]uint64{incoming, outgoing}, slices.Equal)
}

// timestamp asks for one timestamp. A follower's error names no leader, so etcd's leader is the hint: PD's follows it.
func (c call) timestamp(ctx context.Context) reply {
	stream, err := pdpb.NewPDClient(c.conn).Tso(ctx)
	if err != nil {
		return ofCall(err)
	}
	_ = stream.Send(&pdpb.TsoRequest{Header: c.header(), Count: 1}) // Recv returns the reason of a failure
	_ = stream.CloseSend()
	got, err := stream.Recv()
	answer := ofPD(got.GetHeader(), err)
	switch answer.Outcome {
	case served:
		answer.TS = oracle.ComposeTS(got.Timestamp.GetPhysical(), got.Timestamp.GetLogical())
	case notLeader:
		ctx, cancel := context.WithTimeout(ctx, hintLimit)
		defer cancel()
		if own := c.member(ctx); own.Member != nil && own.Leader != own.Member.ID {
			answer.Leader = own.Leader
		}
	}
	return answer
}

// member asks the etcd inside a member of PD, which answers from its memory, with or without a leader.
func (c call) member(ctx context.Context) reply {
	own, err := etcdserverpb.NewMaintenanceClient(c.conn).Status(ctx, &etcdserverpb.StatusRequest{})
	if err != nil {
		return ofCall(err)
	}
	view := memberView{own.Header.GetMemberId(), own.RaftTerm, own.RaftIndex, own.RaftAppliedIndex}
	return reply{Outcome: served, Leader: own.Leader, Member: &view}
}
