package tikvtest

import (
	"context"
	"net"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/pd/client/clients/router"
	"github.com/tikv/pd/client/opt"
	"google.golang.org/grpc"
)

// Feed is a PD, and the change feed of its first store, which sends the same batches to each subscriber.
type Feed struct {
	*PD
	cdcpb.UnimplementedChangeDataServer
	Keyspace  keyspacepb.KeyspaceMeta
	RegionEnd []byte
	Leader    int // the position of its store; -1: unknown
	Batches   []*cdcpb.ChangeDataEvent
	Asked     chan *cdcpb.ChangeDataRequest
	Ended     chan bool
	Listening *grpc.Server
}

func (f *Feed) LoadKeyspace(context.Context, string) (*keyspacepb.KeyspaceMeta, error) {
	return &f.Keyspace, nil
}

func (f *Feed) GetRegion(ctx context.Context, key []byte, _ ...opt.GetRegionOption) (*router.Region, error) {
	region, err := f.PD.GetRegion(ctx, key)
	region.Meta.EndKey, region.Leader = f.RegionEnd, nil
	if f.Leader >= 0 {
		region.Leader = region.Meta.Peers[f.Leader]
	}
	return region, err
}

func (f *Feed) EventFeed(stream cdcpb.ChangeData_EventFeedServer) error {
	asked, err := stream.Recv()
	f.Asked <- asked
	for _, batch := range f.Batches {
		for _, event := range batch.Events {
			event.RequestId += asked.GetRequestId()
		}
		stream.Send(batch)
	}
	stream.Recv()
	f.Ended <- true
	return err
}

// StartFeed starts a cluster with a change feed, if desired in the keyspace 7.
func StartFeed(t *testing.T, inKeyspace bool, batches ...*cdcpb.ChangeDataEvent) *Feed {
	cluster, placement := StartCluster(t, false)
	f := &Feed{PD: placement, Batches: batches, Listening: grpc.NewServer()}
	f.Keyspace = keyspacepb.KeyspaceMeta{Id: 7, Config: map[string]string{}}
	f.Asked, f.Ended = make(chan *cdcpb.ChangeDataRequest, 9), make(chan bool, 9)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	WantEqual(t, err, nil)
	cdcpb.RegisterChangeDataServer(f.Listening, f)
	go f.Listening.Serve(listener)
	t.Cleanup(f.Listening.Stop)
	cluster.Stores[0].Address = listener.Addr().String()
	var connection *tikv.KVStore
	if inKeyspace {
		connection, err = tikv.NewTestKeyspaceTiKVStore(tikv.NewRPCClient(), f, nil, nil, 0, f.Keyspace)
	} else {
		connection, err = tikv.NewTestTiKVStore(tikv.NewRPCClient(), f, nil, nil, 0)
	}
	WantEqual(t, err, nil)
	t.Cleanup(func() { connection.Close() })
	cluster.KV = &txnkv.Client{KVStore: connection}
	return f
}

// ResolvedBatch returns the event that gives regions a resolved timestamp.
func ResolvedBatch(ts uint64, regions ...uint64) *cdcpb.ChangeDataEvent {
	return &cdcpb.ChangeDataEvent{ResolvedTs: &cdcpb.ResolvedTs{Ts: ts, Regions: regions}}
}
