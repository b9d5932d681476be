package audit

import (
	"slices"
	"testing"

	pb "github.com/pingcap/kvproto/pkg/kvrpcpb"

	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/tikvtest"
)

// A turn is one event of a dialogue.
type turn func(*dialogue)

func says(request, answer rpc.Message) turn { return func(d *dialogue) { d.say(request, answer) } }

func statusIs(a pb.CheckTxnStatusResponse) turn { return func(d *dialogue) { d.checkStatus(&a) } }

func commitsAt(keys string, ts uint64) turn { return says(commitAt(keys, ts), &pb.CommitResponse{}) }

func rollsBack(keys string) turn {
	return says(&pb.BatchRollbackRequest{StartVersion: ownTS, Keys: letters(keys)}, &pb.BatchRollbackResponse{})
}

func resolvesAt(ts uint64) turn {
	return says(&pb.ResolveLockRequest{StartVersion: otherTS, CommitVersion: ts}, nil)
}

func claims(ts uint64) turn {
	return func(d *dialogue) {
		d.book.reportEnd(Question{TS: ownTS, Outcome: "committed", commitTS: ts}, &Report{Fields: Fields{}})
	}
}

// expectBreach plays the turns, and expects breaches of one kind, or none for "".
func expectBreach(t *testing.T, kind string, turns ...turn) {
	t.Helper()
	d := newDialogue()
	for _, each := range turns {
		each(d)
	}
	found, _ := d.end("")["breaches"].([]any)
	kinds := tikvtest.Mapped(found, func(each any) any { return each.(Fields)["kind"] })
	tikvtest.ExpectText(t, slices.Compact(kinds), "["+kind+"]")
	for _, each := range found {
		expectExample(t, kind, each.(Fields)["facts"])
	}
	tikvtest.ExpectText(t, d.report(Question{Ask: "breaches"})["breaches"], "<nil>")
}

const laterTS = ownTS + 5

var (
	prewritesBoth = says(plainPrewrite("ab"), &pb.PrewriteResponse{})
	asyncA        = says(asyncPrewrite("a", "b"), &pb.PrewriteResponse{MinCommitTs: laterTS - 1})
	asyncB        = says(asyncPrewrite("b", ""), &pb.PrewriteResponse{MinCommitTs: laterTS})
)

func asksPD(d *dialogue) { d.grant(laterTS) }

func TestRulesOfTwoPhases(t *testing.T) {
	primary, secondary := commitsAt("a", laterTS), commitsAt("b", laterTS)
	expectBreach(t, "", prewritesBoth, asksPD, primary, claims(laterTS), secondary)
	expectBreach(t, "secondary-before-primary", prewritesBoth, asksPD, secondary)
	expectBreach(t, "wrong-commit-ts", asksPD, prewritesBoth, primary)
	expectBreach(t, "wrong-commit-ts", prewritesBoth, primary)
	expectBreach(t, "wrong-commit-ts", prewritesBoth, asksPD, primary, claims(laterTS), commitsAt("b", laterTS+1))
	expectBreach(t, "wrong-commit-ts", prewritesBoth, asksPD, primary, claims(laterTS+1))
	expectBreach(t, "success-without-commit", prewritesBoth, claims(laterTS))
	expectBreach(t, "commit-without-prewrite", prewritesBoth, says(plainPrewrite("c"), nil), asksPD, primary)

	namesMore := plainPrewrite("a") // client-rust leaves a key out if it cannot find its region
	namesMore.Secondaries = letters("b")
	expectBreach(t, "commit-without-prewrite", prewritesBoth, asksPD, primary, says(plainPrewrite("c"), nil))
	expectBreach(t, "commit-without-prewrite", says(namesMore, &pb.PrewriteResponse{}), asksPD, primary)

	namesAnother := plainPrewrite("b")
	namesAnother.PrimaryLock = []byte("\xff")
	expectBreach(t, "wrong-prewrite", prewritesBoth, says(namesAnother, nil))

	goesBack := func(d *dialogue) { d.grant(ownTS - 1) } // a fault of PD
	expectBreach(t, "", prewritesBoth, goesBack, commitsAt("a", ownTS-1))
}

func TestRulesOfAsyncAndOnePhaseCommit(t *testing.T) {
	expectBreach(t, "", asyncA, asyncB, claims(laterTS), commitsAt("b", laterTS))
	expectBreach(t, "wrong-commit-ts", asyncA, asyncB, commitsAt("a", laterTS-1))
	fallsBack := says(asyncPrewrite("b", ""), &pb.PrewriteResponse{})
	expectBreach(t, "", asyncA, fallsBack, asksPD, commitsAt("a", laterTS), claims(laterTS))
	expectBreach(t, "success-without-commit", asyncA, fallsBack, claims(laterTS-1))
	expectBreach(t, "wrong-prewrite", says(asyncPrewrite("ab", ""), nil))

	onePhase := plainPrewrite("ab")
	onePhase.TryOnePc = true
	expectBreach(t, "", says(onePhase, nil), says(onePhase, &pb.PrewriteResponse{OnePcCommitTs: laterTS}), claims(laterTS))
	expectBreach(t, "", says(onePhase, nil), rollsBack("b"))
	expectBreach(t, "wrong-prewrite", says(onePhase, nil), says(plainPrewrite("c"), nil))
	expectBreach(t, "repeated-prewrite",
		says(onePhase, nil), prewritesBoth, asksPD, commitsAt("a", laterTS), claims(laterTS))
}

func TestRulesOfRollbacks(t *testing.T) {
	unanswered := says(commitAt("a", laterTS), nil)
	refused := says(commitAt("a", laterTS), &pb.CommitResponse{Error: &pb.KeyError{Retryable: "TxnLockNotFound"}})
	expectBreach(t, "", prewritesBoth, rollsBack("b"))
	expectBreach(t, "", prewritesBoth, asksPD, unanswered, rollsBack("a"), rollsBack("b"))
	expectBreach(t, "", prewritesBoth, asksPD, unanswered, refused, rollsBack("b"))
	expectBreach(t, "unsafe-rollback", prewritesBoth, asksPD, unanswered, rollsBack("b"))
	expectBreach(t, "unsafe-rollback", prewritesBoth, asksPD, rollsBack("b"), unanswered)
	expectBreach(t, "unsafe-rollback", asyncA, says(asyncPrewrite("b", ""), nil), rollsBack("a"))
	expectBreach(t, "", asyncA, rollsBack("b"), asyncB, rollsBack("a")) // a faulty store ignores the rollback's record
}

func TestRulesOfResolvers(t *testing.T) {
	type answer = pb.CheckTxnStatusResponse
	committed := statusIs(answer{CommitVersion: laterTS})
	expectBreach(t, "", committed, resolvesAt(laterTS))
	expectBreach(t, "", committed, statusIs(answer{Action: pb.Action_TTLExpireRollback}), resolvesAt(0)) // a faulty store
	expectBreach(t, "unfounded-rollback", committed, resolvesAt(0))
	expectBreach(t, "unfounded-rollback", statusIs(answer{Action: pb.Action_TTLExpirePessimisticRollback}), resolvesAt(0))

	primary := &pb.LockInfo{UseAsyncCommit: true, Secondaries: letters("b"), MinCommitTs: laterTS}
	async := statusIs(answer{LockTtl: 1, LockInfo: primary})
	secondaries := func(locks ...*pb.LockInfo) turn {
		check := &pb.CheckSecondaryLocksRequest{StartVersion: otherTS, Keys: letters("b")}
		return says(check, &pb.CheckSecondaryLocksResponse{Locks: locks})
	}
	locked := secondaries(&pb.LockInfo{Key: []byte("b"), UseAsyncCommit: true, MinCommitTs: ownTS})
	expectBreach(t, "", async, locked, resolvesAt(laterTS))
	expectBreach(t, "", async, secondaries(), resolvesAt(0))
	expectBreach(t, "unfounded-resolve", async, resolvesAt(laterTS))
	forcesSync := says(&pb.CheckTxnStatusRequest{LockTs: otherTS, ForceSyncCommit: true}, nil)
	expectBreach(t, "unfounded-resolve", async, forcesSync)
	expectBreach(t, "unfounded-resolve", async, locked, resolvesAt(ownTS))
}

func TestCleanupIsUnsafeOnlyForAnAsyncCommit(t *testing.T) {
	cleansUp := says(&pb.CleanupRequest{Key: []byte("a"), StartVersion: otherTS}, &pb.CleanupResponse{})
	for kind, isAsync := range map[string]bool{"": false, "unfounded-rollback": true} {
		lock := &pb.LockInfo{Key: []byte("a"), LockVersion: otherTS, UseAsyncCommit: isAsync}
		meets := says(&pb.GetRequest{Key: lock.Key, Version: ownTS}, &pb.GetResponse{Error: &pb.KeyError{Locked: lock}})
		expectBreach(t, kind, meets, cleansUp, resolvesAt(0))
	}
}

func TestRulesOfReaders(t *testing.T) {
	passes := says(&pb.GetRequest{Version: ownTS, Context: &pb.Context{ResolvedLocks: []uint64{otherTS}}}, nil)
	takes := says(&pb.GetRequest{Version: ownTS, Context: &pb.Context{CommittedLocks: []uint64{otherTS}}}, nil)
	pushed := statusIs(pb.CheckTxnStatusResponse{LockTtl: 1, Action: pb.Action_MinCommitTSPushed})
	committed := statusIs(pb.CheckTxnStatusResponse{CommitVersion: ownTS})
	expectBreach(t, "", pushed, passes)
	expectBreach(t, "", committed, takes)
	expectBreach(t, "ignored-lock", committed, passes)
	expectBreach(t, "ignored-lock", pushed, takes)
	uncommitted := &pb.Context{IsolationLevel: pb.IsolationLevel_RC}
	expectBreach(t, "ignored-lock", says(&pb.GetRequest{Version: ownTS, Context: uncommitted}, nil))
	begins := func(d *dialogue) { d.since = d.report(Question{Ask: "breaches"})["mark"].(moment) }
	expectBreach(t, "stale-start", begins, prewritesBoth)
}

func TestASecondLockMustNotHideAChange(t *testing.T) {
	first := says(
		&pb.PessimisticLockRequest{StartVersion: ownTS, ForUpdateTs: ownTS, Mutations: putsOf("a"), ReturnValues: true},
		&pb.PessimisticLockResponse{Values: letters("1")})
	again := func(value string) turn {
		return func(d *dialogue) {
			lock := &pb.PessimisticLockRequest{StartVersion: ownTS, ForUpdateTs: laterTS, Mutations: putsOf("a")}
			answer := &pb.PessimisticLockResponse{Values: letters(value)}
			d.say(lock, answer)
			var sent pb.PessimisticLockRequest
			sent.Unmarshal(d.sent[1])
			tikvtest.ExpectText(t, []any{sent.ReturnValues, tikvtest.Surely(answer.Marshal())}, "[true []]")
		}
	}
	expectBreach(t, "", first, again("1"))
	expectBreach(t, "lost-lock", first, again("2"))
}

func TestATransactionReportsSomeDifferentBreachesOfAKind(t *testing.T) {
	d := newDialogue()
	for _, ts := range []uint64{1, 1, 2, 1, 3, 4, 5} {
		resolvesAt(ts)(d)
	}
	found := d.end("")["breaches"].([]any)
	claimed := tikvtest.Mapped(found, func(each any) any { return each.(Fields)["facts"].(Fields)["commit_ts"] })
	tikvtest.ExpectText(t, claimed, "[1 2 3 4]")
}
