package stalls

import (
	"cmp"
	"encoding/json"
	"io"
	"net"
	"path"
	"sync"
	"testing"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/tikvtest"
)

var ours = keyspace{prefix: []byte("x\x00\x00\x01")}

// script has the answer to each gRPC method: a message, an error or a handler. The default is an empty message.
type script map[string]any

// bench is Serve with one scripted server.
type bench struct {
	server   *grpc.Server
	address  string
	requests *json.Encoder
	replies  *json.Decoder
	mu       sync.Mutex
	methods  []string
}

func start(t *testing.T, answers script, isRaw bool) *bench {
	in, requests := io.Pipe()
	replies, out := io.Pipe()
	b := &bench{address: "127.0.0.1:0", requests: json.NewEncoder(requests), replies: json.NewDecoder(replies)}
	b.listen(t, answers)
	go func() { out.CloseWithError(Serve(in, out, nil, access.Settings{Raw: isRaw})) }()
	t.Cleanup(func() { requests.Close() })
	b.requests.Encode(setup{1, ours.prefix})
	return b
}

func (b *bench) listen(t *testing.T, answers script) {
	listener := tikvtest.Surely(net.Listen("tcp", b.address))
	b.address = listener.Addr().String()
	b.server = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		b.mu.Lock()
		b.methods = append(b.methods, path.Base(method))
		b.mu.Unlock()
		switch answer := answers[path.Base(method)].(type) {
		case nil:
			return stream.SendMsg(&emptypb.Empty{})
		case error:
			return answer
		case func(grpc.ServerStream) error:
			return answer(stream)
		default:
			return stream.SendMsg(answer)
		}
	}))
	go b.server.Serve(listener)
	t.Cleanup(b.server.Stop)
}

func (b *bench) ask(r request) (answer reply) {
	r.Address, r.LimitMS = b.address, cmp.Or(r.LimitMS, 60_000)
	b.requests.Encode(r)
	b.replies.Decode(&answer)
	return answer
}

func TestOutcomesAndTheirRequests(t *testing.T) {
	region := func(e errorpb.Error) script { return script{"KvGet": &kvrpcpb.GetResponse{RegionError: &e}} }
	key := func(e kvrpcpb.KeyError) script { return script{"KvGet": &kvrpcpb.GetResponse{Error: &e}} }
	prewrite := func(r kvrpcpb.PrewriteResponse) script { return script{"KvPrewrite": &r} }
	conflict := []*kvrpcpb.KeyError{{Conflict: &kvrpcpb.WriteConflict{}}}
	unsynced := &errorpb.Error{MaxTimestampNotSynced: &errorpb.MaxTimestampNotSynced{}}
	disabled := &debugpb.GetRegionReadProgressResponse{Error: "resolved-ts is not enabled"}
	lost := status.Error(codes.Unavailable, "EOF")
	for _, each := range []struct {
		op      string
		answers script
		want    string
	}{
		{"write", prewrite(kvrpcpb.PrewriteResponse{OnePcCommitTs: 9}), "[served [KvGet KvPrewrite]]"},
		{"write", nil, "[served [KvGet KvPrewrite KvBatchRollback]]"},
		{"write", prewrite(kvrpcpb.PrewriteResponse{Errors: conflict}), "[served [KvGet KvPrewrite]]"},
		{"write", prewrite(kvrpcpb.PrewriteResponse{RegionError: unsynced}), "[refused [KvGet KvPrewrite]]"},
		{"write", region(errorpb.Error{NotLeader: &errorpb.NotLeader{}}), "[not-leader [KvGet]]"},
		{"write", region(errorpb.Error{EpochNotMatch: &errorpb.EpochNotMatch{}}), "[stale-route [KvGet]]"},
		{"write", region(errorpb.Error{Message: "invalid max_ts update: 9"}), "[unsupported [KvGet]]"},
		{"write", key(kvrpcpb.KeyError{Abort: "Error(InvalidKeyMode {"}), "[unsupported [KvGet]]"},
		{"write", script{"KvGet": status.Error(codes.Unimplemented, "")}, "[unsupported [KvGet]]"},
		{"lock", key(kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{}}), "[locked [KvGet]]"},
		{"lock", nil, "[served [KvGet KvPessimisticLock KVPessimisticRollback]]"},
		{"lock", script{"KvPessimisticLock": lost}, "[unreachable [KvGet KvPessimisticLock KVPessimisticRollback]]"},
		{"ping", region(errorpb.Error{RegionNotFound: &errorpb.RegionNotFound{}}), "[served [KvGet]]"},
		{"resolved-ts", script{"GetRegionReadProgress": disabled}, "[unsupported [GetRegionReadProgress]]"},
		{"routes", script{"ScanRegions": status.Error(codes.Unavailable, "not leader")}, "[not-leader [ScanRegions]]"},
	} {
		b := start(t, each.answers, false)
		outcome := b.ask(request{Op: each.op}).Outcome
		tikvtest.ExpectText(t, []any{outcome, b.methods}, each.want)
	}
}

func TestASafeTimestampIsThatOfTheReplicaAndNotOfItsResolver(t *testing.T) {
	b := start(t, script{"GetRegionReadProgress": &debugpb.GetRegionReadProgressResponse{
		RegionReadProgressExist: true, SafeTs: 7, ResolvedTs: 9, DurationToLastConsumeLeaderMs: 1<<64 - 1,
	}}, false)
	answer := b.ask(request{Op: "safe-ts"})
	tikvtest.ExpectText(t, []any{answer.Outcome, answer.TS, answer.SilentMS}, "[served 7 9223372036854775807]")
	tikvtest.ExpectText(t, b.methods, "[GetRegionReadProgress]")
}

func TestRawKeysGetNoTransactionalCall(t *testing.T) {
	b := start(t, nil, true)
	ops := []string{"ping", "write", "read", "lock", "oldest-lock", "resolved-ts", "records"}
	outcomes := tikvtest.Mapped(ops, func(op string) string { return b.ask(request{Op: op}).Outcome })
	tikvtest.ExpectText(t, outcomes, "[served served served unsupported unsupported unsupported unsupported]")
	tikvtest.ExpectText(t, b.methods, "[RawGet RawGet RawDelete RawGet]")
}

func TestARequestThatHangsDelaysNoOther(t *testing.T) {
	b := start(t, script{"KvGet": func(grpc.ServerStream) error { <-t.Context().Done(); return nil }}, false)
	b.requests.Encode(request{ID: 1, Op: "write", Address: b.address, LimitMS: 60_000})
	tikvtest.WantEqual(t, b.ask(request{ID: 2, Op: "member"}).ID, 2)
	tikvtest.WantEqual(t, b.ask(request{Op: "write", LimitMS: 20}).Outcome, timeout)
}

func TestAServerThatReturnsIsReached(t *testing.T) {
	b := start(t, nil, false)
	tikvtest.WantEqual(t, b.ask(request{Op: "ping"}).Outcome, served)
	b.server.Stop()
	tikvtest.WantEqual(t, b.ask(request{Op: "ping"}).Outcome, unreachable)
	b.listen(t, nil)
	for b.ask(request{Op: "ping"}).Outcome != served {
	}
}

func TestAFollowerOfPDNamesTheLeader(t *testing.T) {
	refusal := status.Error(codes.Unknown, "requested pd is not leader of cluster")
	b := start(t, script{"Tso": refusal, "Status": &etcdserverpb.StatusResponse{Leader: 5}}, false)
	answer := b.ask(request{Op: "timestamp"})
	tikvtest.ExpectText(t, []any{answer.Outcome, answer.Leader}, "[not-leader 5]")
}

func TestRoutesEndWithTheKeyspaceAndKnowJointConsensus(t *testing.T) {
	peers := []*metapb.Peer{
		{Id: 11, StoreId: 1}, {Id: 12, StoreId: 2, Role: metapb.PeerRole_Learner},
		{Id: 13, StoreId: 3, Role: metapb.PeerRole_IncomingVoter, IsWitness: true},
		{Id: 14, StoreId: 4, Role: metapb.PeerRole_DemotingVoter},
	}
	middle, end := ours.border(ours.full([]byte{9})), ours.border(ours.fullEnd(nil))
	b := start(t, script{"ScanRegions": &pdpb.ScanRegionsResponse{Regions: []*pdpb.Region{
		{Region: &metapb.Region{Id: 6, EndKey: middle, Peers: peers[:2]}, Leader: peers[0]},
		{Region: &metapb.Region{Id: 7, StartKey: middle, EndKey: end, Peers: peers}, PendingPeers: peers[3:]},
		{Region: &metapb.Region{Id: 8, StartKey: end}},
	}}}, false)
	tikvtest.ExpectText(t, b.ask(request{Op: "routes"}).Regions,
		"[{6 [] [9] [0 0] 1 map[1:11 2:12] [[1]] false []} "+
			"{7 [9] [] [0 0] 0 map[1:11 2:12 3:13 4:14] [[1 3] [1 4]] true [3]}]")
}

func TestTheOldestOfManyLocksIsFound(t *testing.T) {
	b := start(t, script{"KvScanLock": func(stream grpc.ServerStream) error {
		var asked kvrpcpb.ScanLockRequest
		var found kvrpcpb.ScanLockResponse
		stream.RecvMsg(&asked)
		for ts := asked.MaxVersion; ts >= 5 && len(found.Locks) < int(asked.Limit); ts-- {
			found.Locks = append(found.Locks, &kvrpcpb.LockInfo{Key: ours.full([]byte("k")), LockVersion: ts})
		}
		return stream.SendMsg(&found)
	}}, false)
	var lock kvrpcpb.LockInfo
	lock.Unmarshal(b.ask(request{Op: "oldest-lock", TS: 3000}).Lock.Details)
	tikvtest.ExpectText(t, []any{lock.LockVersion, string(lock.Key)}, "[5 k]")
}

func TestALockIsUntriedUntilTheClientHasConnected(t *testing.T) {
	young := call{Lock: ours.ofLock(kvrpcpb.LockInfo{LockTtl: 1 << 50}).Lock.Details}
	var locks resolver
	tikvtest.WantEqual(t, locks.resolve(young, t.Context()).LockState, "untried")
	cluster, _ := tikvtest.StartCluster(t, false)
	locks.client.Store(cluster.KV)
	tikvtest.WantEqual(t, locks.resolve(young, t.Context()).LockState, "alive")
}
