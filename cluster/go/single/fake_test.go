package single

import (
	"context"
	"encoding/json"
	"net"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
)

const fakeNowMS = 1_800_000_000_000

// fake is a PD whose time stands still, and its only store.
type fake struct {
	sync.Mutex
	address  string
	start    []byte                   // of the only region that it reports
	refusals []*errorpb.Error         // for the next reads
	reads    []*kvrpcpb.GetRequest    // that it has got
	waiters  []*deadlock.WaitForEntry // each waits until `release` closes
	release  chan struct{}
	batches  chan *cdcpb.ChangeDataEvent // for the feed; nil ends its stream

	feedRequests chan *cdcpb.ChangeDataRequest // if set, the feed answers its requests instead of sending batches
	scan         *cdcpb.ChangeDataEvent        // its answer to a registration; nil for none
}

type fakePD struct {
	*fake
	pdpb.UnimplementedPDServer
	keyspacepb.UnimplementedKeyspaceServer
}

type fakeStore struct {
	*fake
	tikvpb.UnimplementedTikvServer
	cdcpb.UnimplementedChangeDataServer
}

// newFake returns a fake cluster, and a lane whose lead is too long for any test to fall behind.
func newFake(t *testing.T, keyspace string) (*fake, *lane) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	expect(t, err, nil)
	f := &fake{address: listener.Addr().String(), release: make(chan struct{}), batches: make(chan *cdcpb.ChangeDataEvent, 99)}
	server, pd, store := grpc.NewServer(), &fakePD{fake: f}, &fakeStore{fake: f}
	pdpb.RegisterPDServer(server, pd)
	keyspacepb.RegisterKeyspaceServer(server, pd)
	tikvpb.RegisterTikvServer(server, store)
	cdcpb.RegisterChangeDataServer(server, store)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	l := newLane([]string{f.address}, keyspace)
	l.lead = 1000 * time.Second
	return f, l
}

func (f *fake) refuse(refusals ...*errorpb.Error) {
	f.Lock()
	defer f.Unlock()
	f.refusals = refusals
}

func (f *fake) lastRead() *kvrpcpb.GetRequest {
	f.Lock()
	defer f.Unlock()
	return f.reads[len(f.reads)-1]
}

func (f *fakePD) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	return &pdpb.GetMembersResponse{Leader: &pdpb.Member{ClientUrls: []string{"http://" + f.address}}}, nil
}

func (f *fakePD) Tso(stream pdpb.PD_TsoServer) error {
	return stream.Send(&pdpb.TsoResponse{Timestamp: &pdpb.Timestamp{Physical: fakeNowMS}})
}

func (f *fakePD) GetRegion(context.Context, *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	f.Lock()
	defer f.Unlock()
	return &pdpb.GetRegionResponse{Region: &metapb.Region{Id: 7, StartKey: f.start}, Leader: &metapb.Peer{StoreId: 1}}, nil
}

func (f *fakePD) GetStore(context.Context, *pdpb.GetStoreRequest) (*pdpb.GetStoreResponse, error) {
	return &pdpb.GetStoreResponse{Store: &metapb.Store{Address: f.address}}, nil
}

func (f *fakePD) LoadKeyspace(context.Context, *keyspacepb.LoadKeyspaceRequest) (*keyspacepb.LoadKeyspaceResponse, error) {
	return &keyspacepb.LoadKeyspaceResponse{Keyspace: &keyspacepb.KeyspaceMeta{Id: 0x102}}, nil
}

func (f *fakeStore) SplitRegion(_ context.Context, r *kvrpcpb.SplitRegionRequest) (*kvrpcpb.SplitRegionResponse, error) {
	f.Lock()
	defer f.Unlock()
	f.start = encoded(r.SplitKeys[0])
	return &kvrpcpb.SplitRegionResponse{}, nil
}

func (f *fakeStore) KvPrewrite(context.Context, *kvrpcpb.PrewriteRequest) (*kvrpcpb.PrewriteResponse, error) {
	return &kvrpcpb.PrewriteResponse{}, nil
}

func (f *fakeStore) KvGet(_ context.Context, r *kvrpcpb.GetRequest) (*kvrpcpb.GetResponse, error) {
	f.Lock()
	defer f.Unlock()
	f.reads = append(f.reads, r)
	if len(f.refusals) == 0 {
		return &kvrpcpb.GetResponse{Value: []byte("v"), CommitTs: r.Version}, nil
	}
	refusal := f.refusals[0]
	f.refusals = f.refusals[1:]
	return &kvrpcpb.GetResponse{RegionError: refusal}, nil
}

func (f *fakeStore) KvPessimisticLock(_ context.Context, r *kvrpcpb.PessimisticLockRequest) (*kvrpcpb.PessimisticLockResponse, error) {
	if r.WaitTimeout > 0 {
		f.Lock()
		f.waiters = append(f.waiters, &deadlock.WaitForEntry{Txn: r.StartVersion})
		f.Unlock()
		<-f.release
	}
	return &kvrpcpb.PessimisticLockResponse{NotFounds: []bool{true}}, nil
}

func (f *fakeStore) GetLockWaitInfo(context.Context, *kvrpcpb.GetLockWaitInfoRequest) (*kvrpcpb.GetLockWaitInfoResponse, error) {
	f.Lock()
	defer f.Unlock()
	return &kvrpcpb.GetLockWaitInfoResponse{Entries: f.waiters}, nil
}

func (f *fakeStore) EventFeed(stream cdcpb.ChangeData_EventFeedServer) error {
	for f.feedRequests != nil {
		request, err := stream.Recv()
		if err != nil {
			return nil
		}
		f.feedRequests <- request
		if request.GetDeregister() != nil {
			ended := &cdcpb.Event_Error{Error: &cdcpb.Error{RegionNotFound: &errorpb.RegionNotFound{}}}
			_ = stream.Send(&cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{{Event: ended}}})
		} else if f.scan != nil {
			_ = stream.Send(f.scan)
		}
	}
	for {
		select {
		case batch := <-f.batches:
			if batch == nil || stream.Send(batch) != nil {
				return nil
			}
		case <-stream.Context().Done():
			return nil
		}
	}
}

func parse(line string) (parsed message) {
	if err := exactDecoder(strings.NewReader(line)).Decode(&parsed); err != nil {
		panic(err)
	}
	return parsed
}

func try(l *lane, call, request string) error {
	_, err := l.answer(ask{Call: call, Request: parse(request)})
	return err
}

func do(t *testing.T, l *lane, call, request string) message {
	t.Helper()
	answer, err := l.answer(ask{Call: call, Request: parse(request)})
	expect(t, err, nil)
	return answer
}

func expect(t *testing.T, got, wanted any) {
	t.Helper()
	if !reflect.DeepEqual(got, wanted) {
		t.Fatalf("got %v, wanted %v", got, wanted)
	}
}

func expectJSON(t *testing.T, got message, wanted string) {
	t.Helper()
	line, _ := json.Marshal(got)
	expect(t, parse(string(line)), parse(wanted))
}

func expectError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Fatalf("got the error %v, wanted one with %q", err, part)
	}
}
