package relay

import (
	"bytes"
	"compress/zlib"
	"context"
	"io"
	"math"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/encoding/gzip" // TiKV compresses CheckLeader
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
)

const (
	redialPause = 200 * time.Millisecond // short, so that the relay does not prolong a partition
	dialLimit   = 5 * time.Second        // two round trips under the longest delay that the nemesis draws
	mostLate    = 1 << 16                // released messages that wait for one link; further ones are lost
	windowSize  = 2 << 20                // as in TiKV; a fixed window also spares the pings that would measure one
)

// A route is the connection on which the relay passes one link's calls on. It starts at the sender's address.
type route struct {
	link
	conn *grpc.ClientConn
	late chan *lateFrame
}

// A lateFrame has a Raft message that was held.
type lateFrame struct {
	method  string
	headers metadata.MD
	data    []byte
}

func newRoute(l link, dial dialer) *route {
	conn := connect(l.to, func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, l) })
	r := &route{l, conn, make(chan *lateFrame, mostLate)}
	go r.deliverLate()
	return r
}

// connect returns a connection that carries frames as they are. It dials at the first call, and again after a fault.
func connect(server string, dial func(context.Context, string) (net.Conn, error)) *grpc.ClientConn {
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

func (r *route) sendLate(frame lateFrame) {
	select {
	case r.late <- &frame:
	default:
	}
}

// deliverLate sends the released messages in a stream of the relay's own, so that they outlive their sender. A message
// is lost if its receiver cannot be reached.
func (r *route) deliverLate() {
	streams := map[string]grpc.ClientStream{}
	for frame := range r.late {
		if out := streams[frame.method]; out != nil && out.SendMsg(frame.data) == nil {
			continue
		}
		delete(streams, frame.method)
		ctx := metadata.NewOutgoingContext(context.Background(), frame.headers)
		if out, err := r.conn.NewStream(ctx, anyStream, frame.method); err == nil {
			streams[frame.method] = out
			out.SendMsg(frame.data)
			go func() {
				for out.RecvMsg(new([]byte)) == nil { // gRPC frees a stream only after its status was read
				}
			}()
		}
	}
}

// bytesCodec leaves the frames of a call as they are.
type bytesCodec struct{}

func (bytesCodec) Name() string                      { return "proto" }
func (bytesCodec) Marshal(frame any) ([]byte, error) { return frame.([]byte), nil }
func (bytesCodec) Unmarshal(data []byte, frame any) error {
	*frame.(*[]byte) = bytes.Clone(data)
	return nil
}

// deflate is the value of TiKV's server.grpc-compression-type that Go's gRPC lacks.
type deflate struct{}

func (deflate) Name() string                                   { return "deflate" }
func (deflate) Compress(out io.Writer) (io.WriteCloser, error) { return zlib.NewWriter(out), nil }
func (deflate) Decompress(in io.Reader) (io.Reader, error)     { return zlib.NewReader(in) }
