package access

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/txnkv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// timelessPD names its leader, but gives no timestamp. It counts the connections that are open.
type timelessPD struct {
	pdpb.UnimplementedPDServer
	net.Listener
	open atomic.Int64
}

type countedConn struct {
	net.Conn
	open     *atomic.Int64
	isClosed atomic.Bool
}

func (c *countedConn) Close() error {
	if !c.isClosed.Swap(true) {
		c.open.Add(-1)
	}
	return c.Conn.Close()
}

func (p *timelessPD) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	p.open.Add(1)
	return &countedConn{Conn: conn, open: &p.open}, nil
}

func (p *timelessPD) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	leader := &pdpb.Member{MemberId: 1, ClientUrls: []string{"http://" + p.Addr().String()}}
	return &pdpb.GetMembersResponse{Header: &pdpb.ResponseHeader{ClusterId: 1}, Leader: leader, Members: []*pdpb.Member{leader}}, nil
}

func (p *timelessPD) GetClusterInfo(context.Context, *pdpb.GetClusterInfoRequest) (*pdpb.GetClusterInfoResponse, error) {
	modes := []pdpb.ServiceMode{pdpb.ServiceMode_PD_SVC_MODE}
	return &pdpb.GetClusterInfoResponse{Header: &pdpb.ResponseHeader{ClusterId: 1}, ServiceModes: modes}, nil
}

func (p *timelessPD) Tso(stream pdpb.PD_TsoServer) error {
	_, _ = stream.Recv()
	return status.Error(codes.Unknown, "no timestamp")
}

// connectionsLeftBy lets an attempt fail, and returns how many connections stay open for the given time.
func connectionsLeftBy(t *testing.T, connect func([]string) (*txnkv.Client, error), patience time.Duration) int64 {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	pd, server := &timelessPD{Listener: listener}, grpc.NewServer()
	pdpb.RegisterPDServer(server, pd)
	go server.Serve(pd)
	t.Cleanup(server.Stop)
	if _, err := connect([]string{listener.Addr().String()}); err == nil {
		t.Fatal("it has connected without a timestamp")
	}
	for end := time.Now().Add(patience); pd.open.Load() > 0 && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	return pd.open.Load()
}

func TestAFailedAttemptLeavesNoConnectionToPD(t *testing.T) {
	if left := connectionsLeftBy(t, Settings{}.Connect, time.Minute); left != 0 {
		t.Fatalf("%d connections are open", left)
	}
}

// If this fails, client-go has mended the leak: remove the trial from Connect, and give the finding its fix.
func TestClientGoLeavesItsConnectionsOpen(t *testing.T) {
	connect := func(pd []string) (*txnkv.Client, error) { return txnkv.NewClient(pd) }
	if left := connectionsLeftBy(t, connect, time.Second); left == 0 {
		t.Fatal("no connection is open")
	}
}
