package audit

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"quorumquake.invalid/client-go/protocol"
)

// Report answers a question. Its keys have no prefix of a keyspace, and it leaves empty lists out.
type Report struct {
	Fields Fields
	Faults []protocol.RequestFault
}

var mutationNames = map[kvrpcpb.Op]string{
	kvrpcpb.Op_Put: "put", kvrpcpb.Op_Insert: "insert", kvrpcpb.Op_Del: "delete", kvrpcpb.Op_CheckNotExists: "check",
}

// Add appends items to a list of the report.
func (r *Report) Add(name string, items ...any) {
	if list, _ := r.Fields[name].([]any); len(items) > 0 {
		r.Fields[name] = append(list, items...)
	}
}

func (t *record) encodePairs(pairs []keyValue) []any {
	encoded := []any{}
	for _, pair := range pairs {
		var value any
		if pair.value != nil {
			value = pair.value
		}
		encoded = append(encoded, []any{t.plain(pair.key), value})
	}
	return encoded
}

func (t *record) listedSince(since moment) []*Exchange {
	return t.listed[sort.Search(len(t.listed), func(i int) bool { return t.listed[i].at > since }):]
}

// addFindings adds the data that the stores have given to the driver.
func (r *Report) addFindings(t *record, since moment) {
	r.Fields["complete"] = t.droppedAt <= since
	for _, e := range t.listedSince(since) {
		r.Add("reads", t.encodePairs(e.found.reads)...)
		r.Add("locked", t.encodePairs(e.found.locked)...)
		for _, s := range e.found.scans {
			r.Add("scans", Fields{"start": t.plain(s.start), "end": t.plain(s.end), "pairs": t.encodePairs(s.pairs)})
		}
		if len(e.found.reads)+len(e.found.scans) > 0 {
			r.Add("sources", []any{e.source.Store, e.source.ServedAs})
		}
	}
}

// reportReader reports what a transaction or a snapshot has read, and what has hindered it.
func (l *Ledger) reportReader(q Question, r *Report) {
	t := l.recordOf(q.TS)
	r.Fields["seen"], r.Fields["for_update_ts"] = t.seenAt > q.since, t.forUpdateTS
	r.addFindings(t, q.since)
	if t.faults != nil {
		r.Faults = t.faults.Take(q.Ask == "transaction")
	}
	if q.Outcome == "failed" {
		if lock := l.expiredLock(t, q.since); lock != nil {
			r.Fields["expired_lock"] = lock
		}
	}
}

// reportEnd ends a transaction, and reports what it has written. If it cannot have committed, it never will.
func (l *Ledger) reportEnd(q Question, r *Report) {
	t := l.recordOf(q.TS)
	t.ended = time.Now()
	isSeen := t.seenAt > q.since
	if isSeen && !t.isPartial && q.Outcome != "committed" && !t.mayCommit(anyAttempt) {
		t.isSealed = true
	}
	if isSeen && l.pd.isStale(t.ts, q.since) {
		l.blame(t, "stale-start", Fields{"rule": "start", "grant": l.pd.grant(t.ts, q.since)},
			"used the start_ts %d, which PD had not given to it after the transaction began", t.ts)
	}
	l.judgeKeyLists(t)
	if q.Outcome == "committed" {
		l.judgeSuccess(t, q.commitTS)
	}
	r.Fields["may_commit"] = !t.isSealed
	r.Fields["commit_ts"], r.Fields["mode"] = t.committedAs(q.commitTS)
	for _, key := range slices.Sorted(maps.Keys(t.keys)) {
		state := t.keys[key]
		state.lockedValue = nil
		if m := state.mutation; m != nil {
			r.Add("writes", []any{t.plain(m.Key), cmp.Or(mutationNames[m.Op], "lock"), m.Value})
			state.mutation = &kvrpcpb.Mutation{Op: m.Op, Key: m.Key} // the value may be large
		}
	}
}

// committedAs returns the commit_ts and the mode that the stores' answers prove. Of several, it prefers `said`.
func (t *record) committedAs(said uint64) (ts uint64, mode string) {
	proven := t.provenTSs()
	if len(proven) == 0 {
		return 0, ""
	}
	ts = slices.Max(proven) // a store also acknowledges a late commit that it has refused before
	if slices.Contains(proven, said) {
		ts = said
	}
	switch {
	case t.onePhaseTS != 0:
		return t.onePhaseTS, "one-phase"
	case t.isPipelined:
		return ts, "pipelined"
	case t.asyncTS() != 0:
		return ts, "async"
	}
	return ts, "two-phase"
}

// reportRaw reports on a raw call. Its requests have no timestamp, so those of equal concurrent calls count too.
func (l *Ledger) reportRaw(q Question, r *Report) {
	r.addFindings(l.raw, q.since)
	attempts := make([]int, len(q.keys))
	isSeen := false
	for _, e := range l.raw.listedSince(q.since) {
		if e.Faults == nil || e.isRawWrite != q.isWrite { // an answer, or another kind of call
			continue
		}
		isOurs := len(q.keys) == 0 && len(e.asked) == 0
		for i, key := range q.keys {
			isSame := func(asked keyValue) bool {
				hasValue := !q.isWrite || i >= len(q.values) || bytes.Equal(asked.value, q.values[i])
				return hasValue && bytes.Equal(l.raw.plain(asked.key), key)
			}
			if slices.ContainsFunc(e.asked, isSame) {
				isOurs = true
				if q.isWrite && !e.isVoid {
					attempts[i]++
				}
			}
		}
		if isOurs {
			isSeen = true
			r.Faults = append(r.Faults, e.Faults.Take(false)...)
		}
	}
	r.Fields["seen"], r.Fields["attempts"] = isSeen, attempts
}

// reportBreaches reports the new breaches of all transactions, each with those of its keys that the tap has seen.
func (l *Ledger) reportBreaches(r *Report) {
	for _, each := range l.breaches {
		t := each.harmed
		keys := []any{}
		for _, key := range slices.Sorted(maps.Keys(t.keys)) {
			keys = append(keys, t.plain([]byte(key)))
		}
		r.Add("breaches", Fields{"kind": each.kind, "text": each.text, "facts": each.facts, "start_ts": t.ts, "keys": keys})
	}
	l.breaches = nil
}
