package relay

import (
	"bytes"
	"context"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	raftMethod        = "/tikvpb.Tikv/Raft"
	batchMethod       = "/tikvpb.Tikv/BatchRaft"
	snapshotMethod    = "/tikvpb.Tikv/Snapshot"
	checkLeaderMethod = "/tikvpb.Tikv/CheckLeader"

	releasedCallLimit = 30 * time.Second // for the receiver to answer a call that was held
)

var (
	anyStream = &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	errLost   = status.Error(codes.Unavailable, "quorumquake has lost this call")
)

// A call is one gRPC call from a store to another store.
type call struct {
	route   *route
	rules   *rules
	method  string
	headers metadata.MD
	in      grpc.ServerStream
}

// handle passes a call of any method on to its receiver.
func (r *relay) handle(_ any, in grpc.ServerStream) error {
	caller, _ := peer.FromContext(in.Context())
	c := call{route: r.routeOf(caller.Addr.(link)), rules: &r.rules, in: in}
	c.method, _ = grpc.MethodFromServerStream(in)
	c.headers, _ = metadata.FromIncomingContext(in.Context())
	c.headers.Delete("grpc-accept-encoding") // gRPC adds those that we can read
	switch c.method {
	case raftMethod, batchMethod:
		return c.forward(in.Context(), c.nextPassing)
	case snapshotMethod:
		return c.forwardWhole(readSnapshot)
	case checkLeaderMethod:
		return c.forwardWhole(readCheckLeader)
	}
	return c.forward(in.Context(), c.next)
}

func (c *call) next() ([]byte, error) {
	var frame []byte
	err := c.in.RecvMsg(&frame)
	return frame, err
}

// nextPassing returns the next frame of a stream of Raft messages, without those that a rule loses or holds.
func (c *call) nextPassing() ([]byte, error) {
	for {
		frame, err := c.next()
		if err != nil || c.rules.areEmpty() {
			return frame, err
		}
		if c.method == batchMethod {
			if kept := filterBatch(frame, c.passes); len(kept) > 0 {
				return kept, nil
			}
		} else if c.passes(frame, frame) {
			return frame, nil
		}
	}
}

// passes asks the rules about one Raft message. If they hold it, `frame` is sent later.
func (c *call) passes(raft, frame []byte) bool {
	m, isKnown := readRaft(raft)
	m.link = c.route.link
	m.size = len(frame)
	late := lateFrame{c.method, c.headers, bytes.Clone(frame)} // a copy, which does not keep its whole batch in memory
	return !isKnown || c.rules.decide(m, func() { c.route.sendLate(late) }) == passed
}

// forwardWhole treats a whole call as one message, which `read` recognises by the first frame.
func (c *call) forwardWhole(read func([]byte) (message, bool)) error {
	if c.rules.areEmpty() {
		return c.forward(c.in.Context(), c.next)
	}
	var frames [][]byte
	size := 0
	for {
		frame, err := c.next()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		frames = append(frames, frame)
		size += len(frame)
	}
	if len(frames) == 0 {
		return c.forward(c.in.Context(), oneByOne(frames))
	}
	m, isKnown := read(frames[0])
	m.link = c.route.link
	m.size = size
	released := make(chan struct{})
	if isKnown {
		switch c.rules.decide(m, func() { close(released) }) {
		case lost:
			return errLost
		case held:
			<-released
			ctx, cancel := context.WithTimeout(context.Background(), releasedCallLimit) // the sender may be gone
			defer cancel()
			return c.forward(ctx, oneByOne(frames))
		}
	}
	return c.forward(c.in.Context(), oneByOne(frames))
}

func oneByOne(frames [][]byte) func() ([]byte, error) {
	return func() ([]byte, error) {
		if len(frames) == 0 {
			return nil, io.EOF
		}
		first := frames[0]
		frames = frames[1:]
		return first, nil
	}
}

// forward sends the frames of `next` to the receiver, and the receiver's answers and status to the sender.
func (c *call) forward(ctx context.Context, next func() ([]byte, error)) error {
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(ctx, c.headers))
	defer cancel()
	out, err := c.route.conn.NewStream(ctx, anyStream, c.method)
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
		if err := c.in.SendMsg(answer); err != nil {
			return err
		}
	}
}
