package admin

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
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

func TestTheSafePointOfAKeyspaceCountsOnlyIfItHasItsOwn(t *testing.T) {
	for kind, want := range map[string]struct {
		ts    uint64
		drops []string
	}{"unified": {20, []string{"cluster -1"}}, "keyspace_level": {70, []string{"cluster -1", "keyspace -1"}}} {
		f := tikvtest.StartFeed(t, true)
		f.Keyspace.Config["gc_management_type"] = kind
		ts, err := collectedUpTo(t.Context(), f.Cluster.KV, safePoints{})
		tikvtest.WantEqual(t, []any{ts, err}, []any{want.ts, nil})
		var answer protocol.Reply
		err = HoldGarbage(t.Context(), f.Cluster.KV, &protocol.Request{Service: "feed"}, &answer)
		tikvtest.WantEqual(t, []any{answer.SafePoint, f.Cluster.Asked, err}, []any{want.ts, want.drops, nil})
	}
}

func TestAnErrorInTheHeaderGivesNoSafePoint(t *testing.T) {
	cluster, _ := tikvtest.StartCluster(t, false)
	header := &pdpb.ResponseHeader{Error: &pdpb.Error{Type: pdpb.ErrorType_NOT_BOOTSTRAPPED}}
	if ts, err := collectedUpTo(t.Context(), cluster.KV, safePoints{header: header}); err == nil {
		t.Fatalf("got the safe point %d", ts)
	}
}
