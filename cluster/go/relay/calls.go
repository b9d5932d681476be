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
	"quorumquake.invalid/client-go/transcript"
)

const (
	raftMethod        = "/tikvpb.Tikv/Raft"
	batchMethod       = "/tikvpb.Tikv/BatchRaft"
	snapshotMethod    = "/tikvpb.Tikv/Snapshot"
	tabletMethod      = "/tikvpb.Tikv/TabletSnapshot" // the snapshots of the engine partitioned-raft-kv
	checkLeaderMethod = "/tikvpb.Tikv/CheckLeader"

	releasedCallLimit = 30 * time.Second // for the receiver to answer a call that was held
)

var errLost = status.Error(codes.Unavailable, "quorumquake has lost this call")

// A call is one gRPC call from a store to another store.
type call struct {
	*forward.Call
	ctx      context.Context // ends when the sender has gone
	route    *route
	rules    *rules
	recorder *transcript.Recorder
}

// handle passes a call of any method on to its receiver.
func (r *relay) handle(_ any, in grpc.ServerStream) error {
	caller, _ := peer.FromContext(in.Context())
	route := r.routeOf(caller.Addr.(link))
	c := call{forward.NewCall(in, route.conn), in.Context(), route, &r.rules, &r.recorder}
	switch c.Method {
	case raftMethod, batchMethod:
		return c.forwardMessages()
	case snapshotMethod:
		return c.forwardWhole(transcript.Snapshot, readSnapshot)
	case checkLeaderMethod:
		return c.forwardWhole(transcript.CheckLeader, readCheckLeader)
	case tabletMethod:
		c.record(transcript.Unknown, nil, passed)
	}
	return c.Forward(in.Context(), c.Next, c.Answer)
}

// record adds a message of this call to the record. Call it before the message goes on.
func (c *call) record(form transcript.Form, data []byte, decided fate) {
	c.recorder.Add(transcript.Message{Form: form, From: c.route.from, To: c.route.to, Data: data}, decided)
}

// forwardMessages passes a stream of Raft messages on. Until the receiver can be reached, it loses them and keeps the
// stream open: a store whose new stream fails waits for 5 s, so a store that has restarted would hear nothing for so long.
func (c *call) forwardMessages() error {
	for {
		first, err := c.Next()
		if err == io.EOF {
			return c.Forward(c.ctx, noFrame, c.Answer)
		} else if err != nil {
			return err
		}
		if !isReachable(c.ctx, c.route.conn) {
			c.filter(first, lost)
		} else if kept := c.filter(first, passed); len(kept) > 0 {
			return c.Forward(c.ctx, startingWith([][]byte{kept}, c.nextPassing), c.Answer)
		}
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
		if err != nil {
			return nil, err
		}
		if kept := c.filter(frame, passed); len(kept) > 0 {
			return kept, nil
		}
	}
}

// filter records the Raft messages of a frame, and returns those that no rule stops. These have the fate `usual`.
func (c *call) filter(frame []byte, usual fate) []byte {
	if c.Method == batchMethod {
		return filterBatch(frame, func(raft, alone []byte) bool { return c.passes(raft, alone, usual) })
	} else if c.passes(frame, frame, usual) {
		return frame
	}
	return nil
}

// passes records one Raft message, and asks the rules about it. If they hold it, `frame` is sent later.
func (c *call) passes(raft, frame []byte, usual fate) bool {
	m, isKnown := message{}, false
	if !c.rules.areEmpty() {
		m, isKnown = readRaft(raft)
	}
	if !isKnown {
		c.record(transcript.Raft, raft, usual)
		return true
	}
	late := lateFrame{c.Method, c.Headers, bytes.Clone(frame)} // a copy, which does not keep its whole batch in memory
	copied := late.data[len(frame)-len(raft):]
	m.link = c.route.link
	m.size = len(frame)
	m.record = func(decided fate) {
		if decided == passed {
			decided = usual
		}
		c.record(transcript.Raft, copied, decided)
	}
	return c.rules.decide(m, func() {
		c.record(transcript.Raft, copied, transcript.Released)
		c.route.sendLate(late)
	}) == passed
}

// forwardWhole treats a whole call as one message, which `read` recognises by the first frame.
func (c *call) forwardWhole(form transcript.Form, read func([]byte) (message, bool)) error {
	first, err := c.Next()
	if err == io.EOF {
		return c.Forward(c.ctx, noFrame, c.Answer)
	} else if err != nil {
		return err
	}
	answer := c.Answer
	if form == transcript.CheckLeader {
		answer = func(frame []byte) error { return c.answerCheckLeader(first, frame) }
	}
	m, isKnown := message{}, false
	if !c.rules.areEmpty() {
		m, isKnown = read(first)
	}
	m.record = func(decided fate) { c.record(form, first, decided) }
	if !isKnown {
		m.record(passed)
		return c.Forward(c.ctx, startingWith([][]byte{first}, c.Next), answer)
	}
	return c.forwardByRules(m, first, answer)
}

// forwardByRules reads the rest of a call, and then lets the rules decide.
func (c *call) forwardByRules(m message, first []byte, answer func([]byte) error) error {
	frames := [][]byte{first}
	m.link = c.route.link
	m.size = len(first)
	for {
		frame, err := c.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			m.record(lost)
			return err
		}
		frames = append(frames, frame)
		m.size += len(frame)
	}
	released := make(chan struct{})
	switch c.rules.decide(m, func() { close(released) }) {
	case lost:
		return errLost
	case held:
		<-released
		m.record(transcript.Released)
		ctx, cancel := context.WithTimeout(context.Background(), releasedCallLimit) // the sender may be gone
		defer cancel()
		return c.Forward(ctx, startingWith(frames, noFrame), answer)
	}
	return c.Forward(c.ctx, startingWith(frames, noFrame), answer)
}

// answerCheckLeader records an answer, and passes it on.
func (c *call) answerCheckLeader(request, answer []byte) error {
	c.recorder.Add(transcript.Message{
		Form: transcript.CheckLeaderAnswer, From: c.route.to, To: c.route.from, Data: answer, Request: request,
	}, passed)
	return c.Answer(answer)
}

// startingWith returns a source of frames that yields these first, and then those of `next`.
func startingWith(frames [][]byte, next func() ([]byte, error)) func() ([]byte, error) {
	return func() ([]byte, error) {
		if len(frames) == 0 {
			return next()
		}
		first := frames[0]
		frames = frames[1:]
		return first, nil
	}
}

func noFrame() ([]byte, error) { return nil, io.EOF }
