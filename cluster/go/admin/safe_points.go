package admin

// Reads the safe points of garbage collection, and holds them back. TiKV goes by that of the cluster, also in a
// keyspace. A keyspace can have its own in addition.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/protocol"
)

// Parts of PD's errors.
const (
	onlyKeyspacesCollect = "don't allow update service safe point v1" // with the setting block-safe-point-v1
	onlyClusterCollects  = "ErrGCOnInvalidKeyspace"                   // PD 9 ignores the older settings of a keyspace
)

// ownSafePoint returns the keyspace, and whether it has a safe point of its own, as PdApi.safe_point decides that.
func ownSafePoint(kv *txnkv.Client) (keyspace uint32, hasOwn bool) {
	meta := access.CodecOf(kv).GetKeyspaceMeta()
	kind := cmp.Or(meta.GetConfig()["gc_management_type"], meta.GetConfig()["safe_point_version"])
	return meta.GetId(), slices.Contains([]string{"keyspace_level", "keyspace_level_gc", "v2"}, kind)
}

// HoldGarbage sets the safe point of r.Service to r.TS for r.Seconds, or drops it. It returns the
// lowest safe point of all services: of the cluster or of the keyspace, whichever is higher.
func HoldGarbage(ctx context.Context, kv *txnkv.Client, r *protocol.Request, answer *protocol.Reply) error {
	seconds := cmp.Or(r.Seconds, -1) // in a keyspace, PD 8 drops it only for a negative lifetime
	lowest, err := kv.GetPDClient().UpdateServiceGCSafePoint(ctx, r.Service, seconds, r.TS)
	if keyspace, hasOwn := ownSafePoint(kv); hasOwn {
		own, failure := kv.GetPDClient().UpdateServiceSafePointV2(ctx, keyspace, r.Service, seconds, r.TS)
		lowest, err = max(lowest, own), errors.Join(ignoring(onlyKeyspacesCollect, err), failure)
	}
	answer.SafePoint = lowest
	return err
}

// HighestSafePoint returns the highest of three: the safe points of the cluster and of the keyspace, and the one that
// TiDB announces before it collects. PD's client can read the first two only by an update, so this calls PD itself.
func HighestSafePoint(ctx context.Context, kv *txnkv.Client, _ *protocol.Request, answer *protocol.Reply) error {
	conn, err := access.LeaderOfPD(kv)
	if err != nil {
		return err
	}
	collected, err := collectedUpTo(ctx, kv, pdpb.NewPDClient(conn))
	if err != nil {
		kv.GetPDClient().GetServiceDiscovery().ScheduleCheckMemberChanged()
		return err
	}
	saved, err := kv.GetSafePointKV().Get(tikv.GcSavedSafePoint)
	if err != nil {
		return err
	}
	announced, err := strconv.ParseUint(cmp.Or(saved, "0"), 10, 64)
	answer.SafePoint = max(collected, announced)
	return err
}

// collectedUpTo returns the safe point of the cluster, or that of the keyspace if it is higher.
func collectedUpTo(ctx context.Context, kv *txnkv.Client, leader pdpb.PDClient) (uint64, error) {
	header := &pdpb.RequestHeader{ClusterId: kv.GetClusterID()}
	common, err := leader.GetGCSafePoint(ctx, &pdpb.GetGCSafePointRequest{Header: header})
	keyspace, hasOwn := ownSafePoint(kv)
	if err = pdError(common.GetHeader(), err); err != nil || !hasOwn {
		return common.GetSafePoint(), err
	}
	own, err := leader.GetGCSafePointV2(ctx, &pdpb.GetGCSafePointV2Request{Header: header, KeyspaceId: keyspace})
	return max(common.SafePoint, own.GetSafePoint()), ignoring(onlyClusterCollects, pdError(own.GetHeader(), err))
}

// pdError returns the error of a call, which PD may have put into the header of its answer.
func pdError(header *pdpb.ResponseHeader, err error) error {
	if failure := header.GetError(); failure != nil {
		return errors.New(failure.String())
	}
	return err
}

// ignoring returns the error unless it contains the text.
func ignoring(text string, err error) error {
	if err != nil && strings.Contains(err.Error(), text) {
		return nil
	}
	return err
}
