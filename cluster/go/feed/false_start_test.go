package feed

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"google.golang.org/grpc"

	"quorumquake.invalid/client-go/tikvtest"
)

type notedStream struct {
	cdcpb.ChangeData_EventFeedClient
	ctx  context.Context
	sent [][3]any // whether it deregisters, the request and the region
}

func (s *notedStream) Send(r *cdcpb.ChangeDataRequest) error {
	s.sent = append(s.sent, [3]any{r.GetDeregister() != nil, int(r.RequestId), int(r.RegionId)})
	return nil
}

type notingClient struct {
	cdcpb.ChangeDataClient
	streams []*notedStream
}

func (c *notingClient) EventFeed(ctx context.Context, _ ...grpc.CallOption) (cdcpb.ChangeData_EventFeedClient, error) {
	c.streams = append(c.streams, &notedStream{ctx: ctx})
	return c.streams[len(c.streams)-1], nil
}

func TestAFalseStartHasAnotherIDAndLeavesAnOpenStream(t *testing.T) {
	register := [3]any{false, 6, 10}
	for ending, want := range map[string][][3]any{
		"":        nil,
		"stream":  {register},
		"region":  {register, {true, 6, 10}},
		"request": {register, {true, 6, 0}},
	} {
		client := &notingClient{}
		asked := cdcpb.ChangeDataRequest{RequestId: 5, RegionId: 10}
		events, err := falseStart{ending: ending}.openStream(t.Context(), client, asked)
		tikvtest.WantEqual(t, err, nil)
		tikvtest.WantEqual(t, client.streams[0].sent, want)
		tikvtest.WantEqual(t, client.streams[0].ctx.Err() != nil, ending == "stream")
		tikvtest.WantEqual(t, events.(*notedStream).ctx.Err(), nil)
	}
}
