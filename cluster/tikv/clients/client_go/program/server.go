package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"

	"quorumquake.invalid/client-go/steps"
)

const grace = 500 * time.Millisecond // for client-go to notice that the time limit has passed

// server carries out requests. Only serve calls start, one request after the other.
type server struct {
	addresses []string
	replies   *replies
	clients   map[uint64]*client
	txns      map[uint64]*txn
}

// operation carries out a request, and fills in its reply.
type operation func(context.Context, *request, *reply) error

// ofConnection has the operations that need a connection, but no transaction.
var ofConnection = map[string]func(context.Context, *txnkv.Client, *request, *reply) error{
	opTimestamp: timestamp, opCollectGarbage: collectGarbage, opCountOldVersions: countOldVersions, opCompact: compact,
	opResolveLocks: resolveLocks, opGet: readSnapshot, opBatchGet: readSnapshot, opScan: readSnapshot,
	opScanReverse: readSnapshot, opFindSafeReplica: findSafeReplica, opReadSafeReplica: readSafeReplica,
	opSweepLocks: sweepLocks, opResolveExpired: resolveExpired, opHoldGarbage: holdGarbage,
	opHighestSafePoint: highestSafePoint,
}

// start lets a goroutine carry out the request.
func (s *server) start(r *request) {
	if r.op == opHello {
		s.hello(r)
		return
	}
	c := s.clients[r.client]
	if c == nil {
		c = &client{addresses: s.addresses, subscriptions: map[uint64]*subscription{}}
		s.clients[r.client] = c
	}
	t := s.txns[r.txn]
	background := context.Background()
	switch {
	case r.op == opBegin:
		t = newTxn(c)
		c.open.Add(1)
		s.txns[r.txn] = t
		t.turn.Lock() // here, so that the requests after this one wait
		go t.begin(r)
	case r.op == opReadReplica:
		go s.answer(background, r, c.readReplica)
	case r.isRaw():
		go s.answer(background, r, c.callRaw)
	case r.op == opWire:
		go s.answer(background, r, c.askWire)
	case r.op == opDisturb:
		go s.answer(background, r, faults.disturb)
	case r.op == opHold:
		s.answer(background, r, faults.setHeld) // in order, and it never waits
	case r.op == opSubscribe || r.op == opReceive || r.op == opUnsubscribe:
		s.startFeed(c, r)
	case r.op == opClose:
		for _, each := range c.subscriptions {
			each.close()
		}
		delete(s.clients, r.client)
		go s.answer(background, r, c.close)
	case r.txn == 0 && ofConnection[r.op] != nil:
		go s.answer(background, r, c.carryOut)
	case t == nil:
		go s.answer(background, r, refuse)
	case r.op == opCommit: // the last request of a transaction; nothing stops it but its time limit
		delete(s.txns, r.txn)
		go s.answer(background, r, t.inOrder(t.commit))
	case r.op == opRollback:
		delete(s.txns, r.txn)
		t.giveUp()
		go s.answer(background, r, t.inOrder(t.rollback))
	default:
		go s.answer(t.ctx, r, t.inOrder(t.carryOut))
	}
}

func refuse(_ context.Context, r *request, _ *reply) error {
	return &refused{fmt.Errorf("the operation %q or its transaction is unknown", r.op)}
}

// answer calls `work` with the time limit of the request, and sends its reply if one is wanted. Not everything in
// client-go heeds a time limit, so it leaves work behind that takes too long.
func (s *server) answer(parent context.Context, r *request, work operation) {
	ctx, cancel := context.WithTimeout(withSender(parent, r), time.Duration(r.timeout)*time.Millisecond)
	defer cancel()
	done := make(chan *reply, 2)
	go func() {
		answer := &reply{id: r.id}
		if err := work(ctx, r, answer); err != nil {
			answer.word, answer.message = describe(err, answer.metLock)
		}
		done <- answer
	}()
	defer context.AfterFunc(ctx, func() {
		time.Sleep(grace)
		answer := &reply{id: r.id, word: "unavailable", message: "client-go does not return"}
		if r.op == opCommit || r.op == opCollectGarbage || r.isRaw() {
			answer.word = "undetermined"
		}
		done <- answer
	})()
	if answer := <-done; r.id != 0 {
		s.replies.send(answer)
	}
}

// client is a logical client: a connection with its own region cache.
type client struct {
	addresses []string
	mu        sync.Mutex
	kv        *txnkv.Client
	raw       *rawkv.Client  // instead of `kv`
	faulty    *faultyClient  // the RPC client of `kv` or `raw`
	open      sync.WaitGroup // its transactions that have not ended

	subscriptions map[uint64]*subscription // only server.start uses it
}

// connect returns the connection, and makes it if there is none.
func (c *client) connect() (_ *txnkv.Client, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if rawOnly {
		return nil, &refused{errors.New("the cluster is for raw keys, so this client makes no transactional call")}
	}
	if c.kv == nil {
		if c.kv, err = txnkv.NewClient(c.addresses, clientOptions...); err == nil {
			c.wrap()
		}
	}
	return c.kv, err
}

// wrap lets all requests of the connection pass the faults.
func (c *client) wrap() {
	c.faulty = &faultyClient{Client: steps.WithKeyedRollbacks(c.kv.GetTiKVClient()), tracer: newTracer(false)}
	c.kv.SetTiKVClient(c.faulty)
}

func (c *client) carryOut(ctx context.Context, r *request, answer *reply) error {
	kv, err := c.connect()
	if err != nil {
		return err
	}
	return ofConnection[r.op](ctx, kv, r, answer)
}

func timestamp(ctx context.Context, kv *txnkv.Client, _ *request, answer *reply) (err error) {
	answer.ts, err = kv.GetTimestamp(ctx)
	return err
}

func readSnapshot(ctx context.Context, kv *txnkv.Client, r *request, answer *reply) error {
	reads := &reader{witness: witness{sender: senderIn(ctx)}}
	reads.open(kv, kv.GetSnapshot(r.ts), r.flags)
	defer reads.witness.report(answer, true)
	return reads.read(ctx, r, answer)
}

func (c *client) close(context.Context, *request, *reply) error {
	c.open.Wait() // a cancelled request may still get a lock, which only its transaction can release
	c.mu.Lock()
	defer c.mu.Unlock()
	var connection io.Closer
	switch {
	case c.raw != nil:
		connection = c.raw
	case c.kv != nil:
		connection = c.kv
	default:
		return nil
	}
	if faults.underWay.Load() == 0 {
		return connection.Close()
	}
	time.AfterFunc(longestLateness+lateTimeout, func() { _ = connection.Close() }) // a late request outlives its client
	return nil
}
