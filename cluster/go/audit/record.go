package audit

import (
	"bytes"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/rpc"
)

// record has what the tap knows of one timestamp: a transaction or snapshot of the driver, or a transaction whose
// locks the driver has met.
type record struct {
	ts        uint64
	prefix    int  // the length of the keyspace's prefix in its keys
	isPartial bool // the ledger may have forgotten an earlier record of it
	isSealed  bool // a report has said that it cannot commit
	ended     time.Time
	usedAt    moment
	seenAt    moment // of its own last request; 0: there was none
	faults    *faults.Plan
	listed    []*Exchange
	droppedAt moment              // of the newest exchange that is no longer listed
	breached  map[string][]Fields // the facts that were reported, by their kind

	// What the library has sent.
	keys                 map[string]*keyState
	primary              []byte
	asyncKeys            [][]byte    // the primary of an async commit, and the secondaries that it lists
	attempts             []*Exchange // its prewrites and commits
	isPipelined          bool
	hasSentCommit        bool
	rollsBack            bool
	rollsSecondariesBack bool // in a request without the primary

	// What the stores have said. A faulty store may contradict itself, and the library may believe any of its answers.
	commitTSs     []uint64
	minCommitTSs  []uint64
	onePhaseTS    uint64
	statusTS      uint64   // the commit_ts in the answer to a status check
	refusedTS     uint64   // the highest commit_ts that the primary has refused
	pushedAbove   uint64   // it cannot commit at or below this timestamp
	conflicts     []uint64 // the for_update_ts of the lock requests that failed
	forUpdateTS   uint64   // the highest at which a lock has returned values
	hasAsyncLock  bool     // the library has met one
	hasFallenBack bool     // from an async commit to two phases
	isRolledBack  bool
	isDoomed      bool // one of its keys can never be prewritten

	obstacles
}

// keyState is what the tap knows of one key of a transaction.
type keyState struct {
	mutation     *kvrpcpb.Mutation // the last one that was sent
	isNamed      bool              // by a prewrite, as the primary or a secondary
	generation   uint64            // of its flush
	prewrittenAt moment            // of the first acknowledgement
	minCommitTS  uint64            // the lowest that a store has named for its async lock
	lockedTS     uint64            // the for_update_ts at which a lock returned lockedValue
	lockedValue  []byte
}

func (t *record) key(key []byte) *keyState {
	if t.keys == nil {
		t.keys = map[string]*keyState{}
	}
	if t.keys[string(key)] == nil {
		t.keys[string(key)] = &keyState{}
	}
	return t.keys[string(key)]
}

func hasKey(keys [][]byte, key []byte) bool {
	return slices.ContainsFunc(keys, func(each []byte) bool { return bytes.Equal(each, key) })
}

func makesLock(m *kvrpcpb.Mutation) bool { return m != nil && m.Op != kvrpcpb.Op_CheckNotExists }

func addOnce(all *[]uint64, ts uint64) {
	if ts != 0 && !slices.Contains(*all, ts) {
		*all = append(*all, ts)
	}
}

// commitPart returns what rpc.MayCommit needs of a prewrite or a commit, and nil for other requests.
func commitPart(req *tikvrpc.Request) any {
	switch r := req.Req.(type) {
	case *kvrpcpb.CommitRequest:
		return &kvrpcpb.CommitRequest{CommitVersion: r.CommitVersion}
	case *kvrpcpb.PrewriteRequest:
		part := *r
		part.Context, part.Mutations = nil, nil
		for _, m := range r.Mutations {
			part.Mutations = append(part.Mutations, &kvrpcpb.Mutation{Key: m.Key})
		}
		return &part
	}
	return nil
}

// mayCommit reports whether the chosen attempts can commit the transaction, now or later.
func (t *record) mayCommit(counts func(*Exchange) bool) bool {
	var commits []any
	for _, e := range t.attempts {
		if !e.isVoid && counts(e) {
			commits = append(commits, e.commits)
		}
	}
	return rpc.MayCommit(commits)
}

func anyAttempt(*Exchange) bool { return true }

func isSentOnePhase(e *Exchange) bool {
	prewrite, _ := e.commits.(*kvrpcpb.PrewriteRequest)
	return e.isSent && prewrite.GetTryOnePc()
}

func isSentAsync(e *Exchange) bool {
	prewrite, _ := e.commits.(*kvrpcpb.PrewriteRequest)
	return e.isSent && prewrite.GetUseAsyncCommit() && !prewrite.TryOnePc
}

func (t *record) isSentCommit(e *Exchange) bool {
	commit, _ := e.commits.(*kvrpcpb.CommitRequest)
	return e.isSent && commit.GetCommitVersion() > t.refusedTS
}

// asyncTS returns the commit_ts that the locks of an async commit determine, or 0 unless the stores have shown them all.
func (t *record) asyncTS() (ts uint64) {
	for _, key := range t.asyncKeys {
		if t.key(key).minCommitTS == 0 {
			return 0
		}
		ts = max(ts, t.key(key).minCommitTS)
	}
	return ts
}

// provenTSs returns the timestamps at which the transaction has committed, by the stores' answers.
func (t *record) provenTSs() []uint64 {
	proven := slices.Clone(t.commitTSs)
	lowest := t.asyncTS()
	for _, ts := range t.minCommitTSs {
		if lowest != 0 && ts >= lowest {
			addOnce(&proven, ts)
		}
	}
	return proven
}

// learn notes what an answer says about the fate of the transaction.
func (t *record) learn(req *tikvrpc.Request, resp *tikvrpc.Response, now moment) {
	switch a := resp.Resp.(type) {
	case *kvrpcpb.PrewriteResponse:
		t.learnPrewrite(req.Prewrite(), a, now)
	case *kvrpcpb.FlushResponse:
		if len(a.Errors) == 0 {
			t.notePrewritten(req.Flush().Mutations, now)
		}
	case *kvrpcpb.CommitResponse:
		t.learnCommit(req.Commit(), a)
	case *kvrpcpb.BatchRollbackResponse:
		if a.Error == nil {
			t.isRolledBack = t.isRolledBack || hasKey(req.BatchRollback().Keys, t.primary)
			t.isDoomed = true
		}
	case *kvrpcpb.CleanupResponse:
		if a.Error == nil {
			t.noteOutcome(a.CommitVersion)
		}
	case *kvrpcpb.CheckTxnStatusResponse:
		t.learnStatus(req.CheckTxnStatus(), a)
	case *kvrpcpb.CheckSecondaryLocksResponse:
		if a.Error == nil && len(a.Locks) < len(req.CheckSecondaryLocks().Keys) {
			t.noteOutcome(a.CommitTs)
		}
		for _, lock := range a.Locks {
			t.noteAsyncLock(lock.Key, lock.UseAsyncCommit, lock.MinCommitTs)
		}
	}
}

func (t *record) learnPrewrite(r *kvrpcpb.PrewriteRequest, a *kvrpcpb.PrewriteResponse, now moment) {
	for _, failure := range a.Errors {
		t.isDoomed = t.isDoomed || failure.Locked == nil && slices.ContainsFunc(r.Mutations, makesLock)
	}
	if len(a.Errors) > 0 {
		return
	}
	t.notePrewritten(r.Mutations, now)
	if a.OnePcCommitTs != 0 {
		t.onePhaseTS = a.OnePcCommitTs
		addOnce(&t.commitTSs, a.OnePcCommitTs)
	} else if r.UseAsyncCommit {
		for _, m := range r.Mutations {
			t.noteAsyncLock(m.Key, a.MinCommitTs != 0, a.MinCommitTs)
		}
		addOnce(&t.minCommitTSs, r.MinCommitTs) // it counts only if a faulty store has answered with a lower one
	}
}

func (t *record) notePrewritten(mutations []*kvrpcpb.Mutation, now moment) {
	for _, m := range mutations {
		if state := t.key(m.Key); state.prewrittenAt == 0 {
			state.prewrittenAt = now
		}
	}
}

func (t *record) noteAsyncLock(key []byte, isAsync bool, minCommitTS uint64) {
	if !isAsync {
		t.hasFallenBack = true
		return
	}
	addOnce(&t.minCommitTSs, minCommitTS)
	if state := t.key(key); state.minCommitTS == 0 || minCommitTS < state.minCommitTS {
		state.minCommitTS = minCommitTS
	}
}

func (t *record) learnCommit(r *kvrpcpb.CommitRequest, a *kvrpcpb.CommitResponse) {
	switch {
	case !hasKey(r.Keys, t.primary):
	case a.Error == nil:
		addOnce(&t.commitTSs, r.CommitVersion)
	default:
		t.refusedTS = max(t.refusedTS, r.CommitVersion)
	}
}

func (t *record) learnStatus(r *kvrpcpb.CheckTxnStatusRequest, a *kvrpcpb.CheckTxnStatusResponse) {
	asksSecondary := t.primary != nil && !bytes.Equal(t.primary, r.PrimaryKey) && !r.ResolvingPessimisticLock
	if a.Error != nil || asksSecondary {
		return
	}
	if lock := a.LockInfo; lock.GetUseAsyncCommit() {
		t.asyncKeys = append([][]byte{r.PrimaryKey}, lock.Secondaries...)
		t.noteAsyncLock(r.PrimaryKey, true, lock.MinCommitTs)
	}
	switch a.Action {
	case kvrpcpb.Action_MinCommitTSPushed:
		t.pushedAbove = max(t.pushedAbove, r.CallerStartTs)
	case kvrpcpb.Action_TTLExpirePessimisticRollback, kvrpcpb.Action_LockNotExistDoNothing:
		// These leave no record of a rollback, so the transaction can still commit.
	default:
		if a.LockTtl == 0 {
			t.noteOutcome(a.CommitVersion)
		}
	}
}

// noteOutcome notes the final status that a store has reported; 0: rolled back.
func (t *record) noteOutcome(commitTS uint64) {
	t.isRolledBack = t.isRolledBack || commitTS == 0
	t.statusTS = commitTS
	addOnce(&t.commitTSs, commitTS)
}
