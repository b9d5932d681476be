package relay

import (
	"bytes"
	"context"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/forward"
)

const (
	raftMethod        = "/tikvpb.Tikv/Raft"
	batchMethod       = "/tikvpb.Tikv/BatchRaft"
	snapshotMethod    = "/tikvpb.Tikv/Snapshot"
	checkLeaderMethod = "/tikvpb.Tikv/CheckLeader"

	releasedCallLimit = 30 * time.Second // for the receiver to answer a call that was held
)

var errLost = status.Error(codes.Unavailable, "quorumquake has lost this call")

// A call is one gRPC call from a store to another store.
type call struct {
	*forward.Call
	ctx   context.Context // ends when the sender has gone
	route *route
	rules *rules
}

// handle passes a call of any method on to its receiver.
func (r *relay) handle(_ any, in grpc.ServerStream) error {
	caller, _ := peer.FromContext(in.Context())
	route := r.routeOf(caller.Addr.(link))
	c := call{forward.NewCall(in, route.conn), in.Context(), route, &r.rules}
	switch c.Method {
	case raftMethod, batchMethod:
		return c.forwardMessages()
	case snapshotMethod:
		return c.forwardWhole(readSnapshot)
	case checkLeaderMethod:
		return c.forwardWhole(readCheckLeader)
	}
	return c.Forward(in.Context(), c.Next, c.Answer)
}

// forwardMessages passes a stream of Raft messages on. Until the receiver can be reached, it loses them and keeps the
// stream open: a store whose new stream fails waits for 5 s, so a store that has restarted would hear nothing for so long.
func (c *call) forwardMessages() error {
	for {
		first, err := c.nextPassing()
		if err == io.EOF {
			return c.Forward(c.ctx, oneByOne(nil), c.Answer)
		} else if err != nil {
			return err
		}
		if !isReachable(c.ctx, c.route.conn) {
			continue
		}
		unsent := oneByOne([][]byte{first})
		return c.Forward(c.ctx, func() ([]byte, error) {
			if frame, err := unsent(); err == nil {
				return frame, nil
			}
			return c.nextPassing()
		}, c.Answer)
	}
}

// isReachable reports whether a connection is ready. It waits for the first attempt to connect, and for no later one.
func isReachable(ctx context.Context, conn *grpc.ClientConn) bool {
	for {
		state := conn.GetState()
		conn.Connect()
		if (state != connectivity.Idle && state != connectivity.Connecting) || !conn.WaitForStateChange(ctx, state) {
			return state == connectivity.Ready
		}
	}
}

// nextPassing returns the next frame of a stream of Raft messages, without those that a rule loses or holds.
func (c *call) nextPassing() ([]byte, error) {
	for {
		frame, err := c.Next()
		if err != nil || c.rules.areEmpty() {
			return frame, err
		}
		if c.Method == batchMethod {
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
	late := lateFrame{c.Method, c.Headers, bytes.Clone(frame)} // a copy, which does not keep its whole batch in memory
	return !isKnown || c.rules.decide(m, func() { c.route.sendLate(late) }) == passed
}

// forwardWhole treats a whole call as one message, which `read` recognises by the first frame.
func (c *call) forwardWhole(read func([]byte) (message, bool)) error {
	if c.rules.areEmpty() {
		return c.Forward(c.ctx, c.Next, c.Answer)
	}
	var frames [][]byte
	size := 0
	for {
		frame, err := c.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		frames = append(frames, frame)
		size += len(frame)
	}
	if len(frames) == 0 {
		return c.Forward(c.ctx, oneByOne(frames), c.Answer)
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
			return c.Forward(ctx, oneByOne(frames), c.Answer)
		}
	}
	return c.Forward(c.ctx, oneByOne(frames), c.Answer)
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
