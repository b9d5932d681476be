package tap

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/audit"
	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/tikvtest"
)

const ownTS = 10_000 << 18

// loneServer is a PD and its only store at one address.
type loneServer struct {
	pdpb.UnimplementedPDServer
	address string
}

func (s *loneServer) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	return &pdpb.GetMembersResponse{Leader: &pdpb.Member{ClientUrls: []string{"http://" + s.address}}}, nil
}

func (s *loneServer) GetStore(context.Context, *pdpb.GetStoreRequest) (*pdpb.GetStoreResponse, error) {
	return &pdpb.GetStoreResponse{Store: &metapb.Store{Address: s.address}}, nil
}

func (s *loneServer) Tso(stream pdpb.PD_TsoServer) error {
	return stream.Send(&pdpb.TsoResponse{Count: 2, Timestamp: &pdpb.Timestamp{Logical: ownTS}})
}

type batchingStore struct{ tikvtest.Store }

func (s *batchingStore) BatchCommands(stream tikvpb.Tikv_BatchCommandsServer) error {
	for {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		answers := &tikvpb.BatchCommandsResponse{RequestIds: batch.RequestIds}
		for _, each := range batch.Requests {
			answer := &tikvpb.BatchCommandsResponse_Response{}
			if read := each.GetBatchGet(); read != nil {
				found := tikvtest.Surely(s.KvBatchGet(stream.Context(), read))
				answer.Cmd = &tikvpb.BatchCommandsResponse_Response_BatchGet{BatchGet: found}
			}
			answers.Responses = append(answers.Responses, answer)
		}
		stream.Send(answers)
	}
}

func TestAFrontPassesCallsBatchesAndErrors(t *testing.T) {
	listener := tikvtest.Surely(net.Listen("tcp", "127.0.0.1:0"))
	server, ctx, d := grpc.NewServer(), t.Context(), New(faults.NewSwitchboard(), nil)
	pdpb.RegisterPDServer(server, &loneServer{address: listener.Addr().String()})
	tikvpb.RegisterTikvServer(server, &batchingStore{tikvtest.Store{Cluster: &tikvtest.Cluster{}, Address: "value"}})
	go server.Serve(listener)
	defer server.Stop()
	front := tikvtest.Surely(d.fronts.addressFor(listener.Addr().String()))
	conn := tikvtest.Surely(grpc.NewClient(front, grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer conn.Close()
	ask := func(q audit.Question) audit.Fields { return tikvtest.Surely(d.book.Answer(q)).Fields }
	placement, store := pdpb.NewPDClient(conn), tikvpb.NewTikvClient(conn)

	members := tikvtest.Surely(placement.GetMembers(ctx, &pdpb.GetMembersRequest{}))
	tikvtest.ExpectText(t, members.Leader.ClientUrls[0], "http://"+front)
	tikvtest.ExpectText(t, tikvtest.Surely(placement.GetStore(ctx, &pdpb.GetStoreRequest{})).Store.Address, front)
	tikvtest.Surely(tikvtest.Surely(placement.Tso(ctx)).Recv())
	tikvtest.ExpectText(t, ask(audit.Question{Ask: "timestamp", TS: ownTS - 1})["seen"], "true")
	tikvtest.ExpectText(t, ask(audit.Question{Ask: "timestamp", TS: ownTS - 2})["seen"], "false")

	read := &pb.BatchGetRequest{Version: ownTS, Keys: [][]byte{[]byte("a")}}
	tikvtest.ExpectText(t, string(tikvtest.Surely(store.KvBatchGet(ctx, read)).Pairs[0].Value), "value")
	batches := tikvtest.Surely(store.BatchCommands(ctx))
	batches.Send(&tikvpb.BatchCommandsRequest{RequestIds: []uint64{7, 8}, Requests: []*tikvpb.BatchCommandsRequest_Request{
		{Cmd: &tikvpb.BatchCommandsRequest_Request_BatchGet{BatchGet: read}}, {},
	}})
	hasValue := map[uint64]bool{}
	for range 2 {
		answer := tikvtest.Surely(batches.Recv())
		hasValue[answer.RequestIds[0]] = strings.Contains(answer.String(), "value")
	}
	tikvtest.ExpectText(t, hasValue, "map[7:true 8:false]")
	tikvtest.ExpectText(t, len(ask(audit.Question{Ask: "snapshot", TS: ownTS})["reads"].([]any)), "2")

	_, err := store.KvGet(ctx, &pb.GetRequest{})
	tikvtest.ExpectText(t, status.Code(err), "Unimplemented")
	server.Stop()
	_, err = batches.Recv()
	tikvtest.ExpectText(t, status.Code(err), "Unavailable")
}

func TestTappedCommitsAreOnlyDelayedLostOrLateAndAlwaysCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		board, kinds := faults.NewSwitchboard(), map[string]bool{}
		board.Disturb(t.Context(), &protocol.Request{Seed: 1}, &protocol.Reply{})
		for range 300 {
			d, sent, key := New(board, nil), 0, []byte("a")
			d.book.Answer(audit.Question{Ask: "open", Linger: time.Minute})
			prewrite := &pb.PrewriteRequest{
				StartVersion: ownTS, PrimaryLock: key, Mutations: []*pb.Mutation{{Key: key}}, UseAsyncCommit: true, LockTtl: 3000,
			}
			go d.pass(t.Context(), "store", prewrite, func(context.Context, rpc.Message) (rpc.Message, bool, error) {
				sent++
				return &pb.PrewriteResponse{MinCommitTs: ownTS + 1}, true, nil
			})
			synctest.Wait()
			report := tikvtest.Surely(d.book.Answer(audit.Question{Ask: "transaction", TS: ownTS, Outcome: "failed"}))
			for _, each := range report.Faults {
				kinds[each.Fault] = true
			}
			time.Sleep(faults.LateBound)
			synctest.Wait()
			tikvtest.ExpectText(t, []any{report.Fields["may_commit"], sent}, "[true 1]")
		}
		tikvtest.ExpectText(t, kinds, "map[delayed:true late:true lost:true]")
	})
}

func TestARequestAfterTheEndOfItsTransactionIsLost(t *testing.T) {
	d := New(faults.NewSwitchboard(), nil)
	d.book.Answer(audit.Question{Ask: "transaction", TS: ownTS, Outcome: "failed"})
	_, err := d.pass(t.Context(), "store", &pb.PrewriteRequest{StartVersion: ownTS}, nil)
	tikvtest.WantEqual(t, err, errEnded)
}
