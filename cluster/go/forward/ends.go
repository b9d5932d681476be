package forward

import (
	"bytes"
	"context"
	"math"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/encoding/gzip" // TiKV compresses CheckLeader
	"google.golang.org/grpc/keepalive"
)

const (
	redialPause = 200 * time.Millisecond // short, so that forwarding does not prolong a partition
	dialLimit   = 5 * time.Second        // two round trips under the longest delay that the nemesis draws
	windowSize  = 2 << 20                // as in TiKV; a fixed window also spares the pings that would measure one
)

// AnyStream describes a stream that can carry a call of any method.
func AnyStream() *grpc.StreamDesc { return &grpc.StreamDesc{ClientStreams: true, ServerStreams: true} }

// NewServer returns a gRPC server that gives the calls of all methods to `handle`, with their frames as they are.
func NewServer(handle grpc.StreamHandler) *grpc.Server {
	return grpc.NewServer(grpc.UnknownServiceHandler(handle),
		grpc.ForceServerCodec(bytesCodec{}), grpc.MaxRecvMsgSize(math.MaxInt32),
		grpc.InitialWindowSize(windowSize), grpc.InitialConnWindowSize(windowSize),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Millisecond, PermitWithoutStream: true}))
}

// Connect returns a connection that carries frames as they are. It dials at the first call, and again after a fault.
func Connect(server string, dial func(context.Context, string) (net.Conn, error)) *grpc.ClientConn {
	pauses := backoff.Config{BaseDelay: redialPause, Multiplier: 1, MaxDelay: redialPause}
	conn, err := grpc.NewClient("passthrough:///"+server,
		grpc.WithContextDialer(dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: dialLimit}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}), // TiKV's
		grpc.WithInitialWindowSize(windowSize), grpc.WithInitialConnWindowSize(windowSize),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(bytesCodec{}), grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		panic(err) // only wrong options cause it
	}
	return conn
}

// bytesCodec leaves the frames of a call as they are.
type bytesCodec struct{}

func (bytesCodec) Name() string                      { return "proto" }
func (bytesCodec) Marshal(frame any) ([]byte, error) { return frame.([]byte), nil }
func (bytesCodec) Unmarshal(data []byte, frame any) error {
	*frame.(*[]byte) = bytes.Clone(data)
	return nil
}
