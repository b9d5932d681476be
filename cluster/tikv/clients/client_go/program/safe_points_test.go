package main

import (
	"context"
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
)

// safePoints has the safe point 20 for the cluster, and ten times its id for a keyspace.
type safePoints struct {
	pdpb.PDClient
	header *pdpb.ResponseHeader
}

func (p safePoints) GetGCSafePoint(
	context.Context, *pdpb.GetGCSafePointRequest, ...grpc.CallOption,
) (*pdpb.GetGCSafePointResponse, error) {
	return &pdpb.GetGCSafePointResponse{Header: p.header, SafePoint: 20}, nil
}

func (safePoints) GetGCSafePointV2(
	_ context.Context, r *pdpb.GetGCSafePointV2Request, _ ...grpc.CallOption,
) (*pdpb.GetGCSafePointV2Response, error) {
	return &pdpb.GetGCSafePointV2Response{SafePoint: 10 * uint64(r.KeyspaceId)}, nil
}

func (p *fakePD) UpdateServiceGCSafePoint(_ context.Context, _ string, seconds int64, _ uint64) (uint64, error) {
	p.cluster.note(fmt.Sprint("cluster ", seconds))
	return 20, nil
}

func (p *fakePD) UpdateServiceSafePointV2(
	_ context.Context, keyspace uint32, _ string, seconds int64, _ uint64,
) (uint64, error) {
	p.cluster.note(fmt.Sprint("keyspace ", seconds))
	return 10 * uint64(keyspace), nil
}

func TestTheSafePointOfAKeyspaceCountsOnlyIfItHasItsOwn(t *testing.T) {
	for kind, want := range map[string]struct {
		ts    uint64
		drops []string
	}{"unified": {20, []string{"cluster -1"}}, "keyspace_level": {70, []string{"cluster -1", "keyspace -1"}}} {
		f := startFakeFeed(t, true)
		f.keyspace.Config["gc_management_type"] = kind
		ts, err := collectedUpTo(t.Context(), f.cluster.kv, safePoints{})
		wantEqual(t, []any{ts, err}, []any{want.ts, nil})
		var answer reply
		err = holdGarbage(t.Context(), f.cluster.kv, &request{service: "feed"}, &answer)
		wantEqual(t, []any{answer.safePoint, f.cluster.asked, err}, []any{want.ts, want.drops, nil})
	}
}

func TestAnErrorInTheHeaderGivesNoSafePoint(t *testing.T) {
	cluster, _ := startCluster(t, false)
	header := &pdpb.ResponseHeader{Error: &pdpb.Error{Type: pdpb.ErrorType_NOT_BOOTSTRAPPED}}
	if ts, err := collectedUpTo(t.Context(), cluster.kv, safePoints{header: header}); err == nil {
		t.Fatalf("got the safe point %d", ts)
	}
}
