package audit

// Each breach carries the facts on which it rests, so that `quorumquake check` can judge it again. The classes in
// checkers/library/breach_rules.py describe the fields.

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

const (
	mostOfKind = 4  // breaches of one kind and transaction; the check may withdraw the first, and keep a later one
	shownBytes = 60 // of a value in the facts
)

// A breach is a request or a claim of the library that breaks a rule of Percolator. docs/faults.md lists
// the kinds.
type breach struct {
	kind, text string
	facts      Fields
	harmed     *record
}

// hasRoom reports whether a transaction can get a further breach of a kind.
func (t *record) hasRoom(kind string) bool { return !t.isPartial && len(t.breached[kind]) < mostOfKind }

// blame notes a breach, unless the transaction has an equal one, or enough of its kind.
func (l *Ledger) blame(t *record, kind string, facts Fields, format string, arguments ...any) {
	isEqual := func(other Fields) bool { return reflect.DeepEqual(other, facts) }
	if !t.hasRoom(kind) || slices.ContainsFunc(t.breached[kind], isEqual) {
		return
	}
	if t.breached == nil {
		t.breached = map[string][]Fields{}
	}
	t.breached[kind] = append(t.breached[kind], facts)
	l.breaches = append(l.breaches, breach{kind, "the library " + fmt.Sprintf(format, arguments...), facts, t})
}

// textOf has one character for each byte, so that JSON can hold any key.
func textOf(data []byte) string {
	characters := make([]rune, len(data))
	for i, each := range data {
		characters[i] = rune(each)
	}
	return string(characters)
}

// keyFact returns a key without its keyspace; nil stays nil.
func (t *record) keyFact(key []byte) any {
	if key == nil {
		return nil
	}
	return textOf(t.plain(key))
}

// valueFact returns a value, or the start and the hash of a long one; nil stays nil.
func valueFact(value []byte) any {
	if value == nil {
		return nil
	} else if len(value) > shownBytes {
		return fmt.Sprintf("%s... %x", textOf(value[:shownBytes]), sha256.Sum256(value))
	}
	return textOf(value)
}

// fate returns what the stores have said of a transaction, and which of its requests they may have carried out.
func (t *record) fate() Fields {
	var openCommits []uint64
	for _, e := range t.attempts {
		if commit, ok := e.commits.(*kvrpcpb.CommitRequest); ok && e.isSent && !e.isVoid {
			addOnce(&openCommits, commit.CommitVersion)
		}
	}
	return Fields{
		"start_ts": t.ts, "commit_tss": slices.Clone(t.commitTSs), "min_commit_tss": slices.Clone(t.minCommitTSs),
		"async_ts": t.asyncTS(), "one_phase_ts": t.onePhaseTS, "status_ts": t.statusTS, "refused_ts": t.refusedTS,
		"pushed_above": t.pushedAbove, "has_async_lock": t.hasAsyncLock, "has_fallen_back": t.hasFallenBack,
		"is_rolled_back": t.isRolledBack, "is_doomed": t.isDoomed, "is_pipelined": t.isPipelined,
		"has_sent_commit": t.hasSentCommit, "open_commits": openCommits,
		"has_open_one_phase": t.mayCommit(isSentOnePhase), "has_open_async": t.mayCommit(isSentAsync),
	}
}

// grant returns when PD has given a timestamp that the library needed after a moment.
func (p *pdFacts) grant(ts uint64, after moment) Fields {
	at, _ := p.granted.Get(ts)
	return Fields{
		"ts": ts, "granted_at": at, "needed_after": after, "forgotten_at": p.droppedAt, "has_seen_pd": p.granted.Len() > 0,
	}
}
