package trace

// Encodes a request as TracedRequest of harness/history/traced_request.py. It writes no value and no foreign key.

import (
	"cmp"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/packed"
	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/steps"
)

const (
	tracedKeyBytes = 4096 // for the keys of one request
	tracedLocks    = 16   // in each list of a request or an answer
	usualEntry     = 512  // bytes
)

// tracedTypes has client-go's name for each type of request in the trace.
var tracedTypes = func() steps.RequestNames {
	names := rpc.AllNames()
	for command := range names {
		names[command] = command.String()
	}
	names[tikvrpc.CmdCleanup], names[tikvrpc.CmdFlush] = "Cleanup", "Flush"
	names[tikvrpc.CmdBufferBatchGet] = "BufferBatchGet"
	return names
}()

// Entry is an encoded request.
type Entry struct {
	packed.Map
	traceIndex
	keyspace int // the length of the keyspace's prefix in its keys
	isKept   bool
	stored   placeInBuffer
}

// entriesOf encodes a request. A ResolveLock for several transactions gets an entry for each.
func (a Attempt) entriesOf(store string, req *tikvrpc.Request) (entries []*Entry) {
	if resolve, ok := req.Req.(*kvrpcpb.ResolveLockRequest); ok && len(resolve.TxnInfos) > 0 {
		for _, each := range resolve.TxnInfos {
			single := *req
			single.Req = &kvrpcpb.ResolveLockRequest{StartVersion: each.Txn, CommitVersion: each.Status}
			entries = append(entries, a.entryOf(store, &single))
		}
		return entries
	}
	return []*Entry{a.entryOf(store, req)}
}

// entryOf encodes a request. The fields that seldom change come first, which makes the compression cheap.
func (a Attempt) entryOf(store string, req *tikvrpc.Request) *Entry {
	e := &Entry{Map: packed.After(make([]byte, 0, usualEntry)), traceIndex: a.indexOf(req)}
	if a.tracer.isTapped {
		e.keyspace = rpc.PrefixOf(req)
	}
	info := tracedTypes.Decode(req)
	e.Text("type", info.Name)
	e.Flag("relayed", a.tracer.isTapped)
	e.Text("job", a.from.Job)
	e.Text("store", store)
	e.Number("store_id", req.Peer.GetStoreId())
	e.Number("region", req.RegionId)
	e.Number("version", req.RegionEpoch.GetVersion())
	e.Number("conf_ver", req.RegionEpoch.GetConfVer())
	e.putKeys(info.Keys)
	e.List("modes", modesOf(req), msgp.AppendString)
	e.putArguments(req.Req)
	e.List("ignored_locks", firstLocks(req.ResolvedLocks), msgp.AppendUint64)
	e.List("committed_locks", firstLocks(req.CommittedLocks), msgp.AppendUint64)
	e.List("faults", a.faults, func(out []byte, f tracedFault) []byte {
		return msgp.AppendInt64(msgp.AppendString(msgp.AppendArrayHeader(out, 2), f.name), f.took.Milliseconds())
	})
	if a.from.Process != nil {
		e.Out = msgp.AppendInt(e.Field("process"), *a.from.Process)
	}
	e.Number("began", uint64(a.from.Began))
	e.Number("start_ts", e.startTS)
	e.Number("owner_ts", e.ownerTS)
	e.Number("sent", uint64(e.sent))
	return e
}

func (a Attempt) indexOf(req *tikvrpc.Request) traceIndex {
	now := MonotonicNS()
	index := traceIndex{first: cmp.Or(a.from.Began, now), sent: now, startTS: a.from.StartTS, isFaulted: len(a.faults) > 0}
	if ts, isOwn := rpc.SubjectOf(req); isOwn {
		index.startTS = ts
	} else if ts != index.startTS || req.Type != tikvrpc.CmdPessimisticRollback {
		index.ownerTS = ts
	}
	return index
}

// putArguments writes the timestamps, the primary key and the bounds of a request.
func (e *Entry) putArguments(body any) {
	switch r := body.(type) {
	case *kvrpcpb.PrewriteRequest:
		e.putLocking(r.PrimaryLock, r.LockTtl, r.ForUpdateTs, r.MinCommitTs)
	case *kvrpcpb.PessimisticLockRequest:
		e.putLocking(r.PrimaryLock, r.LockTtl, r.ForUpdateTs, r.MinCommitTs)
	case *kvrpcpb.FlushRequest:
		e.putLocking(r.PrimaryKey, r.LockTtl, 0, r.MinCommitTs)
	case *kvrpcpb.PessimisticRollbackRequest:
		e.Number("for_update_ts", r.ForUpdateTs)
	case *kvrpcpb.TxnHeartBeatRequest:
		e.Number("ttl_ms", r.AdviseLockTtl)
	case interface{ GetCommitVersion() uint64 }:
		e.Number("commit_ts", r.GetCommitVersion())
	case interface{ GetCurrentTs() uint64 }:
		e.Number("current_ts", r.GetCurrentTs())
	case *coprocessor.Request:
		if len(r.Ranges) > 0 {
			e.Bytes("start", e.ownKey(r.Ranges[0].Start))
			e.Bytes("end", e.ownKey(r.Ranges[len(r.Ranges)-1].End))
		}
	case rangeRequest:
		lower, upper := r.GetStartKey(), r.GetEndKey()
		if r.GetReverse() {
			lower, upper = upper, lower
		}
		e.Bytes("start", e.ownKey(lower))
		e.Bytes("end", e.ownKey(upper))
	}
}

type rangeRequest interface {
	GetStartKey() []byte
	GetEndKey() []byte
	GetReverse() bool
}

func (e *Entry) putLocking(primary []byte, lifetimeMS, forUpdateTS, minCommitTS uint64) {
	e.Bytes("primary", e.ownKey(primary))
	e.Number("ttl_ms", lifetimeMS)
	e.Number("for_update_ts", forUpdateTS)
	e.Number("min_commit_ts", minCommitTS)
}

func modesOf(req *tikvrpc.Request) (modes []string) {
	add := func(mode string, applies bool) {
		if applies {
			modes = append(modes, mode)
		}
	}
	switch r := req.Req.(type) {
	case *kvrpcpb.PrewriteRequest:
		add("async", r.UseAsyncCommit)
		add("one-phase", r.TryOnePc)
		add("pessimistic", r.ForUpdateTs != 0)
	case *kvrpcpb.PessimisticLockRequest:
		add("fair", r.WakeUpMode == kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock)
	case *kvrpcpb.CheckTxnStatusRequest:
		add("pessimistic", r.ResolvingPessimisticLock)
		add("rollback-if-not-exist", r.RollbackIfNotExist)
		add("force-sync-commit", r.ForceSyncCommit)
	case *coprocessor.Request:
		add("paged", r.PagingSize > 0)
		add("batched", len(r.Tasks) > 0)
		add("offers-cached", r.CacheIfMatchVersion > 0)
	case rangeRequest:
		add("reverse", r.GetReverse())
	}
	add("replica-read", req.ReplicaRead)
	add("stale-read", req.StaleRead)
	add("read-committed", req.IsolationLevel == kvrpcpb.IsolationLevel_RC)
	add("retry", req.IsRetryRequest)
	return modes
}

// putKeys writes the first of our keys, and counts the others.
func (e *Entry) putKeys(keys [][]byte) {
	listed, room := make([][]byte, 0, 8), tracedKeyBytes
	for _, key := range keys {
		if key = e.ownKey(key); key != nil && len(key) <= room {
			listed, room = append(listed, key), room-len(key)
		}
	}
	e.List("keys", listed, msgp.AppendBytes)
	e.Number("more_keys", uint64(len(keys)-len(listed)))
}

// ownKey returns a key without its keyspace, or nil if it is foreign or too long.
func (e *Entry) ownKey(key []byte) []byte {
	if key = rpc.WithoutPrefix(key, e.keyspace); rpc.IsOurs(key) && len(key) <= tracedKeyBytes {
		return key
	}
	return nil
}

func firstLocks[T any](all []T) []T { return all[:min(len(all), tracedLocks)] }
