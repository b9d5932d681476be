package driver

import (
	"context"
	"fmt"

	"quorumquake.invalid/client-go/feed"
	"quorumquake.invalid/client-go/protocol"
)

var errUnsubscribed = fmt.Errorf("the subscription is closed: %w", context.Canceled)

// startFeed carries out a request for r.Subscription. It registers a subscription before it
// opens it, so that the harness can close it at any time.
func (s *server) startFeed(c *client, r *protocol.Request) {
	sub := c.subscriptions[r.Subscription]
	switch {
	case r.Op == protocol.OpSubscribe:
		sub = feed.NewSubscription(c.connect)
		c.subscriptions[r.Subscription] = sub
		go s.answer(sub.Ctx, r, sub.Open)
	case sub == nil:
		go s.answer(context.Background(), r, func(context.Context, *protocol.Request, *protocol.Reply) error {
			return errUnsubscribed
		})
	case r.Op == protocol.OpReceive:
		go s.answer(sub.Ctx, r, sub.Receive)
	default:
		delete(c.subscriptions, r.Subscription)
		sub.Close()
	}
}
