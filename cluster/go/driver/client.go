package driver

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"

	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/feed"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/reads"
	"quorumquake.invalid/client-go/steps"
	"quorumquake.invalid/client-go/table"
	"quorumquake.invalid/client-go/trace"
)

// client is a logical client: a connection with its own region cache.
type client struct {
	*shared
	mu     sync.Mutex
	kv     *txnkv.Client
	raw    *rawkv.Client  // instead of `kv`
	faulty *faults.Client // the RPC client of `kv` or `raw`
	open   sync.WaitGroup // its transactions that have not ended

	subscriptions map[uint64]*feed.Subscription // only server.start uses it
}

// connect returns the connection, and makes it if there is none.
func (c *client) connect() (_ *txnkv.Client, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Access.Raw {
		err = errors.New("the cluster is for raw keys, so this client makes no transactional call")
		return nil, &protocol.Refused{Cause: err}
	}
	if c.kv == nil {
		if c.kv, err = c.Access.Connect(c.addresses); err == nil {
			c.wrap()
		}
	}
	return c.kv, err
}

// wrap lets all requests of the connection pass the faults.
func (c *client) wrap() {
	c.faulty = faults.NewClient(steps.WithKeyedRollbacks(c.kv.GetTiKVClient()), c.Faults, trace.NewTracer(c.Trace, false))
	c.kv.SetTiKVClient(c.faulty)
}

// connected returns an operation that connects first.
func (c *client) connected(work connectedOperation) operation {
	return func(ctx context.Context, r *protocol.Request, answer *protocol.Reply) error {
		kv, err := c.connect()
		if err != nil {
			return err
		}
		return work(ctx, kv, r, answer)
	}
}

func (s *shared) readSnapshot(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	return reads.Snapshot(ctx, kv, s.Zone, r, answer)
}

func (s *shared) selectRows(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	return table.Select(ctx, kv, &s.answers, r, answer)
}

// readReplica uses a new connection: after faults, the old one avoids stores that it takes for slow, for up to a
// minute.
func (c *client) readReplica(ctx context.Context, r *protocol.Request, answer *protocol.Reply) error {
	once := &client{shared: c.shared}
	connection, err := once.connect()
	if err != nil {
		return err
	}
	defer connection.Close()
	return reads.Replica(ctx, connection, r, answer)
}

func timestamp(ctx context.Context, kv *txnkv.Client, _ *protocol.Request, answer *protocol.Reply) (err error) {
	answer.TS, err = kv.GetTimestamp(ctx)
	return err
}

func (c *client) close(context.Context, *protocol.Request, *protocol.Reply) error {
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
	if !c.Faults.HasLateRequests() {
		return connection.Close()
	}
	time.AfterFunc(faults.LateBound, func() { _ = connection.Close() }) // a late request outlives its client
	return nil
}
