// Package faults delays, drops and holds single requests to the stores (docs/faults.md#clients-and-single-requests).
package faults

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/steps"
	"quorumquake.invalid/client-go/trace"
	"quorumquake.invalid/client-go/waiting"
)

// A fault does only what a network, a crash or a legal setting can do. Otherwise we would blame TiKV for our own bug.
const (
	disturbedShare = 0.4  // of the transactions; the others keep the cluster busy
	briefShare     = 0.75 // of the disturbed transactions: their locks expire almost at once, so others need not wait
	abandonedShare = 0.06 // of the disturbed transactions stop sending, as after a crash of the client
	aimedShare     = 0.6  // of a disturbed transaction's requests of its aimed kind get a fault
	strayShare     = 0.06 // of its other requests get a fault
	mostFaults     = 3    // of one transaction, so that its retries get through
	delayedShare   = 0.6  // of the faults delay the request
	lostShare      = 0.2  // of the faults lose the answer; the remaining faults deliver the request late
	stayingShare   = 0.5  // of the leader reads go to a former leader, as long as that store answers

	longestDelay    = time.Second
	longestLateness = 1500 * time.Millisecond // a late request is sent after this time at most
	lateTimeout     = 3 * time.Second         // then it is given up, so it arrives within 5 s or never
	stayTimeout     = 200 * time.Millisecond  // for a former leader to answer
	longestSilence  = 30 * time.Second        // of a former leader; then no client asks it again
	AttemptTimeout  = 2500 * time.Millisecond // then client-go tries another store; by itself it waits for 30 s
	planLifetime    = 30 * time.Second        // client-go works so long in the background for a transaction
)

// LateBound is the time after which a late request has ended.
const LateBound = longestLateness + lateTimeout

type lostAnswer string

func (e lostAnswer) Error() string { return string(e) }

// ErrNoAnswer is the error of a request that is late, or whose answer is lost.
const ErrNoAnswer = lostAnswer("the fault `requests` lost the request or its answer")

// ErrAbandoned is the error of each request of an abandoned transaction.
const ErrAbandoned = steps.Abandonment("the fault `requests` abandoned the transaction")

// Client injects the faults. It wraps the whole RPC client, so unlike an interceptor it also sees the requests
// in the background: secondary commits, clean-ups, heartbeats, and the resolution of other transactions' locks.
//
// The interceptors run inside it, so it must itself inform the owner of a request when it withholds an
// answer. client-go uses SendRequestAsync only with an option that we do not set.
type Client struct {
	tikv.Client
	board   *Switchboard
	tracer  *trace.Tracer
	writers sync.Map // the owner of each transaction by its start_ts
}

// NewClient wraps an RPC client. The tracer may be nil.
func NewClient(inner tikv.Client, board *Switchboard, tracer *trace.Tracer) *Client {
	return &Client{Client: inner, board: board, tracer: tracer}
}

// Follow lets the faults and the trace find a transaction by its requests in the background.
func (c *Client) Follow(from *trace.Sender, by owner) {
	if c == nil {
		return
	}
	c.tracer.Begin(from)
	if c.board.used.Load() {
		c.writers.Store(from.StartTS, by)
		time.AfterFunc(planLifetime, func() { c.writers.CompareAndDelete(from.StartTS, by) })
	}
}

// ownerOf returns the transaction or snapshot that sends a request, or else a new plan.
func (c *Client) ownerOf(ctx context.Context, info steps.RequestInfo) owner {
	if by, ok := interceptor.GetRPCInterceptorFromCtx(ctx).(owner); ok {
		return by
	}
	if by, ok := c.writers.Load(info.StartTS); ok {
		return by.(owner)
	}
	return &Plan{StartTS: info.StartTS, hasEnded: true}
}

// SendRequest implements tikv.Client. client-go calls it once for each attempt.
func (c *Client) SendRequest(
	ctx context.Context, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	return c.SendFor(ctx, nil, store, req, timeout)
}

// SendFor sends a request through the faults of its owner. If that is nil, the request or its context names it.
func (c *Client) SendFor(
	ctx context.Context, by owner, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	traced := c.tracer.Attempt(ctx, req)
	if !c.board.used.Load() || rpc.NameOf(req) == "" {
		return c.send(ctx, traced, store, req, timeout)
	}
	if c.board.on.Load() { // not always: the final reads may be long
		timeout = min(timeout, AttemptTimeout)
	}
	if by == nil {
		by = c.ownerOf(ctx, rpc.InfoOf(req))
	}
	return c.sendThroughFaults(ctx, by, traced, store, req, timeout)
}

// sendThroughFaults draws the fault of a request, and delays, holds, drops or sends the request.
func (c *Client) sendThroughFaults(
	ctx context.Context, by owner, traced trace.Attempt, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	info, plan := rpc.InfoOf(req), by.FaultPlan()
	note := func(fault string, took time.Duration) {
		plan.note(c.board, fault, info, took)
		traced.NoteFault(fault, took)
	}
	var fault string
	var wait time.Duration
	c.board.whileOn(func() {
		if fault, wait = plan.next(c.board, info); fault == "delayed" || fault == "abandoned" {
			note(fault, wait)
		}
	})
	if fault == "delayed" {
		_ = waiting.Sleep(ctx, wait)
	}
	if held := c.board.hold(ctx, info.Name, req.RegionId, store); held > 0 {
		note("delayed", held)
	}
	switch {
	case plan.isAbandoned.Load():
		return nil, traced.NoteUnsent(store, req, ErrAbandoned)
	case ctx.Err() != nil:
		return nil, traced.NoteUnsent(store, req, ctx.Err())
	}
	isOn := c.board.whileOn(func() {
		if ms := plan.lifetimeMS.Load(); ms > 0 && steps.ShortenLocks(req, ms) {
			note("brief-lock", time.Duration(ms)*time.Millisecond)
		}
		if fault == "late" || fault == "lost" {
			by.NoteUnanswered(req)
			note(fault, wait)
		}
	})
	switch {
	case isOn && fault == "late":
		c.sendLate(plan, traced, store, copyOf(req), wait)
		return nil, ErrNoAnswer
	case isOn && fault == "lost":
		return nil, c.sendAndLoseAnswer(ctx, traced, store, req, timeout)
	}
	if resp := c.askFormerLeader(ctx, plan, traced, info, req); resp != nil {
		return resp, nil
	}
	resp, err := c.send(ctx, traced, store, req, timeout)
	if info.Is("prewrite", "commit", "write") && rpc.IsServed(resp, err) { // only the true leader can serve these
		c.board.noteLeader(req.RegionId, replica{store, req.Peer})
	}
	return resp, err
}

// send sends a request without any further fault, and records it in the trace.
func (c *Client) send(
	ctx context.Context, traced trace.Attempt, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	entries := traced.Start(store, req)
	resp, err := c.Client.SendRequest(ctx, store, req, timeout)
	traced.Finish(entries, resp, err)
	return resp, err
}

// SendUndisturbed sends a request past the faults of an RPC client, if it has any. The trace still records it.
func SendUndisturbed(
	ctx context.Context, client tikv.Client, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	if c, ok := client.(*Client); ok {
		return c.send(ctx, c.tracer.Attempt(ctx, req), store, req, timeout)
	}
	return client.SendRequest(ctx, store, req, timeout)
}

// sendAndLoseAnswer sends a request, and hides its answer from client-go and its interceptors. It always fails.
func (c *Client) sendAndLoseAnswer(
	ctx context.Context, traced trace.Attempt, store string, req *tikvrpc.Request, timeout time.Duration,
) error {
	unwatched, cancel := context.WithCancel(context.Background()) // `ctx` has the interceptors
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	if _, err := c.send(unwatched, traced, store, req, timeout); err != nil {
		return err
	}
	return ErrNoAnswer
}

// sendLate sends a request that client-go has given up, on the same connection as all others.
func (c *Client) sendLate(plan *Plan, traced trace.Attempt, store string, req *tikvrpc.Request, wait time.Duration) {
	c.board.underWay.Add(1)
	time.AfterFunc(wait, func() {
		defer c.board.underWay.Add(-1)
		ctx, cancel := context.WithTimeout(context.Background(), lateTimeout)
		defer cancel()
		if plan.isAbandoned.Load() {
			_ = traced.NoteUnsent(store, req, ErrAbandoned)
		} else {
			_, _ = c.send(ctx, traced, store, req, lateTimeout)
		}
	})
}

// askFormerLeader sends some reads where a client with an old region cache would send them. It returns nil if that store
// does not serve the read. After a refusal, no client asks it again. A silent store may be frozen, and wake with its old
// lease. So the clients go on asking it, one at a time.
func (c *Client) askFormerLeader(
	ctx context.Context, plan *Plan, traced trace.Attempt, info steps.RequestInfo, req *tikvrpc.Request,
) *tikvrpc.Response {
	if plan.isTapped {
		return nil
	}
	found, ok := c.board.former.Load(req.RegionId)
	if !ok || !info.Is("read", "scan") || req.ReplicaRead || req.StaleRead || c.board.draw() >= stayingShare {
		return nil
	}
	former := found.(*formerLeader)
	if !former.asking.TryLock() {
		return nil
	}
	defer former.asking.Unlock()
	astray := copyOf(req)
	astray.Peer = former.peer
	brief, cancel := context.WithTimeout(ctx, stayTimeout)
	defer cancel()
	traced.NoteFault("former-leader", 0)
	resp, err := c.send(brief, traced, former.store, astray, stayTimeout)
	if !rpc.IsServed(resp, err) {
		if err == nil || time.Since(former.since) > longestSilence {
			c.board.former.CompareAndDelete(req.RegionId, former)
		}
		return nil
	}
	plan.note(c.board, "former-leader", info, 0)
	return resp
}

// copyOf returns a shallow copy of a request and its body, so that client-go's next attempt does not change it.
func copyOf(req *tikvrpc.Request) *tikvrpc.Request {
	body := reflect.New(reflect.TypeOf(req.Req).Elem())
	body.Elem().Set(reflect.ValueOf(req.Req).Elem())
	twin := *req
	twin.Req = body.Interface()
	return &twin
}
