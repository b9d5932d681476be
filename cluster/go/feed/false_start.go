package feed

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
)

// falseStart is a FalseStart of cluster/api/feed.py. Without an ending there is none.
type falseStart struct {
	ending string
	after  time.Duration
}

// openStream returns a stream on which a subscription like `asked` has come and gone, or the successor of such a stream.
//
// That subscription has another request id, so the decoder drops its rows. Its resolved timestamps may have no id, but
// they precede the next row INITIALIZED, and so do not count. If a Send fails, the stream's Recv has the reason.
func (f falseStart) openStream(
	ctx context.Context, client cdcpb.ChangeDataClient, asked cdcpb.ChangeDataRequest,
) (cdcpb.ChangeData_EventFeedClient, error) {
	if f.ending == "" {
		return client.EventFeed(ctx)
	}
	first := ctx
	if f.ending == "stream" {
		var end context.CancelFunc
		first, end = context.WithCancel(ctx)
		defer end()
	}
	events, err := client.EventFeed(first)
	if err != nil {
		return nil, err
	}
	asked.RequestId++
	_ = events.Send(&asked)
	time.Sleep(f.after)
	if f.ending == "stream" {
		return client.EventFeed(ctx)
	}
	leave := &cdcpb.ChangeDataRequest{
		Header:    asked.Header,
		RequestId: asked.RequestId,
		Request:   &cdcpb.ChangeDataRequest_Deregister_{Deregister: &cdcpb.ChangeDataRequest_Deregister{}},
	}
	if f.ending == "region" {
		leave.RegionId = asked.RegionId
	}
	_ = events.Send(leave)
	return events, nil
}
