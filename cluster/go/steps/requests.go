package steps

import (
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// Abandonment is the error of each request of an abandoned transaction. It counts as a cancellation, because client-go
// never retries a cancelled request.
type Abandonment string

func (a Abandonment) Error() string { return string(a) }
func (Abandonment) Cause() error    { return context.Canceled }
func (Abandonment) Unwrap() error   { return context.Canceled }

// RequestInfo has the parts of a request to TiKV by which a fault selects it.
type RequestInfo struct {
	Name    string // the kind of request; empty: faults leave the request alone
	Keys    [][]byte
	StartTS uint64 // the timestamp of the transaction or snapshot that sends the request; 0: unknown
}

// Is reports whether the request has one of these names.
func (r RequestInfo) Is(names ...string) bool { return slices.Contains(names, r.Name) }

// RequestNames names each type of request that can get a fault. The fuzzer and the nemesis `requests` each have their
// own table, because users' files store both sets of names.
type RequestNames map[tikvrpc.CmdType]string

// Decode returns the name, keys and timestamp of a request, or the zero value if its type has no name.
func (names RequestNames) Decode(req *tikvrpc.Request) RequestInfo {
	name, ok := names[req.Type]
	if !ok {
		return RequestInfo{}
	}
	return RequestInfo{name, keysOf(req), senderTS(req)}
}

// keysOf returns the keys that a request names. A scan names none.
func keysOf(req *tikvrpc.Request) (keys [][]byte) {
	switch r := req.Req.(type) {
	case interface{ GetKey() []byte }:
		return [][]byte{r.GetKey()}
	case interface{ GetKeys() [][]byte }:
		return r.GetKeys()
	case *kvrpcpb.TxnHeartBeatRequest:
		return [][]byte{r.PrimaryLock}
	case *kvrpcpb.CheckTxnStatusRequest:
		return [][]byte{r.PrimaryKey}
	case interface{ GetMutations() []*kvrpcpb.Mutation }:
		for _, mutation := range r.GetMutations() {
			keys = append(keys, mutation.GetKey())
		}
	case *kvrpcpb.RawBatchPutRequest:
		for _, pair := range r.Pairs {
			keys = append(keys, pair.GetKey())
		}
	}
	return keys
}

// senderTS returns the timestamp of the transaction or snapshot that sends a request, or 0 if the request lacks it.
func senderTS(req *tikvrpc.Request) uint64 {
	switch r := req.Req.(type) {
	case *kvrpcpb.CheckSecondaryLocksRequest, *kvrpcpb.ResolveLockRequest:
		return 0 // these carry the start_ts of the lock's owner
	case *kvrpcpb.FlushRequest:
		return r.StartTs
	case interface{ GetStartVersion() uint64 }:
		return r.GetStartVersion()
	case interface{ GetVersion() uint64 }:
		return r.GetVersion()
	}
	return 0
}

// ShortenLocks makes the locks of a request expire `ms` milliseconds after their start_ts, or as soon after that as is
// safe. It never extends a lock, and reports whether it changed the request.
func ShortenLocks(req *tikvrpc.Request, ms uint64) bool {
	var lifetime *uint64
	switch r := req.Req.(type) {
	case *kvrpcpb.PessimisticLockRequest:
		lifetime = &r.LockTtl
	case *kvrpcpb.FlushRequest:
		lifetime = &r.LockTtl
	case *kvrpcpb.PrewriteRequest:
		lifetime = &r.LockTtl
		if r.ForUpdateTs != 0 && r.MaxCommitTs != 0 { // such a lock must outlive its max_commit_ts (tidb#33641)
			ms = max(ms, uint64(oracle.ExtractPhysical(r.MaxCommitTs)-oracle.ExtractPhysical(r.StartVersion))+1)
		}
	}
	if lifetime == nil || *lifetime <= ms {
		return false
	}
	*lifetime = ms
	return true
}
