package audit

// Each rule compares the library only with what the servers have told it, so their wrong answers cause no breach.
// A change of a rule belongs in checkers/library/breach_rules.py too.

import (
	"bytes"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/rpc"
)

func (t *record) plain(key []byte) []byte { return rpc.WithoutPrefix(key, t.prefix) }

// noteMutations notes what a prewrite or a flush wants to write.
func (l *Ledger) noteMutations(t *record, req *tikvrpc.Request) {
	var mutations []*kvrpcpb.Mutation
	var primary []byte
	var generation uint64
	switch r := req.Req.(type) {
	case *kvrpcpb.FlushRequest:
		mutations, primary, generation = r.Mutations, r.PrimaryKey, r.Generation
		t.isPipelined = true
	case *kvrpcpb.PrewriteRequest:
		mutations, primary = r.Mutations, r.PrimaryLock
		named := append([][]byte{primary}, r.Secondaries...)
		for _, key := range named {
			t.key(key).isNamed = true
		}
		if r.UseAsyncCommit && hasKey(rpc.InfoOf(req).Keys, primary) {
			t.asyncKeys = named
		}
	default:
		return
	}
	if t.primary != nil && !bytes.Equal(t.primary, primary) {
		facts := Fields{"rule": "primaries", "first": t.keyFact(t.primary), "second": t.keyFact(primary)}
		l.blame(t, "wrong-prewrite", facts, "named both %q and %q as the primary key", t.plain(t.primary), t.plain(primary))
	}
	t.primary = primary
	for _, m := range mutations {
		state := t.key(m.Key)
		if state.mutation == nil && t.hasSentCommit && t.hasRoom("commit-without-prewrite") {
			facts := Fields{"rule": "prewrite", "txn": t.fate(), "key": t.keyFact(m.Key), "is_repeated": false}
			l.blame(t, "commit-without-prewrite", facts, "sent a commit before the prewrite of %q", t.plain(m.Key))
		}
		if generation >= state.generation {
			state.mutation, state.generation = m, generation
		}
	}
}

// judgeRequest applies the rules to a request that leaves for its store.
func (l *Ledger) judgeRequest(t *record, req *tikvrpc.Request) {
	switch r := req.Req.(type) {
	case *kvrpcpb.GetRequest, *kvrpcpb.BatchGetRequest, *kvrpcpb.ScanRequest:
		l.judgeRead(t, &req.Context)
	case *kvrpcpb.CommitRequest:
		t.hasSentCommit = true
		l.judgeCommit(t, r)
	case *kvrpcpb.BatchRollbackRequest:
		t.rollsBack = true
		t.rollsSecondariesBack = t.rollsSecondariesBack || !hasKey(r.Keys, t.primary)
	case *kvrpcpb.CheckTxnStatusRequest:
		if r.ForceSyncCommit && !t.hasFallenBack {
			l.blame(t, "unfounded-resolve", Fields{"rule": "forced-sync", "txn": t.fate()},
				"treated an async commit as one in two phases, but no lock showed that")
		}
	case *kvrpcpb.CleanupRequest: // it is older than async commit, and rolls back any primary lock
		if t.hasAsyncLock && !t.hasFallenBack && !t.isRolledBack {
			l.blame(t, "unfounded-rollback", Fields{"rule": "cleanup", "txn": t.fate()},
				"sent Cleanup for an async commit, without a look at its other keys")
		}
	case *kvrpcpb.ResolveLockRequest:
		if r.StartVersion != 0 {
			l.judgeResolve(t, r.CommitVersion)
		}
		for _, each := range r.TxnInfos {
			l.judgeResolve(l.recordOf(each.Txn), each.Status)
		}
	}
	l.judgeRollback(t) // after any request, because a rollback can overtake a commit
}

// judgeRead checks the locks that a read asks the store to pass over, or to take as committed.
func (l *Ledger) judgeRead(t *record, header *kvrpcpb.Context) {
	if header.IsolationLevel == kvrpcpb.IsolationLevel_RC {
		l.blame(t, "ignored-lock", Fields{"rule": "isolation", "level": header.IsolationLevel.String()},
			"read at the level read committed, which ignores all locks")
	}
	isLater := func(commitTS uint64) bool { return commitTS > t.ts }
	isVisible := func(commitTS uint64) bool { return commitTS <= t.ts }
	for _, ts := range header.ResolvedLocks {
		owner := l.recordOf(ts)
		isHidden := owner.isRolledBack || owner.pushedAbove >= t.ts ||
			slices.ContainsFunc(owner.commitTSs, isLater) || slices.ContainsFunc(owner.minCommitTSs, isLater)
		if ts < t.ts && !owner.isPartial && !isHidden {
			l.blame(t, "ignored-lock", Fields{"rule": "passed-lock", "read_ts": t.ts, "owner": owner.fate()},
				"read past the locks of transaction %d, which could commit in its snapshot", ts)
		}
	}
	for _, ts := range header.CommittedLocks {
		if owner := l.recordOf(ts); !owner.isPartial && !slices.ContainsFunc(owner.provenTSs(), isVisible) {
			l.blame(t, "ignored-lock", Fields{"rule": "committed-lock", "read_ts": t.ts, "owner": owner.fate()},
				"read the locks of transaction %d as committed, but no store had said so", ts)
		}
	}
}

// prewrittenAt returns when the last key was acknowledged. `missing` is a key that was not.
func (t *record) prewrittenAt(others [][]byte) (at moment, missing []byte) {
	for _, key := range others {
		if t.key(key).prewrittenAt == 0 {
			return 0, key
		}
	}
	for key, state := range t.keys {
		if (state.mutation != nil || state.isNamed) && state.prewrittenAt == 0 {
			return 0, []byte(key)
		}
		at = max(at, state.prewrittenAt)
	}
	return at, nil
}

func (l *Ledger) judgeCommit(t *record, r *kvrpcpb.CommitRequest) {
	ts, proven := r.CommitVersion, t.provenTSs()
	prewrittenAt, missing := t.prewrittenAt(r.Keys)
	isAsync := t.asyncTS() != 0 && !t.hasFallenBack
	hasPrimary := hasKey(r.Keys, t.primary)
	// After a refusal the primary needs a new timestamp. judgeSuccess deals with a repeated one-phase commit.
	mayChoose := hasPrimary && !isAsync && (t.refusedTS != 0 || t.mayCommit(isSentOnePhase))
	blame := func(kind, format string, arguments ...any) {
		l.blame(t, kind, Fields{
			"rule": "commit", "txn": t.fate(), "grant": l.pd.grant(ts, prewrittenAt), "has_primary": hasPrimary,
			"unaccepted": t.keyFact(missing),
		}, format, arguments...)
	}
	switch {
	case ts != 0 && ts == t.statusTS: // it finishes what a store has reported as committed
	case missing != nil:
		blame("commit-without-prewrite", "sent a commit, but no store had accepted a prewrite of %q", t.plain(missing))
	case slices.Contains(proven, ts):
	case (isAsync || len(t.commitTSs) > 0) && !mayChoose:
		blame("wrong-commit-ts", "sent a commit at %d for a transaction that had committed at %d", ts, proven[0])
	case !hasPrimary:
		blame("secondary-before-primary", "committed other keys before the primary key %q", t.plain(t.primary))
	case l.pd.isStale(ts, prewrittenAt):
		blame("wrong-commit-ts", "sent a commit at %d, which PD had not given to it after the prewrites", ts)
	}
}

func (l *Ledger) judgeResolve(t *record, commitTS uint64) {
	facts := func() Fields { return Fields{"rule": "resolve", "txn": t.fate(), "commit_ts": commitTS} }
	switch {
	case commitTS != 0 && !slices.Contains(t.provenTSs(), commitTS):
		l.blame(t, "unfounded-resolve", facts(), "resolved locks as committed at %d, but no store had said so", commitTS)
	case commitTS == 0 && t.isPipelined: // such a transaction rolls itself back in this way
		t.rollsSecondariesBack = true
	case commitTS == 0 && !t.isRolledBack:
		l.blame(t, "unfounded-rollback", facts(),
			"resolved locks as rolled back, but no store had said that their transaction was")
	}
}

// judgeRollback checks that a transaction cannot end half committed and half rolled back.
func (l *Ledger) judgeRollback(t *record) {
	facts := func() Fields {
		return Fields{
			"rule": "rollback", "txn": t.fate(), "rolls_back": t.rollsBack, "rolls_secondaries_back": t.rollsSecondariesBack,
		}
	}
	switch {
	case t.isRolledBack:
	case t.rollsSecondariesBack && t.mayCommit(t.isSentCommit):
		l.blame(t, "unsafe-rollback", facts(), "rolled back other keys, although the primary key could have committed")
	case t.rollsBack && !t.isDoomed && !t.hasFallenBack && t.mayCommit(isSentAsync):
		l.blame(t, "unsafe-rollback", facts(), "rolled back an async commit, although all its keys could have been prewritten")
	}
}

func (t *record) hasLocks() bool {
	for _, state := range t.keys {
		if makesLock(state.mutation) {
			return true
		}
	}
	return false
}

// judgeKeyLists checks that an async or one-phase commit covers exactly the keys that the transaction locks.
func (l *Ledger) judgeKeyLists(t *record) {
	listed := map[string]bool{}
	for _, key := range t.asyncKeys {
		listed[string(key)] = true
	}
	written := 0
	isAsync := t.hasLocks() && t.mayCommit(isSentAsync)
	for key, state := range t.keys {
		if state.mutation == nil {
			continue
		}
		written++
		if isAsync && listed[key] != makesLock(state.mutation) && t.hasRoom("wrong-prewrite") {
			facts := Fields{
				"rule": "async-keys", "txn": t.fate(), "key": t.keyFact([]byte(key)), "is_listed": listed[key],
				"mutation": state.mutation.Op.String(), "has_locks": t.hasLocks(),
			}
			l.blame(t, "wrong-prewrite", facts,
				"listed other keys for an async commit than it locked, such as %q", t.plain([]byte(key)))
		}
	}
	for _, e := range t.attempts {
		if !isSentOnePhase(e) || e.isVoid {
			continue
		}
		if sent := len(e.commits.(*kvrpcpb.PrewriteRequest).Mutations); sent < written {
			l.blame(t, "wrong-prewrite", Fields{"rule": "one-phase-keys", "sent": sent, "written": written},
				"asked for a one-phase commit of only some of its keys")
		}
	}
}

// judgeSuccess checks the library's claim that it has committed, at `said` unless that is 0.
func (l *Ledger) judgeSuccess(t *record, said uint64) {
	proven := t.provenTSs()
	_, missing := t.prewrittenAt(nil)
	blame := func(kind, format string, arguments ...any) {
		l.blame(t, kind, Fields{
			"rule": "success", "txn": t.fate(), "said_ts": said, "has_locks": t.hasLocks(), "unaccepted": t.keyFact(missing),
		}, format, arguments...)
	}
	switch {
	case !t.hasLocks(): // the harness compares the mutations with what it has asked for
	case len(proven) == 0 || missing != nil:
		blame("success-without-commit", "reported a commit that the stores had not confirmed")
	case said == 0 || said == t.statusTS || said == t.onePhaseTS:
	case !slices.Contains(proven, said):
		blame("wrong-commit-ts", "reported the commit_ts %d, but the stores had confirmed %d", said, proven[0])
	case t.hasSentCommit && t.asyncTS() == 0 && t.mayCommit(isSentOnePhase):
		blame("repeated-prewrite", "repeated an unanswered one-phase commit in two phases, so %d may be too high", said)
	}
}
