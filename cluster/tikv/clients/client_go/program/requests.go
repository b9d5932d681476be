package main

import (
	"context"
	"errors"
	"math"
	"reflect"
	"sync"
	"time"

	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"quorumquake.invalid/client-go/steps"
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
	attemptTimeout  = 2500 * time.Millisecond // then client-go tries another store; by itself it waits for 30 s
	planLifetime    = 30 * time.Second        // client-go works so long in the background for a transaction
)

var errNoAnswer = errors.New("the fault `requests` lost the request or its answer")

const errAbandoned = steps.Abandonment("the fault `requests` abandoned the transaction")

// faultyClient injects the faults. It wraps the whole RPC client, so unlike an interceptor it also sees the requests
// in the background: secondary commits, clean-ups, heartbeats, and the resolution of other transactions' locks.
//
// The interceptors run inside faultyClient, so faultyClient itself must inform the witness when it withholds an
// answer. client-go uses SendRequestAsync only with an option that we do not set.
type faultyClient struct {
	tikv.Client
	tracer  *tracer
	writers sync.Map // the *witness of each transaction by its start_ts
}

// follow lets the faults and the trace find a transaction by its requests in the background.
func (c *faultyClient) follow(startTS uint64, w *witness) {
	if c == nil {
		return
	}
	c.tracer.begin(w.sender)
	if faults.used.Load() {
		c.writers.Store(startTS, w)
		time.AfterFunc(planLifetime, func() { c.writers.CompareAndDelete(startTS, w) })
	}
}

// witnessOf returns the witness of the transaction or snapshot that sends a request, or else a new one.
func (c *faultyClient) witnessOf(ctx context.Context, info steps.RequestInfo) *witness {
	if w, ok := interceptor.GetRPCInterceptorFromCtx(ctx).(*witness); ok {
		return w
	}
	if w, ok := c.writers.Load(info.StartTS); ok {
		return w.(*witness)
	}
	return &witness{faultPlan: txnFaultPlan{startTS: info.StartTS, hasEnded: true}}
}

// SendRequest implements tikv.Client. client-go calls it once for each attempt.
func (c *faultyClient) SendRequest(
	ctx context.Context, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	traced := c.tracer.attempt(ctx, req)
	if !faults.used.Load() || requestNames[req.Type] == "" {
		return c.send(ctx, traced, store, req, timeout)
	}
	if faults.on.Load() { // not always: the final reads may be long
		timeout = min(timeout, attemptTimeout)
	}
	info := requestInfo(req)
	w := c.witnessOf(ctx, info)
	note := func(fault string, took time.Duration) {
		w.faultPlan.note(fault, info, took)
		traced.faults = append(traced.faults, tracedFault{fault, took})
	}
	var fault string
	var wait time.Duration
	faults.whileOn(func() {
		if fault, wait = w.faultPlan.next(info); fault == "delayed" || fault == "abandoned" {
			note(fault, wait)
		}
	})
	if fault == "delayed" {
		sleep(ctx, wait)
	}
	if held := faults.hold(ctx, info.Name, req.RegionId, store); held > 0 {
		note("delayed", held)
	}
	switch {
	case w.faultPlan.isAbandoned.Load():
		return nil, traced.noteUnsent(store, req, errAbandoned)
	case ctx.Err() != nil:
		return nil, traced.noteUnsent(store, req, ctx.Err())
	}
	isOn := faults.whileOn(func() {
		if ms := w.faultPlan.lifetimeMS.Load(); ms > 0 && steps.ShortenLocks(req, ms) {
			note("brief-lock", time.Duration(ms)*time.Millisecond)
		}
		if fault == "late" || fault == "lost" {
			w.noteUnanswered(req)
			note(fault, wait)
		}
	})
	switch {
	case isOn && fault == "late":
		c.sendLate(w, traced, store, copyOf(req), wait)
		return nil, errNoAnswer
	case isOn && fault == "lost":
		return nil, c.sendAndLoseAnswer(ctx, traced, store, req, timeout)
	}
	if resp := c.askFormerLeader(ctx, w, traced, info, req); resp != nil {
		return resp, nil
	}
	resp, err := c.send(ctx, traced, store, req, timeout)
	if info.Is("prewrite", "commit", "write") && isServed(resp, err) { // only the true leader can serve these
		faults.noteLeader(req.RegionId, replica{store, req.Peer})
	}
	return resp, err
}

// send sends a request without any further fault, and records it in the trace.
func (c *faultyClient) send(
	ctx context.Context, traced attempt, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	entries := traced.start(store, req)
	resp, err := c.Client.SendRequest(ctx, store, req, timeout)
	traced.finish(entries, resp, err)
	return resp, err
}

// sendAndLoseAnswer sends a request, and hides its answer from client-go and from the witness. It always returns an error.
func (c *faultyClient) sendAndLoseAnswer(
	ctx context.Context, traced attempt, store string, req *tikvrpc.Request, timeout time.Duration,
) error {
	unwatched, cancel := context.WithCancel(context.Background()) // `ctx` has the witness
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	if _, err := c.send(unwatched, traced, store, req, timeout); err != nil {
		return err
	}
	return errNoAnswer
}

// sendLate sends a request that client-go has given up, on the same connection as all others.
func (c *faultyClient) sendLate(w *witness, traced attempt, store string, req *tikvrpc.Request, wait time.Duration) {
	faults.underWay.Add(1)
	time.AfterFunc(wait, func() {
		defer faults.underWay.Add(-1)
		ctx, cancel := context.WithTimeout(context.Background(), lateTimeout)
		defer cancel()
		if w.faultPlan.isAbandoned.Load() {
			_ = traced.noteUnsent(store, req, errAbandoned)
		} else {
			_, _ = c.send(ctx, traced, store, req, lateTimeout)
		}
	})
}

// askFormerLeader sends some reads where a client with an old region cache would send them. It returns nil if that store
// does not serve the read; then no client asks it again.
func (c *faultyClient) askFormerLeader(
	ctx context.Context, w *witness, traced attempt, info steps.RequestInfo, req *tikvrpc.Request,
) *tikvrpc.Response {
	if w.faultPlan.isRelayed {
		return nil
	}
	former, ok := faults.former.Load(req.RegionId)
	if !ok || !info.Is("read", "scan") || req.ReplicaRead || req.StaleRead || faults.draw() >= stayingShare {
		return nil
	}
	astray := copyOf(req)
	astray.Peer = former.(replica).peer
	brief, cancel := context.WithTimeout(ctx, stayTimeout)
	defer cancel()
	traced.faults = append(traced.faults, tracedFault{name: "former-leader"})
	resp, err := c.send(brief, traced, former.(replica).store, astray, stayTimeout)
	if !isServed(resp, err) {
		faults.former.Delete(req.RegionId)
		return nil
	}
	w.faultPlan.note("former-leader", info, 0)
	return resp
}

func isServed(resp *tikvrpc.Response, err error) bool {
	if err != nil {
		return false
	}
	regionError, err := resp.GetRegionError()
	return err == nil && regionError == nil
}

// copyOf returns a shallow copy of a request and its body, so that client-go's next attempt does not change it.
func copyOf(req *tikvrpc.Request) *tikvrpc.Request {
	body := reflect.New(reflect.TypeOf(req.Req).Elem())
	body.Elem().Set(reflect.ValueOf(req.Req).Elem())
	twin := *req
	twin.Req = body.Interface()
	return &twin
}

// drawWait returns a random duration from 80 ms to `longest`. Short durations are likelier.
func drawWait(longest time.Duration) time.Duration {
	const shortest = 80 * time.Millisecond
	return time.Duration(float64(shortest) * math.Pow(float64(longest/shortest), faults.draw()))
}

func sleep(ctx context.Context, wait time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(wait):
	}
}
