package tikvtest

import (
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// RecordingClient notes where requests go. The stores in `Refusing` do not lead, and those in `Silent` do not answer.
type RecordingClient struct {
	tikv.Client
	Stores, Refusing, Silent []string
}

func (c *RecordingClient) SendRequest(
	_ context.Context, store string, _ *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	c.Stores = append(c.Stores, store)
	if slices.Contains(c.Silent, store) {
		return nil, context.DeadlineExceeded
	}
	if slices.Contains(c.Refusing, store) {
		return &tikvrpc.Response{Resp: &kvrpcpb.GetResponse{RegionError: &errorpb.Error{}}}, nil
	}
	return &tikvrpc.Response{Resp: &kvrpcpb.GetResponse{}}, nil
}

// Script is a source of random numbers that returns its own, and then those that cause no fault.
type Script []float64

func (s *Script) Uint64() uint64 {
	next := 0.999
	if len(*s) > 0 {
		next, *s = (*s)[0], (*s)[1:]
	}
	return uint64(next * (1 << 53))
}
