package audit

import (
	"bytes"
	"math"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/rpc"
)

// holds reports whether the transaction has read a key with a lock before `forUpdateTS`, and relies on that lock.
func (t *record) holds(key []byte, forUpdateTS uint64) bool {
	ts := t.key(key).lockedTS
	return ts != 0 && ts < forUpdateTS && !slices.Contains(t.conflicts, ts)
}

// askingForValues returns a lock request as it goes to the store.
//
// TiKV may lose a pessimistic lock, and then refuses the prewrite if the key has changed. A library that locks the key
// again at a newer for_update_ts defeats that check. Only the key's value shows it, so the tap asks for the value.
func (t *record) askingForValues(r *kvrpcpb.PessimisticLockRequest) *kvrpcpb.PessimisticLockRequest {
	isHeld := func(m *kvrpcpb.Mutation) bool { return t.holds(m.Key, r.ForUpdateTs) }
	if r.WakeUpMode != kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeNormal || !slices.ContainsFunc(r.Mutations, isHeld) {
		return r
	}
	asking := *r
	asking.ReturnValues = true
	return &asking
}

// judgeLocking compares the values of repeated locks, and removes from the answer what the library has not asked for.
func (l *Ledger) judgeLocking(t *record, r *kvrpcpb.PessimisticLockRequest, a *kvrpcpb.PessimisticLockResponse) {
	for _, failure := range a.Errors {
		if failure.Locked == nil {
			addOnce(&t.conflicts, r.ForUpdateTs)
		}
	}
	if len(a.Errors) == 0 && r.ReturnValues {
		t.forUpdateTS = max(t.forUpdateTS, r.ForUpdateTs)
		for _, result := range a.Results {
			t.forUpdateTS = max(t.forUpdateTS, result.LockedWithConflictTs)
		}
	}
	if len(a.Results) == 0 && t.ended.IsZero() { // a fair lock reports such a change by itself
		for _, found := range lockedValues(r, a) {
			state := t.key(found.key)
			switch isHeld := t.holds(found.key, r.ForUpdateTs); {
			case isHeld && !bytes.Equal(state.lockedValue, found.value):
				facts := Fields{
					"rule": "second-lock", "key": t.keyFact(found.key), "failed_tss": slices.Clone(t.conflicts),
					"first_ts": state.lockedTS, "first_value": valueFact(state.lockedValue),
					"second_ts": r.ForUpdateTs, "second_value": valueFact(found.value),
				}
				l.blame(t, "lost-lock", facts, "locked %q again, which hid a change since the first lock", t.plain(found.key))
			case !isHeld && r.ReturnValues && r.ForUpdateTs > state.lockedTS:
				state.lockedTS, state.lockedValue = r.ForUpdateTs, found.value
			}
		}
	}
	if !r.ReturnValues {
		a.Values = nil
		if !r.CheckExistence {
			a.NotFounds = nil
		}
	}
}

// obstacles tells whether a transaction has failed only because its library left an expired lock in its way.
type obstacles struct {
	pending   int    // requests about the transaction for which the driver waits
	troubleAt moment // when such a request last failed for another reason than a lock
	met       map[string]*obstacle

	// Of a transaction whose locks the driver has met.
	lifetimeMS uint64 // of the primary lock, which heartbeats prolong
	checkedTS  uint64 // the highest current_ts of a status check
	resolvedAt moment // when a store last decided on its locks for the driver
}

// obstacle is a lock that the last request for its key has met.
type obstacle struct {
	lock  *kvrpcpb.LockInfo
	since moment
	times int // that it was met after it had expired
}

// noteObstacles notes the locks in an answer, and the driver's progress in resolving them.
func (l *Ledger) noteObstacles(t *record, req *tikvrpc.Request, resp *tikvrpc.Response) {
	failures := rpc.KeyErrors(resp)
	for _, failure := range failures {
		if failure.Locked != nil {
			l.meet(t, failure.Locked)
		} else if failure.TxnNotFound == nil && failure.PrimaryMismatch == nil { // a resolver must deal with these
			t.troubleAt = l.now
		}
	}
	switch a := resp.Resp.(type) {
	case *kvrpcpb.CheckTxnStatusResponse:
		t.lifetimeMS = max(t.lifetimeMS, a.LockTtl)
		t.checkedTS = max(t.checkedTS, req.CheckTxnStatus().CurrentTs)
		if a.Error == nil && !a.LockInfo.GetUseAsyncCommit() { // the store has decided: it is alive, or it is over
			t.resolvedAt = l.now
		}
	case *kvrpcpb.ResolveLockResponse, *kvrpcpb.PessimisticRollbackResponse, *kvrpcpb.CleanupResponse:
		t.resolvedAt = l.now
	case *kvrpcpb.BatchRollbackResponse, *kvrpcpb.TxnHeartBeatResponse, *kvrpcpb.CheckSecondaryLocksResponse:
	default:
		for key := range t.met {
			if len(failures) == 0 && (hasKey(rpc.InfoOf(req).Keys, []byte(key)) || findingsOf(req, resp).spans(key)) {
				delete(t.met, key)
			}
		}
	}
}

func (l *Ledger) meet(t *record, lock *kvrpcpb.LockInfo) {
	owner := l.recordOf(lock.LockVersion)
	owner.prefix = t.prefix
	owner.key(lock.Key)
	owner.hasAsyncLock = owner.hasAsyncLock || lock.UseAsyncCommit
	if owner.primary == nil && lock.LockType != kvrpcpb.Op_PessimisticLock { // that may name an earlier primary
		owner.primary = lock.PrimaryLock
	}
	if t.met == nil {
		t.met = map[string]*obstacle{}
	}
	key := string(lock.Key)
	if t.met[key] == nil || t.met[key].lock.LockVersion != lock.LockVersion {
		t.met[key] = &obstacle{since: l.now}
	}
	t.met[key].lock = lock
	if owner.expiredMS(lock, t.ts) > 0 {
		t.met[key].times++
	}
}

// expiredMS returns for how long a lock of this transaction has been expired, by the library's own timestamps.
func (t *record) expiredMS(lock *kvrpcpb.LockInfo, callerTS uint64) int64 {
	now := t.checkedTS
	if lock.LockType != kvrpcpb.Op_PessimisticLock { // a library may wait for a pessimistic lock without a check
		now = max(now, callerTS)
	}
	if now >= math.MaxInt64 {
		return 0
	}
	return oracle.ExtractPhysical(now) - oracle.ExtractPhysical(t.ts) - int64(max(lock.LockTtl, t.lifetimeMS))
}

// expiredLock describes a lock that had expired by the library's own timestamps, and that it left in the way of a
// transaction although the servers answered all requests. It returns nil if there is none.
func (l *Ledger) expiredLock(t *record, since moment) Fields {
	for _, met := range t.met {
		lock, owner := met.lock, l.recordOf(met.lock.LockVersion)
		isAnswered := t.pending+owner.pending == 0 && t.troubleAt <= since && owner.troubleAt < met.since &&
			l.pd.hasAnsweredAll(met.since)
		kind := "two-phase"
		if lock.LockType == kvrpcpb.Op_PessimisticLock {
			kind = "pessimistic"
		} else if lock.UseAsyncCommit {
			kind = "async"
		}
		expiredMS := owner.expiredMS(lock, t.ts)
		if isAnswered && met.since > since && owner.resolvedAt < met.since && expiredMS > 0 {
			return Fields{
				"key": t.plain(lock.Key), "primary": t.plain(lock.PrimaryLock), "start_ts": owner.ts, "kind": kind,
				"expired_ms": expiredMS, "times": met.times,
				"facts": Fields{
					"start_ts": owner.ts, "kind": kind, "lifetime_ms": max(lock.LockTtl, owner.lifetimeMS),
					"caller_ts": t.ts, "checked_ts": owner.checkedTS, "began_at": since, "met_at": met.since,
					"resolved_at": owner.resolvedAt, "caller_failed_at": t.troubleAt, "resolver_failed_at": owner.troubleAt,
					"pd_failed_at": l.pd.troubleAt, "unanswered": t.pending + owner.pending + len(l.pd.waiting),
				},
			}
		}
	}
	return nil
}
