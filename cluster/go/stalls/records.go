package stalls

// Summarises the records of a replica. Each store collects garbage by itself, so sound replicas agree only on locks,
// on write records above the safe point, and on the values that these refer to.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/tikv/client-go/v2/kv"
)

const (
	maxKeys    = 200_000
	dataPrefix = "z" // of the encoded keys in RocksDB
	dataEnd    = "{"
)

type recordsView struct {
	Applied [2]uint64         `json:"applied"`
	Keys    map[string]string `json:"keys"`
}

func (c call) records(ctx context.Context) reply {
	region, before, err := c.position(ctx)
	if err != nil {
		return ofCall(err)
	}
	keys, err := c.summaries(ctx, region)
	if err != nil {
		return ofCall(err)
	}
	_, after, err := c.position(ctx)
	if err != nil {
		return ofCall(err)
	}
	return reply{Outcome: served, Records: &recordsView{[2]uint64{before, after}, keys}}
}

// position returns the region and the applied index of a replica that has all data and the expected epoch.
func (c call) position(ctx context.Context) (*metapb.Region, uint64, error) {
	info, err := debugpb.NewDebugClient(c.conn).RegionInfo(ctx, &debugpb.RegionInfoRequest{RegionId: c.Replica.Region})
	local := info.GetRegionLocalState()
	hasData := func(peer *metapb.Peer) bool { return peer.StoreId == c.Replica.Store && !peer.IsWitness }
	switch {
	case err != nil:
	case local.GetState() != raft_serverpb.PeerState_Normal:
		err = fmt.Errorf("the replica is in the state %s", local.State)
	case info.RaftApplyState == nil || !slices.ContainsFunc(local.GetRegion().GetPeers(), hasData):
		err = errors.New("the replica has no data")
	case epochOf(local.Region) != c.Replica.Epoch:
		err = fmt.Errorf("the replica has the epoch %v instead of %v", epochOf(local.Region), c.Replica.Epoch)
	}
	return local.GetRegion(), info.GetRaftApplyState().GetAppliedIndex(), err
}

// summaries returns a text for each key of the region and of the keyspace that has records to compare.
func (c call) summaries(ctx context.Context, region *metapb.Region) (map[string]string, error) {
	from := dataPrefix + max(string(region.StartKey), string(c.border(c.full(nil))))
	to := min(endInRocksDB(region.EndKey), endInRocksDB(c.border(c.fullEnd(nil))))
	texts := map[string]string{}
	var incomplete [][]byte
	note := func(stored []byte, info *kvrpcpb.MvccInfo) {
		text, lacksValue := summary(info, c.TS)
		if text != "" {
			full := c.firstFrom(bytes.TrimPrefix(stored, []byte(dataPrefix)))
			texts[strconv.QuoteToASCII(string(bytes.TrimPrefix(full, c.prefix)))] = text
		}
		if lacksValue {
			incomplete = append(incomplete, stored)
		}
	}
	if err := c.scan(ctx, from, to, note); err != nil {
		return nil, err
	}
	// TiKV's scan never gets past a value whose key has no other record, as garbage collection can leave one. It then
	// omits the long values of all later keys. A scan that begins at such a later key has them.
	for _, stored := range slices.Clone(incomplete) {
		if err := c.scan(ctx, max(from, string(stored)), min(to, string(kv.PrefixNextKey(stored))), note); err != nil {
			return nil, err
		}
	}
	return texts, nil
}

func endInRocksDB(border []byte) string {
	if len(border) == 0 {
		return dataEnd
	}
	return dataPrefix + string(border)
}

func (c call) scan(ctx context.Context, from, to string, note func([]byte, *kvrpcpb.MvccInfo)) error {
	asked := &debugpb.ScanMvccRequest{FromKey: []byte(from), ToKey: []byte(to), Limit: maxKeys + 1}
	stream, err := debugpb.NewDebugClient(c.conn).ScanMvcc(ctx, asked)
	if err != nil {
		return err
	}
	for range asked.Limit {
		found, err := stream.Recv()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		note(found.Key, found.Info)
	}
	return fmt.Errorf("the region has more than %d keys", maxKeys)
}

// summary describes the lock of a key and its write records above a timestamp. The text is empty if there are none.
func summary(info *kvrpcpb.MvccInfo, aboveTS uint64) (text string, lacksValue bool) {
	longValues := map[uint64][]byte{}
	for _, each := range info.GetValues() {
		longValues[each.StartTs] = each.Value
	}
	digest := sha256.New()
	add := func(kind kvrpcpb.Op, startTS, commitTS uint64, value []byte) {
		if kind == kvrpcpb.Op_Put && len(value) == 0 {
			value = longValues[startTS]
			lacksValue = lacksValue || len(value) == 0
		}
		fmt.Fprintln(digest, kind, startTS, commitTS, len(value))
		digest.Write(value)
	}
	var parts []string
	writes := slices.DeleteFunc(info.GetWrites(), func(write *kvrpcpb.MvccWrite) bool { return write.CommitTs <= aboveTS })
	for _, write := range writes {
		add(write.Type, write.StartTs, write.CommitTs, write.ShortValue)
	}
	if len(writes) == 1 {
		parts = append(parts, fmt.Sprintf("1 write, %s at %d", writes[0].Type, writes[0].CommitTs))
	} else if len(writes) > 1 {
		parts = append(parts, fmt.Sprintf("%d writes, newest %s at %d", len(writes), writes[0].Type, writes[0].CommitTs))
	}
	if lock := info.GetLock(); lock != nil {
		add(lock.Type, lock.StartTs, 0, lock.ShortValue)
		digest.Write(lock.Primary)
		parts = append(parts, fmt.Sprint("lock of ", lock.StartTs))
	}
	if len(parts) == 0 {
		return "", false
	}
	if lacksValue {
		parts = append(parts, "a value is empty or missing")
	}
	return fmt.Sprintf("%s, digest %x", strings.Join(parts, ", "), digest.Sum(nil)[:4]), lacksValue
}
