package driver

import (
	"io"
	"testing"
	"time"

	"quorumquake.invalid/client-go/feed"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

func TestClosingEndsTheFeedAtTheStore(t *testing.T) {
	for _, op := range []string{protocol.OpUnsubscribe, protocol.OpClose} {
		f := tikvtest.StartFeed(t, false)
		for range 2 * feed.FeedQueueLength {
			f.Batches = append(f.Batches, tikvtest.ResolvedBatch(7, 10))
		}
		c := clientOf(f.Cluster)
		c.subscriptions = map[uint64]*feed.Subscription{}
		c.open.Add(1) // leaves the connection to the cleanup of the test
		s := newServer(io.Discard, c.Parts)
		s.clients[0] = c
		s.start(&protocol.Request{
			Op: protocol.OpSubscribe, Subscription: 1, Timeout: 20000, Start: []byte("a"), End: []byte("z"),
		})
		<-f.Asked
		s.start(&protocol.Request{Op: op, Subscription: 1})
		select {
		case <-f.Ended:
		case <-time.After(20 * time.Second):
			t.Fatalf("the stream is open after the operation %s", op)
		}
	}
}
