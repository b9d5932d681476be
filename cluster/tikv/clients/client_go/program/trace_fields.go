package main

// Encodes a request as TracedRequest of harness/history/traced_request.py. It writes no value and no foreign key.

import (
	"bytes"
	"cmp"
	"maps"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/steps"
)

const (
	ownPrefix      = "qq/" // of all keys that quorumquake writes
	tracedKeyBytes = 4096  // for the keys of one request
	tracedLocks    = 16    // in each list of a request or an answer
	usualEntry     = 512   // bytes
)

// tracedTypes has client-go's name for each type of request in the trace.
var tracedTypes = func() steps.RequestNames {
	names := maps.Clone(requestNames)
	for command := range names {
		names[command] = command.String()
	}
	names[tikvrpc.CmdCleanup], names[tikvrpc.CmdFlush] = "Cleanup", "Flush"
	names[tikvrpc.CmdBufferBatchGet] = "BufferBatchGet"
	return names
}()

// traceEntry is an encoded request.
type traceEntry struct {
	encoder
	traceIndex
	keyspace int // the length of the keyspace's prefix in its keys
	isKept   bool
	stored   placeInBuffer
}

// entriesOf encodes a request. A ResolveLock for several transactions gets an entry for each.
func (a attempt) entriesOf(store string, req *tikvrpc.Request) []*traceEntry {
	if resolve, ok := req.Req.(*kvrpcpb.ResolveLockRequest); ok && len(resolve.TxnInfos) > 0 {
		return mapped(resolve.TxnInfos, func(each *kvrpcpb.TxnInfo) *traceEntry {
			single := *req
			single.Req = &kvrpcpb.ResolveLockRequest{StartVersion: each.Txn, CommitVersion: each.Status}
			return a.entryOf(store, &single)
		})
	}
	return []*traceEntry{a.entryOf(store, req)}
}

// entryOf encodes a request. The fields that seldom change come first, which makes the compression cheap.
func (a attempt) entryOf(store string, req *tikvrpc.Request) *traceEntry {
	e := &traceEntry{encoder: mapAfter(make([]byte, 0, usualEntry)), traceIndex: a.indexOf(req)}
	if a.tracer.isRelayed {
		e.keyspace = prefixOf(req)
	}
	info := tracedTypes.Decode(req)
	e.text("type", info.Name)
	e.flag("relayed", a.tracer.isRelayed)
	e.text("job", a.from.job)
	e.text("store", store)
	e.number("store_id", req.Peer.GetStoreId())
	e.number("region", req.RegionId)
	e.number("version", req.RegionEpoch.GetVersion())
	e.number("conf_ver", req.RegionEpoch.GetConfVer())
	e.putKeys(info.Keys)
	putList(&e.encoder, "modes", modesOf(req), msgp.AppendString)
	e.putArguments(req.Req)
	putList(&e.encoder, "ignored_locks", firstLocks(req.ResolvedLocks), msgp.AppendUint64)
	putList(&e.encoder, "committed_locks", firstLocks(req.CommittedLocks), msgp.AppendUint64)
	putList(&e.encoder, "faults", a.faults, func(out []byte, f tracedFault) []byte {
		return msgp.AppendInt64(msgp.AppendString(msgp.AppendArrayHeader(out, 2), f.name), f.took.Milliseconds())
	})
	if a.from.process != nil {
		e.out = msgp.AppendInt(e.field("process"), *a.from.process)
	}
	e.number("began", uint64(a.from.began))
	e.number("start_ts", e.startTS)
	e.number("owner_ts", e.ownerTS)
	e.number("sent", uint64(e.sent))
	return e
}

func (a attempt) indexOf(req *tikvrpc.Request) traceIndex {
	now := monotonicNS()
	index := traceIndex{first: cmp.Or(a.from.began, now), sent: now, startTS: a.from.startTS, isFaulted: len(a.faults) > 0}
	if ts, isOwn := subjectOf(req); isOwn {
		index.startTS = ts
	} else if ts != index.startTS || req.Type != tikvrpc.CmdPessimisticRollback {
		index.ownerTS = ts
	}
	return index
}

// putArguments writes the timestamps, the primary key and the bounds of a request.
func (e *traceEntry) putArguments(body any) {
	switch r := body.(type) {
	case *kvrpcpb.PrewriteRequest:
		e.putLocking(r.PrimaryLock, r.LockTtl, r.ForUpdateTs, r.MinCommitTs)
	case *kvrpcpb.PessimisticLockRequest:
		e.putLocking(r.PrimaryLock, r.LockTtl, r.ForUpdateTs, r.MinCommitTs)
	case *kvrpcpb.FlushRequest:
		e.putLocking(r.PrimaryKey, r.LockTtl, 0, r.MinCommitTs)
	case *kvrpcpb.PessimisticRollbackRequest:
		e.number("for_update_ts", r.ForUpdateTs)
	case *kvrpcpb.TxnHeartBeatRequest:
		e.number("ttl_ms", r.AdviseLockTtl)
	case interface{ GetCommitVersion() uint64 }:
		e.number("commit_ts", r.GetCommitVersion())
	case interface{ GetCurrentTs() uint64 }:
		e.number("current_ts", r.GetCurrentTs())
	case rangeRequest:
		lower, upper := r.GetStartKey(), r.GetEndKey()
		if r.GetReverse() {
			lower, upper = upper, lower
		}
		e.bytes("start", e.ownKey(lower))
		e.bytes("end", e.ownKey(upper))
	}
}

type rangeRequest interface {
	GetStartKey() []byte
	GetEndKey() []byte
	GetReverse() bool
}

func (e *traceEntry) putLocking(primary []byte, lifetimeMS, forUpdateTS, minCommitTS uint64) {
	e.bytes("primary", e.ownKey(primary))
	e.number("ttl_ms", lifetimeMS)
	e.number("for_update_ts", forUpdateTS)
	e.number("min_commit_ts", minCommitTS)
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
	case rangeRequest:
		add("reverse", r.GetReverse())
	}
	add("replica-read", req.ReplicaRead)
	add("stale-read", req.StaleRead)
	add("retry", req.IsRetryRequest)
	return modes
}

// putKeys writes the first of our keys, and counts the others.
func (e *traceEntry) putKeys(keys [][]byte) {
	listed, room := make([][]byte, 0, 8), tracedKeyBytes
	for _, key := range keys {
		if key = e.ownKey(key); key != nil && len(key) <= room {
			listed, room = append(listed, key), room-len(key)
		}
	}
	putList(&e.encoder, "keys", listed, msgp.AppendBytes)
	e.number("more_keys", uint64(len(keys)-len(listed)))
}

// ownKey returns a key without its keyspace, or nil if it is foreign or too long.
func (e *traceEntry) ownKey(key []byte) []byte {
	if key = withoutPrefix(key, e.keyspace); bytes.HasPrefix(key, []byte(ownPrefix)) && len(key) <= tracedKeyBytes {
		return key
	}
	return nil
}

func firstLocks[T any](all []T) []T { return all[:min(len(all), tracedLocks)] }
