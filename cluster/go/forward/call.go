// Package forward forwards gRPC calls without decoding their frames. The relay and the tap are built on it.
package forward

import (
	"context"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// A Call is one gRPC call that has arrived, with the connection to its receiver.
type Call struct {
	Method    string
	Headers   metadata.MD
	in        grpc.ServerStream
	conn      *grpc.ClientConn
	answering sync.Mutex
}

// NewCall accepts a call whose receiver is behind `conn`.
func NewCall(in grpc.ServerStream, conn *grpc.ClientConn) *Call {
	c := &Call{in: in, conn: conn}
	c.Method, _ = grpc.MethodFromServerStream(in)
	c.Headers, _ = metadata.FromIncomingContext(in.Context())
	c.Headers.Delete("grpc-accept-encoding") // gRPC adds those that we can read
	return c
}

// Next returns the sender's next frame, or io.EOF after the last.
func (c *Call) Next() ([]byte, error) {
	var frame []byte
	err := c.in.RecvMsg(&frame)
	return frame, err
}

// Answer sends a frame to the sender. Several goroutines may call it.
func (c *Call) Answer(frame []byte) error {
	c.answering.Lock()
	defer c.answering.Unlock()
	return c.in.SendMsg(frame)
}

// Ask passes a unary call on, also after the sender has gone. If `isSent` is false, the frame never left.
func (c *Call) Ask(ctx context.Context, frame []byte) (answer []byte, isSent bool, err error) {
	out, err := c.conn.NewStream(metadata.NewOutgoingContext(ctx, c.Headers), &grpc.StreamDesc{}, c.Method)
	if err != nil {
		return nil, false, err
	}
	if err = out.SendMsg(frame); err == nil {
		err = out.RecvMsg(&answer)
	}
	return answer, true, err
}

// Forward sends the frames of `next` to the receiver, gives its answers to `pass`, and returns its status.
func (c *Call) Forward(ctx context.Context, next func() ([]byte, error), pass func([]byte) error) error {
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(ctx, c.Headers))
	defer cancel()
	out, err := c.conn.NewStream(ctx, AnyStream(), c.Method)
	if err != nil {
		return err
	}
	go func() {
		frame, err := next()
		for ; err == nil; frame, err = next() {
			if out.SendMsg(frame) != nil {
				return // RecvMsg gets the reason
			}
		}
		if err == io.EOF {
			out.CloseSend()
		} else {
			cancel() // a snapshot that broke off must not look complete
		}
	}()
	for {
		var answer []byte
		if err := out.RecvMsg(&answer); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := pass(answer); err != nil {
			return err
		}
	}
}
