package main

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/clients/router"
	"github.com/tikv/pd/client/opt"
	"google.golang.org/grpc"
)

// fakeCluster is a PD in memory with three stores, which listen on this machine, record the requests that they get, and
// know nothing but the versions of keys.
type fakeCluster struct {
	*client
	stores    []*fakeStore
	mu        sync.Mutex
	asked     []string // the names of all requests, in order
	compacted []*debugpb.CompactRequest
	reads     []*kvrpcpb.Context // those of batch gets
	versions  []*kvrpcpb.MvccWrite
	cannot    map[string]bool // addresses of stores that answer no batch get
}

type fakeStore struct {
	tikvpb.UnimplementedTikvServer
	cluster *fakeCluster
	address string
}

func (s *fakeStore) KvScanLock(context.Context, *kvrpcpb.ScanLockRequest) (*kvrpcpb.ScanLockResponse, error) {
	s.cluster.note("scan-lock")
	return &kvrpcpb.ScanLockResponse{}, nil
}

func (s *fakeStore) MvccGetByKey(
	_ context.Context, r *kvrpcpb.MvccGetByKeyRequest,
) (*kvrpcpb.MvccGetByKeyResponse, error) {
	s.cluster.note("versions of " + string(r.Key))
	return &kvrpcpb.MvccGetByKeyResponse{Info: &kvrpcpb.MvccInfo{Writes: s.cluster.versions}}, nil
}

func (s *fakeStore) KvBatchGet(_ context.Context, r *kvrpcpb.BatchGetRequest) (*kvrpcpb.BatchGetResponse, error) {
	s.cluster.note("batch-get")
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	if s.cluster.cannot[s.address] {
		return &kvrpcpb.BatchGetResponse{RegionError: &errorpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{}}}, nil
	}
	s.cluster.reads = append(s.cluster.reads, r.Context)
	var pairs []*kvrpcpb.KvPair
	for _, key := range r.Keys {
		pairs = append(pairs, &kvrpcpb.KvPair{Key: key, Value: []byte(s.address)})
	}
	return &kvrpcpb.BatchGetResponse{Pairs: pairs}, nil
}

type fakeDebug struct {
	debugpb.UnimplementedDebugServer
	cluster *fakeCluster
}

func (d *fakeDebug) Compact(_ context.Context, r *debugpb.CompactRequest) (*debugpb.CompactResponse, error) {
	d.cluster.note("compact " + r.Cf)
	d.cluster.mu.Lock()
	defer d.cluster.mu.Unlock()
	d.cluster.compacted = append(d.cluster.compacted, r)
	return &debugpb.CompactResponse{}, nil
}

func (c *fakeCluster) note(request string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked = append(c.asked, request)
}

// fakePD knows one region on all stores. It refuses safe points as PD 9 does: those above the transaction safe point,
// which it reads from TiDB's key.
type fakePD struct {
	pd.Client
	cluster *fakeCluster
	failure error // its answer, if not nil
}

var errExceeds = errors.New("rpc error: code = Unknown desc = [PD:gc:ErrGCSafePointExceedsTxnSafePoint]trying to update " +
	"GC safe point to a too large value that exceeds the txn safe point, current value: 0, given: 7, current txn safe " +
	"point: 0")

func (p *fakePD) UpdateGCSafePoint(_ context.Context, ts uint64) (uint64, error) {
	p.cluster.note("safe-point")
	saved, _ := p.cluster.kv.GetSafePointKV().Get(tikv.GcSavedSafePoint)
	if allowed, _ := strconv.ParseUint(saved, 10, 64); ts > allowed {
		return 0, errExceeds
	}
	return ts, p.failure
}

func (p *fakePD) GetClusterID(context.Context) uint64 { return 1 }

func (p *fakePD) GetTS(context.Context) (int64, int64, error) { return time.Now().UnixMilli(), 1, nil }

func (p *fakePD) GetAllStores(context.Context, ...opt.GetStoreOption) (stores []*metapb.Store, err error) {
	for i, store := range p.cluster.stores {
		labels := []*metapb.StoreLabel{{Key: "zone", Value: "zone" + strconv.Itoa(i)}}
		stores = append(stores, &metapb.Store{Id: uint64(i + 1), Address: store.address, Labels: labels})
	}
	return stores, nil
}

func (p *fakePD) GetStore(ctx context.Context, id uint64) (*metapb.Store, error) {
	stores, _ := p.GetAllStores(ctx)
	return stores[id-1], nil
}

func (p *fakePD) GetRegion(context.Context, []byte, ...opt.GetRegionOption) (*router.Region, error) {
	region := &metapb.Region{Id: 10, RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 1}}
	for i := range p.cluster.stores {
		region.Peers = append(region.Peers, &metapb.Peer{Id: uint64(i + 11), StoreId: uint64(i + 1)})
	}
	return &router.Region{Meta: region, Leader: region.Peers[0]}, nil
}

func (p *fakePD) ScanRegions(
	ctx context.Context, _, _ []byte, _ int, _ ...opt.GetRegionOption,
) ([]*router.Region, error) {
	region, err := p.GetRegion(ctx, nil)
	return []*router.Region{region}, err
}

func (p *fakePD) BatchScanRegions(
	ctx context.Context, _ []router.KeyRange, _ int, _ ...opt.GetRegionOption,
) ([]*router.Region, error) {
	return p.ScanRegions(ctx, nil, nil, 0)
}

func (p *fakePD) Close() {}

// startCluster starts a cluster; its first store leads.
func startCluster(t *testing.T, canCompact bool) (*fakeCluster, *fakePD) {
	// In batches, requests have another form.
	t.Cleanup(config.UpdateGlobal(func(conf *config.Config) { conf.TiKVClient.MaxBatchSize = 0 }))
	cluster := &fakeCluster{client: &client{}, cannot: map[string]bool{}}
	for range 3 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		store := &fakeStore{cluster: cluster, address: listener.Addr().String()}
		server := grpc.NewServer()
		tikvpb.RegisterTikvServer(server, store)
		if canCompact {
			debugpb.RegisterDebugServer(server, &fakeDebug{cluster: cluster})
		}
		go server.Serve(listener)
		t.Cleanup(server.Stop)
		cluster.stores = append(cluster.stores, store)
	}
	placement := &fakePD{cluster: cluster}
	cluster.kv = placement.connect(t)
	return cluster, placement
}

func (p *fakePD) connect(t *testing.T) *txnkv.Client {
	connection, err := tikv.NewTestTiKVStore(tikv.NewRPCClient(), p, nil, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { connection.Close() })
	return &txnkv.Client{KVStore: connection}
}
