package trace

// Encodes the end of a request as StoreAnswer of harness/history/traced_request.py.

import (
	"cmp"
	"errors"
	"reflect"
	"regexp"
	"strings"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/packed"
)

// What a check says of a transaction.
const (
	statusLocked     = "locked"
	statusCommitted  = "committed"
	statusRolledBack = "rolled-back"
)

const longestDetail = 120 // bytes

// quotedData finds where a message may begin to quote a key: as text, as a list of bytes, or in hexadecimal.
var quotedData = regexp.MustCompile(`["\[{]|\w*\d|[[:xdigit:]]{8}`)

type storeAnswer struct {
	failure, detail, action, status                        string
	locks                                                  []*kvrpcpb.LockInfo
	commitTS, minCommitTS, conflictTS, safeTS, leaderStore uint64
	found                                                  uint64
}

func answerOf(resp *tikvrpc.Response, err error) (a storeAnswer) {
	if _, isUnsent := err.(Unsent); isUnsent {
		return storeAnswer{failure: "NotSent", detail: err.Error()}
	} else if err != nil {
		for errors.Unwrap(err) != nil { // the outer errors begin with the store's address
			err = errors.Unwrap(err)
		}
		return storeAnswer{failure: "NoAnswer", detail: err.Error()}
	} else if resp == nil || resp.Resp == nil {
		return storeAnswer{failure: "NoAnswer"}
	}
	if refusal, _ := resp.GetRegionError(); refusal != nil {
		a.failure, a.detail = variantOf(refusal), refusal.GetServerIsBusy().GetReason()
		if a.failure == "" {
			a.failure, a.detail = "RegionError", refusal.Message
		}
		a.safeTS = refusal.GetDataIsNotReady().GetSafeTs()
		a.leaderStore = refusal.GetNotLeader().GetLeader().GetStoreId()
		return a
	}
	switch r := resp.Resp.(type) {
	case *coprocessor.Response:
		if r.Locked != nil || r.OtherError != "" {
			a.addFailure(&kvrpcpb.KeyError{Locked: r.Locked, Abort: r.OtherError})
		}
	case interface{ GetError() *kvrpcpb.KeyError }:
		a.addFailure(r.GetError())
	case interface{ GetErrors() []*kvrpcpb.KeyError }:
		for _, failure := range r.GetErrors() {
			a.addFailure(failure)
		}
	case interface{ GetError() string }:
		if r.GetError() != "" {
			a.failure, a.detail = "RawError", r.GetError()
		}
	}
	if a.failure == "" {
		a.addResult(resp.Resp)
	}
	return a
}

// variantOf returns the name of the first message inside an error of kvproto; empty if it has only a text.
func variantOf(failure any) string {
	for field, value := range reflect.ValueOf(failure).Elem().Fields() {
		if value.Kind() == reflect.Pointer && !value.IsNil() {
			return field.Name
		}
	}
	return ""
}

// addFailure notes a lock, or else the error if it is the first one.
func (a *storeAnswer) addFailure(failure *kvrpcpb.KeyError) {
	switch {
	case failure == nil:
	case failure.Locked != nil:
		a.failure, a.locks = cmp.Or(a.failure, "Locked"), append(a.locks, failure.Locked)
	case a.failure != "" && a.failure != "Locked":
	case failure.Conflict != nil:
		a.failure, a.detail = "Conflict", failure.Conflict.Reason.String()
		a.conflictTS, a.commitTS = failure.Conflict.ConflictTs, failure.Conflict.ConflictCommitTs
	case failure.Retryable != "":
		a.failure, a.detail = "Retryable", failure.Retryable
	default:
		a.failure, a.detail = cmp.Or(variantOf(failure), "Abort"), failure.Abort
		a.conflictTS, a.minCommitTS = failure.Deadlock.GetLockTs(), failure.CommitTsExpired.GetMinCommitTs()
	}
}

func (a *storeAnswer) addResult(body any) {
	switch r := body.(type) {
	case *kvrpcpb.PrewriteResponse:
		a.minCommitTS, a.commitTS = r.MinCommitTs, r.OnePcCommitTs
	case *kvrpcpb.PessimisticLockResponse:
		for _, result := range r.Results {
			a.commitTS = max(a.commitTS, result.LockedWithConflictTs)
		}
	case *kvrpcpb.CleanupResponse:
		a.setStatus(r.CommitVersion, false, true)
	case *kvrpcpb.CheckSecondaryLocksResponse:
		a.locks = r.Locks
		a.setStatus(r.CommitTs, len(r.Locks) > 0, true)
	case *kvrpcpb.CheckTxnStatusResponse:
		if a.action = r.Action.String(); r.LockInfo != nil {
			a.locks = append(a.locks, r.LockInfo)
		}
		isOpen := r.Action == kvrpcpb.Action_TTLExpirePessimisticRollback || r.Action == kvrpcpb.Action_LockNotExistDoNothing
		a.setStatus(r.CommitVersion, r.LockTtl > 0 || r.LockInfo != nil, !isOpen)
	case interface{ GetValue() []byte }:
		a.found = uint64(min(len(r.GetValue()), 1))
	case interface{ GetPairs() []*kvrpcpb.KvPair }:
		a.addPairs(r.GetPairs())
	case *kvrpcpb.RawScanResponse:
		a.addPairs(r.Kvs)
	}
}

func (a *storeAnswer) addPairs(pairs []*kvrpcpb.KvPair) {
	for _, pair := range pairs {
		if a.addFailure(pair.Error); len(pair.Value) > 0 {
			a.found++
		}
	}
}

// setStatus notes what a check has found. With `isDecided`, a transaction without a commit or a lock is rolled back.
func (a *storeAnswer) setStatus(commitTS uint64, isLocked, isDecided bool) {
	switch {
	case commitTS != 0:
		a.status, a.commitTS = statusCommitted, commitTS
	case isLocked:
		a.status = statusLocked
	case isDecided:
		a.status = statusRolledBack
	}
}

func (e *Entry) putAnswer(a *storeAnswer) {
	fields := packed.After(e.Field("answer"))
	fields.Text("error", a.failure)
	fields.Text("detail", withoutData(a.detail))
	fields.Text("action", a.action)
	fields.Text("status", a.status)
	fields.List("locks", firstLocks(a.locks), e.appendLock)
	fields.Number("commit_ts", a.commitTS)
	fields.Number("min_commit_ts", a.minCommitTS)
	fields.Number("conflict_ts", a.conflictTS)
	fields.Number("safe_ts", a.safeTS)
	fields.Number("leader_store_id", a.leaderStore)
	fields.Number("found", a.found)
	fields.Number("time", uint64(MonotonicNS()))
	e.Out = fields.Encoded()
}

func (e *Entry) appendLock(out []byte, lock *kvrpcpb.LockInfo) []byte {
	fields := packed.After(out)
	fields.Number("start_ts", lock.LockVersion)
	fields.Bytes("key", e.ownKey(lock.Key))
	fields.Bytes("primary", e.ownKey(lock.PrimaryLock))
	fields.Text("kind", lock.LockType.String())
	fields.Number("ttl_ms", lock.LockTtl)
	fields.Number("min_commit_ts", lock.MinCommitTs)
	fields.Flag("is_async", lock.UseAsyncCommit)
	return fields.Encoded()
}

// withoutData returns the words at the start of a message. For Rust's nested errors, that is the innermost name.
func withoutData(message string) string {
	if message == "" {
		return ""
	}
	message = message[:min(len(message), longestDetail)]
	if found := quotedData.FindStringIndex(message); found != nil {
		message = message[:found[0]]
	}
	message = strings.TrimRight(message, " :=()")
	if strings.HasPrefix(message, "Error(") {
		return message[strings.LastIndex(message, "(")+1:]
	}
	return message
}
