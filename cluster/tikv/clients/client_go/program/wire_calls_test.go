package main

import (
	"context"
	"net"
	"strings"
	"testing"

	pb "github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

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
	return stream.Send(&pdpb.TsoResponse{Count: 2, Timestamp: &pdpb.Timestamp{Logical: laterTS}})
}

type batchingStore struct{ fakeStore }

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
				found := surely(s.KvBatchGet(stream.Context(), read))
				answer.Cmd = &tikvpb.BatchCommandsResponse_Response_BatchGet{BatchGet: found}
			}
			answers.Responses = append(answers.Responses, answer)
		}
		stream.Send(answers)
	}
}

func surely[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestAFrontPassesCallsBatchesAndErrors(t *testing.T) {
	listener := surely(net.Listen("tcp", "127.0.0.1:0"))
	server, ctx, d := grpc.NewServer(), t.Context(), newDialogue()
	pdpb.RegisterPDServer(server, &loneServer{address: listener.Addr().String()})
	tikvpb.RegisterTikvServer(server, &batchingStore{fakeStore{cluster: &fakeCluster{}, address: "value"}})
	go server.Serve(listener)
	defer server.Stop()
	front := surely(d.fronts.AddressFor(listener.Addr().String()))
	conn := surely(grpc.NewClient(front, grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer conn.Close()
	placement, store := pdpb.NewPDClient(conn), tikvpb.NewTikvClient(conn)

	expectText(t, surely(placement.GetMembers(ctx, &pdpb.GetMembersRequest{})).Leader.ClientUrls[0], "http://"+front)
	expectText(t, surely(placement.GetStore(ctx, &pdpb.GetStoreRequest{})).Store.Address, front)
	surely(surely(placement.Tso(ctx)).Recv())
	expectText(t, d.report(question{ask: "timestamp", ts: laterTS - 1})["seen"], "true")
	expectText(t, d.report(question{ask: "timestamp", ts: laterTS - 2})["seen"], "false")

	read := &pb.BatchGetRequest{Version: ownTS, Keys: letters("a")}
	expectText(t, string(surely(store.KvBatchGet(ctx, read)).Pairs[0].Value), "value")
	batches := surely(store.BatchCommands(ctx))
	batches.Send(&tikvpb.BatchCommandsRequest{RequestIds: []uint64{7, 8}, Requests: []*tikvpb.BatchCommandsRequest_Request{
		{Cmd: &tikvpb.BatchCommandsRequest_Request_BatchGet{BatchGet: read}}, {},
	}})
	hasValue := map[uint64]bool{}
	for range 2 {
		answer := surely(batches.Recv())
		hasValue[answer.RequestIds[0]] = strings.Contains(answer.String(), "value")
	}
	expectText(t, hasValue, "map[7:true 8:false]")
	expectText(t, len(d.report(question{ask: "snapshot", ts: ownTS})["reads"].([]any)), "2")

	_, err := store.KvGet(ctx, &pb.GetRequest{})
	expectText(t, status.Code(err), "Unimplemented")
	server.Stop()
	_, err = batches.Recv()
	expectText(t, status.Code(err), "Unavailable")
}
