package main

// Subscriptions to TiKV's change feed. Each has one region and a connection of its own, and never retries.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

const (
	ticdcVersion     = "8.5.0"         // TiKV chooses the features of the protocol by it
	feedQueueLength  = 64              // messages; if the queue is full, gRPC's flow control makes TiKV wait
	feedReplyBytes   = 1 << 20         // a reply takes no further message beyond this size
	feedSilence      = time.Second     // after which a reply has no messages
	feedConnectLimit = 5 * time.Second // a store that is paused or cut off never refuses a connection
)

var errUnsubscribed = fmt.Errorf("the subscription is closed: %w", context.Canceled)

// subscription passes the messages of one region on, in order.
type subscription struct {
	client *client
	ctx    context.Context
	close  context.CancelFunc
	queue  chan []byte // each is a feedMessage in msgpack
}

// startFeed carries out a request for r.subscription. It registers a subscription before it
// opens it, so that the harness can close it at any time.
func (s *server) startFeed(c *client, r *request) {
	sub := c.subscriptions[r.subscription]
	switch {
	case r.op == opSubscribe:
		sub = &subscription{client: c, queue: make(chan []byte, feedQueueLength)}
		sub.ctx, sub.close = context.WithCancel(context.Background())
		c.subscriptions[r.subscription] = sub
		go s.answer(sub.ctx, r, sub.open)
	case sub == nil:
		go s.answer(context.Background(), r, func(context.Context, *request, *reply) error { return errUnsubscribed })
	case r.op == opReceive:
		go s.answer(sub.ctx, r, sub.receive)
	default:
		delete(c.subscriptions, r.subscription)
		sub.close()
	}
}

// codecOf returns the codec that knows the keyspace of a connection.
func codecOf(kv *txnkv.Client) tikv.Codec {
	return kv.GetPDClient().(*tikv.CodecPDClient).GetCodec()
}

// open subscribes to the commits above r.ts, from r.start to r.end or to the end of the region. The reply has the
// region's id, this end and the store's address.
//
// It asks PD each time, because the errors of the feed never reach client-go's region cache.
func (s *subscription) open(ctx context.Context, r *request, answer *reply) error {
	start, end := r.start, r.end
	if bytes.Compare(start, end) >= 0 {
		return &refused{fmt.Errorf("the range from %q to %q has no keys to subscribe to", start, end)}
	}
	kv, err := s.client.connect()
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
		CheckpointTs: r.ts,
		ExtraOp:      kvrpcpb.ExtraOp_ReadOldValue,
		KvApi:        cdcpb.ChangeDataRequest_TiDB, // TiKV refuses TxnKV; this serves all transactional keys
		Request:      &cdcpb.ChangeDataRequest_Register_{Register: &cdcpb.ChangeDataRequest_Register{}},
	}
	asked.StartKey, asked.EndKey = codecOf(kv).EncodeRegionRange(start, end)
	go s.follow(store.Address, feedDecoder{asked, codecOf(kv)})
	answer.region, answer.end, answer.address = region.Meta.Id, end, store.Address
	return nil
}

// follow fills the queue. Unless the subscription is closed first, its last message is an error.
func (s *subscription) follow(address string, decoder feedDecoder) {
	switch err := s.stream(address, decoder); {
	case err == nil || s.ctx.Err() != nil:
	case status.Code(err) == codes.Unimplemented:
		s.enqueue(feedMessage{failure: feedUnsupported})
	default:
		log.Error("the change feed lost its connection", zap.String("store", address), zap.Error(err))
		s.enqueue(feedMessage{failure: "connection"})
	}
}

// stream returns nil after it has queued an error of TiKV, or else the error of the connection.
func (s *subscription) stream(address string, decoder feedDecoder) error {
	conn, err := dialStore(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	events, err := cdcpb.NewChangeDataClient(conn).EventFeed(s.ctx)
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
func (s *subscription) enqueue(message feedMessage) bool {
	select {
	case s.queue <- message.encode():
		return true
	case <-s.ctx.Done():
		return false
	}
}

// receive waits for a message, and adds those that are ready. Each is a value of the reply.
func (s *subscription) receive(ctx context.Context, _ *request, answer *reply) error {
	silence := time.After(feedSilence)
	for size := 0; size == 0 || (size < feedReplyBytes && len(s.queue) > 0); {
		select {
		case message := <-s.queue:
			answer.records = append(answer.records, message)
			size += len(message)
		case <-silence:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// dialStore reaches a store as client-go does: with its certificates and its pings, and by the scheme of the detours.
func dialStore(address string) (*grpc.ClientConn, error) {
	certificates, err := config.GetGlobalConfig().Security.ToTLSConfig()
	if err != nil {
		return nil, err
	}
	security := insecure.NewCredentials()
	if certificates != nil {
		security = credentials.NewTLS(certificates)
	}
	return grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(security),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: feedConnectLimit}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}),
	)
}
