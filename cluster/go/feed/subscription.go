// Package feed subscribes to TiKV's change feed. A subscription has one region and a connection of its own, and never
// retries.
package feed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/protocol"
)

const (
	ticdcVersion    = "8.5.0"     // TiKV chooses the features of the protocol by it
	FeedQueueLength = 64          // messages; if the queue is full, gRPC's flow control makes TiKV wait
	feedReplyBytes  = 1 << 20     // a reply takes no further message beyond this size
	feedSilence     = time.Second // after which a reply has no messages
)

// Subscription passes the messages of one region on, in order.
type Subscription struct {
	connect func() (*txnkv.Client, error)
	Ctx     context.Context // ends when it is closed
	Close   context.CancelFunc
	first   falseStart
	queue   chan []byte // each is a feedMessage in msgpack
}

// NewSubscription returns a subscription that is not open yet. It asks PD by the result of `connect`.
func NewSubscription(connect func() (*txnkv.Client, error)) *Subscription {
	s := &Subscription{connect: connect, queue: make(chan []byte, FeedQueueLength)}
	s.Ctx, s.Close = context.WithCancel(context.Background())
	return s
}

// Open subscribes to the commits above r.TS, from r.Start to r.End or to the end of the region. The reply has the
// region's id, this end and the store's address.
//
// It asks PD each time, because the errors of the feed never reach client-go's region cache.
func (s *Subscription) Open(ctx context.Context, r *protocol.Request, answer *protocol.Reply) error {
	start, end := r.Start, r.End
	if bytes.Compare(start, end) >= 0 {
		return &protocol.Refused{Cause: fmt.Errorf("the range from %q to %q has no keys to subscribe to", start, end)}
	}
	kv, err := s.connect()
	if err != nil {
		return err
	}
	region, err := kv.GetPDClient().GetRegion(ctx, start)
	if err != nil {
		return err
	}
	if region == nil || region.Leader.GetStoreId() == 0 {
		return fmt.Errorf("PD knows no leader for the key %q", start)
	}
	store, err := kv.GetPDClient().GetStore(ctx, region.Leader.StoreId)
	if err != nil {
		return err
	}
	if store == nil {
		return fmt.Errorf("the store that led region %d is removed", region.Meta.Id)
	}
	if len(region.Meta.EndKey) > 0 && bytes.Compare(region.Meta.EndKey, end) < 0 {
		end = region.Meta.EndKey
	}
	asked := &cdcpb.ChangeDataRequest{
		Header:       &cdcpb.Header{ClusterId: kv.GetClusterID(), TicdcVersion: ticdcVersion},
		RegionId:     region.Meta.Id,
		RegionEpoch:  region.Meta.RegionEpoch,
		RequestId:    rand.Uint64(), // after a region's error, TiKV forgets this id on all its connections
		CheckpointTs: r.TS,
		ExtraOp:      kvrpcpb.ExtraOp_ReadOldValue,
		KvApi:        cdcpb.ChangeDataRequest_TiDB, // TiKV refuses TxnKV; this serves all transactional keys
		Request:      &cdcpb.ChangeDataRequest_Register_{Register: &cdcpb.ChangeDataRequest_Register{}},
	}
	asked.StartKey, asked.EndKey = access.CodecOf(kv).EncodeRegionRange(start, end)
	s.first = falseStart{r.FalseStart, time.Duration(r.FalseStartUS) * time.Microsecond}
	go s.follow(store.Address, feedDecoder{asked, access.CodecOf(kv)})
	answer.Region, answer.End, answer.Address = region.Meta.Id, end, store.Address
	return nil
}

// follow fills the queue. Unless the subscription is closed first, its last message is an error.
func (s *Subscription) follow(address string, decoder feedDecoder) {
	switch err := s.stream(address, decoder); {
	case err == nil || s.Ctx.Err() != nil:
	case status.Code(err) == codes.Unimplemented:
		s.enqueue(feedMessage{failure: feedUnsupported})
	default:
		log.Error("the change feed lost its connection", zap.String("store", address), zap.Error(err))
		s.enqueue(feedMessage{failure: "connection"})
	}
}

// stream returns nil after it has queued an error of TiKV, or else the error of the connection.
func (s *Subscription) stream(address string, decoder feedDecoder) error {
	conn, err := access.DialStore(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	events, err := s.first.openStream(s.Ctx, cdcpb.NewChangeDataClient(conn), *decoder.asked)
	if err != nil {
		return err
	}
	// TiKV deregisters when the stream of requests ends, so there is no CloseSend. After io.EOF, Recv has the reason.
	if err = events.Send(decoder.asked); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for {
		batch, err := events.Recv()
		if err != nil {
			return err
		}
		for _, message := range decoder.messages(batch) {
			if !s.enqueue(message) || message.failure != "" {
				return nil
			}
		}
	}
}

// enqueue waits for room in the queue. It returns false if the subscription is closed meanwhile.
func (s *Subscription) enqueue(message feedMessage) bool {
	select {
	case s.queue <- message.encode():
		return true
	case <-s.Ctx.Done():
		return false
	}
}

// Receive waits for a message, and adds those that are ready. Each is a value of the reply.
func (s *Subscription) Receive(ctx context.Context, _ *protocol.Request, answer *protocol.Reply) error {
	silence := time.After(feedSilence)
	for size := 0; size == 0 || (size < feedReplyBytes && len(s.queue) > 0); {
		select {
		case message := <-s.queue:
			answer.Records = append(answer.Records, message)
			size += len(message)
		case <-silence:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
