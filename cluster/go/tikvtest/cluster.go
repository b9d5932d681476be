// Package tikvtest has a PD and stores in memory for the tests of the other packages. The program does not import it.
package tikvtest

import (
	"context"
	"errors"
	"fmt"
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

// Cluster is a PD in memory with three stores, which listen on this machine, record the requests that they get, and
// know nothing but the versions of keys.
type Cluster struct {
	KV        *txnkv.Client
	Stores    []*Store
	mu        sync.Mutex
	Asked     []string // the names of all requests, in order
	Compacted []*debugpb.CompactRequest
	Reads     []*kvrpcpb.Context // those of batch gets
	Versions  []*kvrpcpb.MvccWrite
	Cannot    map[string]bool // addresses of stores that answer no batch get
}

// Store is one store of a cluster.
type Store struct {
	tikvpb.UnimplementedTikvServer
	Cluster *Cluster
	Address string
}

func (s *Store) KvScanLock(context.Context, *kvrpcpb.ScanLockRequest) (*kvrpcpb.ScanLockResponse, error) {
	s.Cluster.note("scan-lock")
	return &kvrpcpb.ScanLockResponse{}, nil
}

func (s *Store) MvccGetByKey(
	_ context.Context, r *kvrpcpb.MvccGetByKeyRequest,
) (*kvrpcpb.MvccGetByKeyResponse, error) {
	s.Cluster.note("versions of " + string(r.Key))
	return &kvrpcpb.MvccGetByKeyResponse{Info: &kvrpcpb.MvccInfo{Writes: s.Cluster.Versions}}, nil
}

func (s *Store) KvBatchGet(_ context.Context, r *kvrpcpb.BatchGetRequest) (*kvrpcpb.BatchGetResponse, error) {
	s.Cluster.note("batch-get")
	s.Cluster.mu.Lock()
	defer s.Cluster.mu.Unlock()
	if s.Cluster.Cannot[s.Address] {
		return &kvrpcpb.BatchGetResponse{RegionError: &errorpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{}}}, nil
	}
	s.Cluster.Reads = append(s.Cluster.Reads, r.Context)
	var pairs []*kvrpcpb.KvPair
	for _, key := range r.Keys {
		pairs = append(pairs, &kvrpcpb.KvPair{Key: key, Value: []byte(s.Address)})
	}
	return &kvrpcpb.BatchGetResponse{Pairs: pairs}, nil
}

type fakeDebug struct {
	debugpb.UnimplementedDebugServer
	cluster *Cluster
}

func (d *fakeDebug) Compact(_ context.Context, r *debugpb.CompactRequest) (*debugpb.CompactResponse, error) {
	d.cluster.note("compact " + r.Cf)
	d.cluster.mu.Lock()
	defer d.cluster.mu.Unlock()
	d.cluster.Compacted = append(d.cluster.Compacted, r)
	return &debugpb.CompactResponse{}, nil
}

func (c *Cluster) note(request string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Asked = append(c.Asked, request)
}

// PD knows one region on all stores. It refuses safe points as PD 9 does: those above the transaction safe point,
// which it reads from TiDB's key.
type PD struct {
	pd.Client
	Cluster *Cluster
	Failure error // its answer, if not nil
}

// Exceeds is the error by which PD 9 refuses a safe point.
const Exceeds = "rpc error: code = Unknown desc = [PD:gc:ErrGCSafePointExceedsTxnSafePoint]trying to update " +
	"GC safe point to a too large value that exceeds the txn safe point, current value: 0, given: 7, current txn safe " +
	"point: 0"

func (p *PD) UpdateGCSafePoint(_ context.Context, ts uint64) (uint64, error) {
	p.Cluster.note("safe-point")
	saved, _ := p.Cluster.KV.GetSafePointKV().Get(tikv.GcSavedSafePoint)
	if allowed, _ := strconv.ParseUint(saved, 10, 64); ts > allowed {
		return 0, errors.New(Exceeds)
	}
	return ts, p.Failure
}

func (p *PD) GetClusterID(context.Context) uint64 { return 1 }

func (p *PD) GetTS(context.Context) (int64, int64, error) { return time.Now().UnixMilli(), 1, nil }

func (p *PD) GetAllStores(context.Context, ...opt.GetStoreOption) (stores []*metapb.Store, err error) {
	for i, store := range p.Cluster.Stores {
		labels := []*metapb.StoreLabel{{Key: "zone", Value: "zone" + strconv.Itoa(i)}}
		stores = append(stores, &metapb.Store{Id: uint64(i + 1), Address: store.Address, Labels: labels})
	}
	return stores, nil
}

func (p *PD) GetStore(ctx context.Context, id uint64) (*metapb.Store, error) {
	stores, _ := p.GetAllStores(ctx)
	return stores[id-1], nil
}

func (p *PD) GetRegion(context.Context, []byte, ...opt.GetRegionOption) (*router.Region, error) {
	region := &metapb.Region{Id: 10, RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 1}}
	for i := range p.Cluster.Stores {
		region.Peers = append(region.Peers, &metapb.Peer{Id: uint64(i + 11), StoreId: uint64(i + 1)})
	}
	return &router.Region{Meta: region, Leader: region.Peers[0]}, nil
}

func (p *PD) ScanRegions(
	ctx context.Context, _, _ []byte, _ int, _ ...opt.GetRegionOption,
) ([]*router.Region, error) {
	region, err := p.GetRegion(ctx, nil)
	return []*router.Region{region}, err
}

func (p *PD) BatchScanRegions(
	ctx context.Context, _ []router.KeyRange, _ int, _ ...opt.GetRegionOption,
) ([]*router.Region, error) {
	return p.ScanRegions(ctx, nil, nil, 0)
}

func (p *PD) UpdateServiceGCSafePoint(_ context.Context, _ string, seconds int64, _ uint64) (uint64, error) {
	p.Cluster.note(fmt.Sprint("cluster ", seconds))
	return 20, nil
}

func (p *PD) UpdateServiceSafePointV2(
	_ context.Context, keyspace uint32, _ string, seconds int64, _ uint64,
) (uint64, error) {
	p.Cluster.note(fmt.Sprint("keyspace ", seconds))
	return 10 * uint64(keyspace), nil
}

func (p *PD) Close() {}

// StartCluster starts a cluster; its first store leads.
func StartCluster(t *testing.T, canCompact bool) (*Cluster, *PD) {
	// In batches, requests have another form.
	t.Cleanup(config.UpdateGlobal(func(conf *config.Config) { conf.TiKVClient.MaxBatchSize = 0 }))
	cluster := &Cluster{Cannot: map[string]bool{}}
	for range 3 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		store := &Store{Cluster: cluster, Address: listener.Addr().String()}
		server := grpc.NewServer()
		tikvpb.RegisterTikvServer(server, store)
		if canCompact {
			debugpb.RegisterDebugServer(server, &fakeDebug{cluster: cluster})
		}
		go server.Serve(listener)
		t.Cleanup(server.Stop)
		cluster.Stores = append(cluster.Stores, store)
	}
	placement := &PD{Cluster: cluster}
	cluster.KV = placement.Connect(t)
	return cluster, placement
}

// Connect returns a new connection to the cluster.
func (p *PD) Connect(t *testing.T) *txnkv.Client {
	connection, err := tikv.NewTestTiKVStore(tikv.NewRPCClient(), p, nil, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { connection.Close() })
	return &txnkv.Client{KVStore: connection}
}
