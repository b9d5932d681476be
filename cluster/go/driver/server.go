// Package driver carries out the requests of the driver protocol with client-go: transactions and RawKV by itself, and
// the harness's own work by the other packages.
package driver

import (
	"context"
	"io"
	"math"
	"time"

	"github.com/tikv/client-go/v2/txnkv"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/admin"
	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/feed"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/reads"
	"quorumquake.invalid/client-go/table"
	"quorumquake.invalid/client-go/tap"
	"quorumquake.invalid/client-go/trace"
)

const grace = 500 * time.Millisecond // for client-go to notice that the time limit has passed

// Parts are the driver's settings, and the objects that it shares with the tap.
type Parts struct {
	Access access.Settings // `hello` replaces it
	Zone   string          // of the clients, whose replicas are preferred; empty without zones
	Faults *faults.Switchboard
	Trace  *trace.Buffer // nil: this process keeps no trace
	Tap    *tap.Tap
}

// shared is what all clients of a driver have in common.
type shared struct {
	Parts
	addresses   []string    // of PD
	commitTimes durations   // of the last successful commits
	answers     table.Cache // of the coprocessor
}

// Serve carries out requests until the input ends, many at a time. It returns an error if the input has something else.
func Serve(in io.Reader, out io.Writer, parts Parts) error {
	return protocol.ReadRequests(in, newServer(out, parts).start)
}

func newServer(out io.Writer, parts Parts) *server {
	return &server{&shared{Parts: parts}, &protocol.Replies{Out: out}, map[uint64]*client{}, map[uint64]*txn{}}
}

// server carries out requests. Only Serve calls start, one request after the other.
type server struct {
	*shared
	replies *protocol.Replies
	clients map[uint64]*client
	txns    map[uint64]*txn
}

// operation carries out a request, and fills in its reply.
type operation func(context.Context, *protocol.Request, *protocol.Reply) error

// connectedOperation is an operation that needs a connection, but no transaction.
type connectedOperation func(context.Context, *txnkv.Client, *protocol.Request, *protocol.Reply) error

var ofConnection = map[string]connectedOperation{
	protocol.OpTimestamp:        timestamp,
	protocol.OpCollectGarbage:   admin.CollectGarbage,
	protocol.OpCountOldVersions: admin.CountOldVersions,
	protocol.OpCompact:          admin.Compact,
	protocol.OpResolveLocks:     admin.ResolveLocks,
	protocol.OpSweepLocks:       admin.SweepLocks,
	protocol.OpResolveExpired:   admin.ResolveExpired,
	protocol.OpHoldGarbage:      admin.HoldGarbage,
	protocol.OpHighestSafePoint: admin.HighestSafePoint,
	protocol.OpFindSafeReplica:  reads.FindSafeReplica,
	protocol.OpReadSafeReplica:  reads.ReadSafeReplica,
}

// start lets a goroutine carry out the request.
func (s *server) start(r *protocol.Request) {
	if r.Op == protocol.OpHello {
		s.hello(r)
		return
	}
	c := s.clients[r.Client]
	if c == nil {
		c = &client{shared: s.shared, subscriptions: map[uint64]*feed.Subscription{}}
		s.clients[r.Client] = c
	}
	t := s.txns[r.Txn]
	background := context.Background()
	switch {
	case r.Op == protocol.OpBegin:
		t = newTxn(c)
		c.open.Add(1)
		s.txns[r.Txn] = t
		go t.begin(r, t.latest)
	case r.Op == protocol.OpReadReplica:
		go s.answer(background, r, c.readReplica)
	case r.Op == protocol.OpSelect:
		go s.answer(background, r, c.connected(s.selectRows))
	case r.IsRaw():
		go s.answer(background, r, c.callRaw)
	case r.Op == protocol.OpTap:
		go s.answer(background, r, s.askTap)
	case r.Op == protocol.OpDisturb:
		go s.answer(background, r, s.Faults.Disturb)
	case r.Op == protocol.OpHold:
		s.answer(background, r, s.Faults.SetHeld) // in order, and it never waits
	case r.Op == protocol.OpSubscribe || r.Op == protocol.OpReceive || r.Op == protocol.OpUnsubscribe:
		s.startFeed(c, r)
	case r.Op == protocol.OpClose:
		for _, each := range c.subscriptions {
			each.Close()
		}
		delete(s.clients, r.Client)
		go s.answer(background, r, c.close)
	case r.Txn == 0 && ofConnection[r.Op] != nil:
		go s.answer(background, r, c.connected(ofConnection[r.Op]))
	case r.Txn == 0 && isRead(r):
		go s.answer(background, r, c.connected(s.readSnapshot))
	case t == nil:
		go s.answer(background, r, protocol.Refuse)
	case r.Op == protocol.OpCommit: // the last request of a transaction; nothing stops it but its time limit
		delete(s.txns, r.Txn)
		go s.answer(background, r, t.inOrder(t.commit))
	case r.Op == protocol.OpRollback:
		delete(s.txns, r.Txn)
		t.giveUp()
		go s.answer(background, r, t.inOrder(t.rollback))
	default:
		go s.answer(t.ctx, r, t.inOrder(t.carryOut))
	}
}

func isRead(r *protocol.Request) bool {
	return r.Op == protocol.OpGet || r.Op == protocol.OpBatchGet ||
		r.Op == protocol.OpScan || r.Op == protocol.OpScanReverse
}

func (s *server) askTap(_ context.Context, r *protocol.Request, answer *protocol.Reply) error {
	return s.Tap.Ask(s.addresses, r, answer)
}

// withSender names the sender of the requests that `r` causes, unless they belong to a transaction.
func (s *server) withSender(ctx context.Context, r *protocol.Request) context.Context {
	if s.Trace == nil || r.Txn != 0 {
		return ctx
	}
	from := &trace.Sender{Process: r.Process, Began: trace.MonotonicNS()}
	if isRead(r) || r.Op == protocol.OpReadReplica || r.Op == protocol.OpReadSafeReplica || r.Op == protocol.OpSelect {
		from.StartTS = r.TS
		if r.Flags&protocol.FlagHighest != 0 {
			from.StartTS = math.MaxUint64
		}
	} else if !r.IsRaw() {
		from.Job = r.Op
	}
	return trace.WithSender(ctx, from)
}

// answer calls `work` with the time limit of the request, and sends its reply if one is wanted. Not everything in
// client-go heeds a time limit, so it leaves work behind that takes too long.
func (s *server) answer(parent context.Context, r *protocol.Request, work operation) {
	ctx, cancel := context.WithTimeout(s.withSender(parent, r), time.Duration(r.Timeout)*time.Millisecond)
	defer cancel()
	done := make(chan *protocol.Reply, 2)
	go func() {
		answer := &protocol.Reply{ID: r.ID}
		if err := work(ctx, r, answer); err != nil {
			answer.Word, answer.Message = protocol.Describe(err, answer.MetLock)
		}
		done <- answer
	}()
	defer context.AfterFunc(ctx, func() {
		time.Sleep(grace)
		answer := &protocol.Reply{ID: r.ID, Word: "unavailable", Message: "client-go does not return"}
		if r.Op == protocol.OpCommit || r.Op == protocol.OpCollectGarbage || r.IsRaw() {
			answer.Word = "undetermined"
		}
		done <- answer
	})()
	if answer := <-done; r.ID != 0 {
		s.replies.Send(answer)
	}
}
