package main

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

// wireReport answers a question. Its keys have no prefix of a keyspace, and it leaves empty lists out.
type wireReport struct {
	fields wireFields
	faults []requestFault
}

var mutationNames = map[kvrpcpb.Op]string{
	kvrpcpb.Op_Put: "put", kvrpcpb.Op_Insert: "insert", kvrpcpb.Op_Del: "delete", kvrpcpb.Op_CheckNotExists: "check",
}

func (r *wireReport) add(name string, items ...any) {
	if list, _ := r.fields[name].([]any); len(items) > 0 {
		r.fields[name] = append(list, items...)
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

func (t *record) listedSince(since moment) []*exchange {
	return t.listed[sort.Search(len(t.listed), func(i int) bool { return t.listed[i].at > since }):]
}

// addFindings adds the data that the stores have given to the driver.
func (r *wireReport) addFindings(t *record, since moment) {
	r.fields["complete"] = t.droppedAt <= since
	for _, e := range t.listedSince(since) {
		r.add("reads", t.encodePairs(e.found.reads)...)
		r.add("locked", t.encodePairs(e.found.locked)...)
		for _, s := range e.found.scans {
			r.add("scans", wireFields{"start": t.plain(s.start), "end": t.plain(s.end), "pairs": t.encodePairs(s.pairs)})
		}
		if len(e.found.reads)+len(e.found.scans) > 0 {
			r.add("sources", []any{e.source.store, e.source.servedAs})
		}
	}
}

// reportReader reports what a transaction or a snapshot has read, and what has hindered it.
func (l *ledger) reportReader(q question, r *wireReport) {
	t := l.recordOf(q.ts)
	r.fields["seen"], r.fields["for_update_ts"] = t.seenAt > q.since, t.forUpdateTS
	r.addFindings(t, q.since)
	if t.faults != nil {
		r.faults = t.faults.faultPlan.take(q.ask == "transaction")
	}
	if q.outcome == "failed" {
		if lock := l.expiredLock(t, q.since); lock != nil {
			r.fields["expired_lock"] = lock
		}
	}
}

// reportEnd ends a transaction, and reports what it has written. If it cannot have committed, it never will.
func (l *ledger) reportEnd(q question, r *wireReport) {
	t := l.recordOf(q.ts)
	t.ended = time.Now()
	isSeen := t.seenAt > q.since
	if isSeen && !t.isPartial && q.outcome != "committed" && !t.mayCommit(anyAttempt) {
		t.isSealed = true
	}
	if isSeen && l.pd.isStale(t.ts, q.since) {
		l.blame(t, "stale-start", "used the start_ts %d, which PD had not given to it after the transaction began", t.ts)
	}
	l.judgeKeyLists(t)
	if q.outcome == "committed" {
		l.judgeSuccess(t, q.commitTS)
	}
	r.fields["may_commit"] = !t.isSealed
	r.fields["commit_ts"], r.fields["mode"] = t.committedAs(q.commitTS)
	for _, key := range slices.Sorted(maps.Keys(t.keys)) {
		state := t.keys[key]
		state.lockedValue = nil
		if m := state.mutation; m != nil {
			r.add("writes", []any{t.plain(m.Key), cmp.Or(mutationNames[m.Op], "lock"), m.Value})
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
func (l *ledger) reportRaw(q question, r *wireReport) {
	r.addFindings(l.raw, q.since)
	attempts := make([]int, len(q.keys))
	isSeen := false
	for _, e := range l.raw.listedSince(q.since) {
		if e.faults == nil || e.isRawWrite != q.isWrite { // an answer, or another kind of call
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
			r.faults = append(r.faults, e.faults.faultPlan.take(false)...)
		}
	}
	r.fields["seen"], r.fields["attempts"] = isSeen, attempts
}

// reportBreaches reports the new breaches of all transactions, each with those of its keys that the wire has seen.
func (l *ledger) reportBreaches(r *wireReport) {
	for _, each := range l.breaches {
		t := each.harmed
		keys := []any{}
		for _, key := range slices.Sorted(maps.Keys(t.keys)) {
			keys = append(keys, t.plain([]byte(key)))
		}
		r.add("breaches", wireFields{"kind": each.kind, "text": each.text, "start_ts": t.ts, "keys": keys})
	}
	l.breaches = nil
}
