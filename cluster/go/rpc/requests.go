// Package rpc classifies a request to TiKV, and says what its answer proves. It has no state.
package rpc

import (
	"bytes"
	"maps"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/steps"
)

// A Message is a request or an answer of kvproto.
type Message interface {
	Marshal() ([]byte, error)
	Unmarshal([]byte) error
}

// requestNames has the names that histories store (REQUEST_KINDS in cluster/api/requests.py).
var requestNames = steps.RequestNames{
	tikvrpc.CmdGet: "read", tikvrpc.CmdBatchGet: "read", tikvrpc.CmdRawGet: "read", tikvrpc.CmdRawBatchGet: "read",
	tikvrpc.CmdScan: "scan", tikvrpc.CmdRawScan: "scan", tikvrpc.CmdCop: "scan", tikvrpc.CmdTxnHeartBeat: "heartbeat",
	tikvrpc.CmdPessimisticLock: "lock", tikvrpc.CmdPrewrite: "prewrite", tikvrpc.CmdCommit: "commit",
	tikvrpc.CmdBatchRollback: "rollback", tikvrpc.CmdPessimisticRollback: "rollback", tikvrpc.CmdResolveLock: "resolution",
	tikvrpc.CmdCheckTxnStatus: "status-check", tikvrpc.CmdCheckSecondaryLocks: "status-check",
	tikvrpc.CmdRawPut: "write", tikvrpc.CmdRawDelete: "write", tikvrpc.CmdRawCompareAndSwap: "write",
	tikvrpc.CmdRawBatchPut: "write", tikvrpc.CmdRawBatchDelete: "write",
}

// InfoOf decodes a request for the faults. A read gets no start_ts, because its timestamp may belong to a snapshot.
func InfoOf(req *tikvrpc.Request) steps.RequestInfo {
	info := requestNames.Decode(req)
	if info.Is("read", "scan") {
		info.StartTS = 0
	}
	return info
}

// AllNames returns a copy of the names of all requests that can get a fault.
func AllNames() steps.RequestNames { return maps.Clone(requestNames) }

// NameOf returns the name that histories store for a request; empty: faults leave it alone.
func NameOf(req *tikvrpc.Request) string { return requestNames[req.Type] }

// SubjectOf returns the timestamp that a request is about, and whether only that transaction sends such requests.
func SubjectOf(req *tikvrpc.Request) (ts uint64, isOwn bool) {
	switch r := req.Req.(type) {
	case *kvrpcpb.CheckTxnStatusRequest:
		return r.LockTs, false
	case *kvrpcpb.FlushRequest:
		return r.StartTs, true
	case *coprocessor.Request:
		return r.StartTs, true
	case interface{ GetVersion() uint64 }:
		return r.GetVersion(), true
	case interface{ GetStartVersion() uint64 }:
		return r.GetStartVersion(), AdvancesTxn(req) || req.Type == tikvrpc.CmdBatchRollback
	}
	return 0, false
}

// AdvancesTxn reports whether a request makes, prolongs or commits locks of its sender.
func AdvancesTxn(req *tikvrpc.Request) bool {
	return req.Type == tikvrpc.CmdFlush || InfoOf(req).Is("lock", "prewrite", "commit", "heartbeat")
}

const keyspaceBytes = 4 // of the prefix of each key in API version 2

// PrefixOf returns the length of the keyspace's prefix in the keys of a request.
func PrefixOf(req *tikvrpc.Request) int {
	if req.ApiVersion == kvrpcpb.APIVersion_V2 {
		return keyspaceBytes
	}
	return 0
}

// WithoutPrefix removes so many bytes of a keyspace's prefix from a key.
func WithoutPrefix(key []byte, prefix int) []byte { return key[min(prefix, len(key)):] }

// TablePrefix begins the keys of the workload `table`. harness/records/table/keys.py describes them.
const TablePrefix = "t\x80\x00qq/tb/"

// IsOurs reports whether quorumquake writes such a key.
func IsOurs(key []byte) bool {
	return bytes.HasPrefix(key, []byte("qq/")) || bytes.HasPrefix(key, []byte(TablePrefix))
}

// ReadKind names the kind of read that a request asks for: stale, follower or leader.
func ReadKind(req *tikvrpc.Request) string {
	switch {
	case req.StaleRead:
		return "stale"
	case req.ReplicaRead:
		return "follower"
	default:
		return "leader"
	}
}
