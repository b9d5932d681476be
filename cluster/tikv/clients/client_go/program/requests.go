package main

import (
	"context"
	"errors"
	"math"
	"reflect"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
)

// A fault does only what a network, a crash or a legal setting can do. Otherwise we would blame TiKV for our own bug.
const (
	disturbedShare = 0.4  // of the transactions; the others keep the cluster busy
	briefShare     = 0.75 // of the disturbed ones: their locks expire almost at once, so others need not wait for them
	abandonedShare = 0.06 // of the disturbed ones
	aimedShare     = 0.6  // of their requests of one kind get a fault
	strayShare     = 0.06 // of their other requests
	mostFaults     = 3    // of one transaction, so that its retries get through
	delayedShare   = 0.6  // of the faults
	lostShare      = 0.2  // the rest are late
	stayingShare   = 0.5  // of all reads from a leader, while a former leader still answers

	longestDelay   = time.Second
	latest         = 1500 * time.Millisecond // a late request is sent after this time at most
	lateTimeout    = 3 * time.Second         // then it is given up, so it arrives within 5 s or never
	stayTimeout    = 200 * time.Millisecond  // for a former leader to answer
	attemptTimeout = 2500 * time.Millisecond // then client-go tries another store; by itself it waits for 30 s
	fateLifetime   = 30 * time.Second        // client-go works so long in the background for a transaction
)

var errNoAnswer = errors.New("the fault `requests` lost the request or its answer")

// abandonment is the error of each request of an abandoned transaction. client-go never repeats a cancelled request.
type abandonment struct{}

func (abandonment) Error() string { return "the fault `requests` abandoned the transaction" }
func (abandonment) Cause() error  { return context.Canceled }
func (abandonment) Unwrap() error { return context.Canceled }

// faultyClient stands before the whole RPC client. Unlike an interceptor, it also sees what client-go sends in the
// background: secondary commits, clean-ups, heartbeats, and the resolution of other transactions' locks.
//
// The interceptors lie inside it. So a witness learns from it, and not from the wire, what became of a request whose
// answer it withholds. client-go uses SendRequestAsync only with an option that we do not set.
type faultyClient struct {
	tikv.Client
	writers sync.Map // the *witness of each transaction by its start_ts
}

// follow lets the faults find a transaction by the requests that client-go sends for it in the background.
func (c *faultyClient) follow(startTS uint64, w *witness) {
	if c != nil && faults.used.Load() {
		c.writers.Store(startTS, w)
		time.AfterFunc(fateLifetime, func() { c.writers.CompareAndDelete(startTS, w) })
	}
}

// witnessOf returns the witness of the transaction or snapshot that sends a request, or else a new one.
func (c *faultyClient) witnessOf(ctx context.Context, about subject) *witness {
	if w, ok := interceptor.GetRPCInterceptorFromCtx(ctx).(*witness); ok {
		return w
	}
	if w, ok := c.writers.Load(about.startTS); ok {
		return w.(*witness)
	}
	return &witness{fate: fate{startTS: about.startTS, hasEnded: true}}
}

// SendRequest implements tikv.Client. client-go calls it once for each attempt.
func (c *faultyClient) SendRequest(
	ctx context.Context, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	if !faults.used.Load() || requestNames[req.Type] == "" {
		return c.Client.SendRequest(ctx, store, req, timeout)
	}
	if faults.on.Load() { // not always: the final reads may be long
		timeout = min(timeout, attemptTimeout)
	}
	about := subjectOf(req)
	w := c.witnessOf(ctx, about)
	var fault string
	var wait time.Duration
	faults.whileOn(func() {
		if fault, wait = w.fate.next(about); fault == "delayed" || fault == "abandoned" {
			w.fate.note(fault, about, wait)
		}
	})
	if fault == "delayed" {
		sleep(ctx, wait)
	}
	if held := faults.hold(ctx, about.name, req.RegionId, store); held > 0 {
		w.fate.note("delayed", about, held)
	}
	switch {
	case w.fate.isAbandoned.Load():
		return nil, abandonment{}
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	isOn := faults.whileOn(func() {
		if ms := w.fate.lifetimeMS.Load(); ms > 0 && shortenLocks(req, ms) {
			w.fate.note("brief-lock", about, time.Duration(ms)*time.Millisecond)
		}
		if fault == "late" || fault == "lost" {
			w.noteUnanswered(req)
			w.fate.note(fault, about, wait)
		}
	})
	switch {
	case isOn && fault == "late":
		c.sendLate(w, store, copyOf(req), wait)
		return nil, errNoAnswer
	case isOn && fault == "lost":
		unwatched, cancel := context.WithCancel(context.Background()) // `ctx` has the witness
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		if _, err := c.Client.SendRequest(unwatched, store, req, timeout); err != nil {
			return nil, err
		}
		return nil, errNoAnswer
	}
	if resp := c.askFormerLeader(ctx, w, about, req); resp != nil {
		return resp, nil
	}
	resp, err := c.Client.SendRequest(ctx, store, req, timeout)
	if about.is("prewrite", "commit", "write") && isServed(resp, err) { // only the true leader can serve these
		if before, ok := faults.leaders.Swap(req.RegionId, replica{store, req.Peer}); ok && before.(replica).store != store {
			faults.former.Store(req.RegionId, before)
		}
	}
	return resp, err
}

// sendLate sends a request that client-go has given up, on the same connection as all others.
func (c *faultyClient) sendLate(w *witness, store string, req *tikvrpc.Request, wait time.Duration) {
	faults.underWay.Add(1)
	time.AfterFunc(wait, func() {
		defer faults.underWay.Add(-1)
		ctx, cancel := context.WithTimeout(context.Background(), lateTimeout)
		defer cancel()
		if !w.fate.isAbandoned.Load() {
			_, _ = c.Client.SendRequest(ctx, store, req, lateTimeout)
		}
	})
}

// askFormerLeader sends some reads where a client with an old region cache would send them. It returns nil if that store
// does not serve the read; then no client asks it again.
func (c *faultyClient) askFormerLeader(
	ctx context.Context, w *witness, about subject, req *tikvrpc.Request,
) *tikvrpc.Response {
	former, ok := faults.former.Load(req.RegionId)
	if !ok || !about.is("read", "scan") || req.ReplicaRead || req.StaleRead || faults.draw() >= stayingShare {
		return nil
	}
	astray := copyOf(req)
	astray.Peer = former.(replica).peer
	brief, cancel := context.WithTimeout(ctx, stayTimeout)
	defer cancel()
	resp, err := c.Client.SendRequest(brief, former.(replica).store, astray, stayTimeout)
	if !isServed(resp, err) {
		faults.former.Delete(req.RegionId)
		return nil
	}
	w.fate.note("former-leader", about, 0)
	return resp
}

func isServed(resp *tikvrpc.Response, err error) bool {
	if err != nil {
		return false
	}
	regionError, err := resp.GetRegionError()
	return err == nil && regionError == nil
}

// shortenLocks lets the locks of a request expire so many milliseconds after their start_ts; it reports whether it did.
func shortenLocks(req *tikvrpc.Request, ms uint64) bool {
	lifetime := &ms // of a request without locks
	switch r := req.Req.(type) {
	case *kvrpcpb.PessimisticLockRequest:
		lifetime = &r.LockTtl
	case *kvrpcpb.PrewriteRequest:
		lifetime = &r.LockTtl
		if r.ForUpdateTs != 0 && r.MaxCommitTs != 0 { // such a lock must outlive its max_commit_ts (tidb#33641)
			ms = max(ms, uint64(oracle.ExtractPhysical(r.MaxCommitTs)-oracle.ExtractPhysical(r.StartVersion))+1)
		}
	}
	isLonger := *lifetime > ms
	*lifetime = min(*lifetime, ms)
	return isLonger
}

// copyOf returns a request that client-go's next attempt does not change.
func copyOf(req *tikvrpc.Request) *tikvrpc.Request {
	body := reflect.New(reflect.TypeOf(req.Req).Elem())
	body.Elem().Set(reflect.ValueOf(req.Req).Elem())
	twin := *req
	twin.Req = body.Interface()
	return &twin
}

// drawWait returns a time from 80 ms to `longest`. Short ones are likelier.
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
