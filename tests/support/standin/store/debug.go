package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"sort"

	"github.com/ngaut/unistore/tikv/mvcc"
	"github.com/ngaut/unistore/tikv/raftstore"
	"github.com/pingcap/badger"
	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/tidb/util/codec"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	longestShortValue = 255
	userMetaBytes     = 16 // of a transaction's record; the store's own entries have less
)

// debugService has two calls of TiKV's debug service, which read this replica whether or not it leads.
type debugService struct {
	debugpb.DebugServer // nil: the harness makes no other call that this version of the protocol has
	data                *mvcc.DBBundle
}

func (debugService) Compact(context.Context, *debugpb.CompactRequest) (*debugpb.CompactResponse, error) {
	return nil, status.Error(codes.Unimplemented, "the stand-in does not compact on request")
}

func (d debugService) RegionInfo(_ context.Context, req *debugpb.RegionInfoRequest) (*debugpb.RegionInfoResponse, error) {
	txn := d.data.DB.NewTransaction(false)
	defer txn.Discard()
	applied, _ := read(txn, raftstore.ApplyStateKey(req.RegionId))
	local, _ := read(txn, raftstore.RegionStateKey(req.RegionId))
	if applied == nil || local == nil {
		return nil, status.Errorf(codes.NotFound, "info for region %d", req.RegionId)
	}
	info := &debugpb.RegionInfoResponse{
		RaftApplyState:   &raft_serverpb.RaftApplyState{AppliedIndex: binary.LittleEndian.Uint64(applied)},
		RegionLocalState: &raft_serverpb.RegionLocalState{},
	}
	return info, info.RegionLocalState.Unmarshal(local)
}

// ScanMvcc compares its bounds with the keys that TiKV's RocksDB would have, as TiKV does. So it knows neither regions
// nor keyspaces, an empty end lets it run on, and a bound may lie between two versions. The limit counts keys.
func (d debugService) ScanMvcc(req *debugpb.ScanMvccRequest, stream debugpb.Debug_ScanMvccServer) error {
	isData := func(bound []byte) bool { return len(bound) == 0 || bound[0] == 'z' || string(bound) == "{" }
	if !isData(req.FromKey) || !isData(req.ToKey) || (len(req.ToKey) == 0 && req.Limit == 0) {
		return status.Error(codes.Canceled, "CANCELLED") // TiKV drops the call
	}
	scan := mvccScan{req, map[string]*kvrpcpb.MvccInfo{}}
	scan.addLocks(d.data)
	if err := scan.addWrites(d.data); err != nil {
		return err
	}
	var keys []string
	for key, info := range scan.found {
		if info.Lock != nil || len(info.Writes) > 0 {
			keys = append(keys, key)
		}
	}
	sort.Strings(keys)
	if req.Limit > 0 && uint64(len(keys)) > req.Limit {
		keys = keys[:req.Limit]
	}
	for _, key := range keys {
		info := scan.found[key]
		sort.Slice(info.Writes, func(i, j int) bool { return info.Writes[i].CommitTs > info.Writes[j].CommitTs })
		if err := stream.Send(&debugpb.ScanMvccResponse{Key: []byte(key), Info: info}); err != nil {
			return err
		}
	}
	return nil
}

// mvccScan collects the records between the bounds of a request, by the key that TiKV's RocksDB would have.
type mvccScan struct {
	*debugpb.ScanMvccRequest
	found map[string]*kvrpcpb.MvccInfo
}

// placeOf returns where to add a record of a key, with the timestamp that all but locks have. For a record beyond the
// bounds, the place is not part of the result. The same goes for the keys of the harness's probes: they lie in all
// regions, but the library's snapshots have only the keys from "m" to "v".
func (s mvccScan) placeOf(key []byte, timestamp ...uint64) *kvrpcpb.MvccInfo {
	if bytes.Contains(key, []byte("\x00probe-")) {
		return &kvrpcpb.MvccInfo{}
	}
	stored := codec.EncodeBytes([]byte("z"), key)
	name := string(stored)
	for _, ts := range timestamp {
		stored = codec.EncodeUintDesc(stored, ts)
	}
	if bytes.Compare(stored, s.FromKey) < 0 || (len(s.ToKey) > 0 && bytes.Compare(stored, s.ToKey) >= 0) {
		return &kvrpcpb.MvccInfo{}
	}
	if s.found[name] == nil {
		s.found[name] = &kvrpcpb.MvccInfo{}
	}
	return s.found[name]
}

// shortValue returns a value that fits into its record. It adds a longer one as a record of its own.
func (s mvccScan) shortValue(key []byte, startTs uint64, value []byte) []byte {
	if len(value) <= longestShortValue {
		return value
	}
	info := s.placeOf(key, startTs)
	info.Values = append(info.Values, &kvrpcpb.MvccValue{StartTs: startTs, Value: value})
	return nil
}

func (s mvccScan) addLocks(data *mvcc.DBBundle) {
	locks := data.LockStore.NewIterator()
	for locks.SeekToFirst(); locks.Valid(); locks.Next() {
		lock := mvcc.DecodeLock(locks.Value())
		s.placeOf(locks.Key()).Lock = &kvrpcpb.MvccLock{
			Type:       kvrpcpb.Op(lock.Op),
			StartTs:    lock.StartTS,
			Primary:    lock.Primary,
			ShortValue: s.shortValue(locks.Key(), lock.StartTS, lock.Value),
		}
	}
}

func (s mvccScan) addWrites(data *mvcc.DBBundle) error {
	txn := data.DB.NewTransaction(false)
	defer txn.Discard()
	txn.SetReadTS(math.MaxUint64)
	entries := txn.NewIterator(badger.IteratorOptions{AllVersions: true})
	defer entries.Close()
	for entries.Rewind(); entries.Valid(); entries.Next() {
		entry := entries.Item()
		if len(entry.UserMeta()) != userMetaBytes {
			continue
		}
		value, err := entry.ValueCopy(nil)
		if err != nil {
			return err
		}
		s.addWrite(entry.Key(), entry.UserMeta(), value)
	}
	return nil
}

// addWrite translates an entry of the library, which keeps rollbacks and committed locks under keys of their own.
func (s mvccScan) addWrite(key []byte, meta mvcc.DBUserMeta, value []byte) {
	write := &kvrpcpb.MvccWrite{StartTs: meta.StartTS(), CommitTs: meta.CommitTS()}
	switch {
	case write.CommitTs == 0:
		key, write.Type, write.CommitTs = mvcc.DecodeExtraTxnStatusKey(key), kvrpcpb.Op_Rollback, write.StartTs
	case bytes.HasSuffix(key, codec.EncodeUintDesc(nil, write.StartTs)):
		key, write.Type = mvcc.DecodeExtraTxnStatusKey(key), kvrpcpb.Op_Lock
	case len(value) == 0:
		write.Type = kvrpcpb.Op_Del
	default:
		write.ShortValue = s.shortValue(key, write.StartTs, value)
	}
	info := s.placeOf(key, write.CommitTs)
	info.Writes = append(info.Writes, write)
}
