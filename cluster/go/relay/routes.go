package relay

import (
	"compress/zlib"
	"context"
	"io"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"quorumquake.invalid/client-go/forward"
)

const mostLate = 1 << 16 // released messages that wait for one link; further ones are lost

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
	conn := forward.Connect(l.to, func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, l) })
	r := &route{l, conn, make(chan *lateFrame, mostLate)}
	go r.deliverLate()
	return r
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
		if out, err := r.conn.NewStream(ctx, forward.AnyStream(), frame.method); err == nil {
			streams[frame.method] = out
			out.SendMsg(frame.data)
			go func() {
				for out.RecvMsg(new([]byte)) == nil { // gRPC frees a stream only after its status was read
				}
			}()
		}
	}
}

// deflate is the value of TiKV's server.grpc-compression-type that Go's gRPC lacks.
type deflate struct{}

func (deflate) Name() string                                   { return "deflate" }
func (deflate) Compress(out io.Writer) (io.WriteCloser, error) { return zlib.NewWriter(out), nil }
func (deflate) Decompress(in io.Reader) (io.Reader, error)     { return zlib.NewReader(in) }
