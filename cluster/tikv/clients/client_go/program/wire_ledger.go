package main

import (
	"errors"
	"math"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/relay"
)

// The ledger forgets the oldest facts, and judges nothing that would need them.
const (
	keptRecords   = 10_000   // transactions and snapshots, at least
	keptBytes     = 16 << 20 // of the exchanges that reports list
	exchangeBytes = 400      // of an exchange without its keys and values
	keyspaceBytes = 4        // of the prefix of each key in API version 2
)

// A moment orders the events of a ledger. The harness knows moments as marks.
type moment = uint64

// recent is a map that forgets the entries that were not used while `size` others were.
type recent[V any] struct {
	size       int
	young, old map[uint64]V
}

func (r *recent[V]) get(key uint64) (V, bool) {
	value, ok := r.young[key]
	if !ok {
		value, ok = r.old[key]
	}
	return value, ok
}

// use adds or renews an entry, and returns those that it forgets.
func (r *recent[V]) use(key uint64, value V) (forgotten map[uint64]V) {
	delete(r.old, key)
	if _, ok := r.young[key]; !ok && (r.young == nil || len(r.young) >= r.size) {
		forgotten, r.old, r.young = r.old, r.young, map[uint64]V{}
	}
	r.young[key] = value
	return forgotten
}

// ledger has what has passed the wire. Each request to a store arrives, departs unless a fault stops it, is heard if
// the store answers, and is delivered when the driver gets that answer or an error. A late one departs after that.
type ledger struct {
	mu          sync.Mutex
	now         moment
	linger      time.Duration // how long a transaction may send after its end
	records     recent[*record]
	forgottenTS uint64  // the highest timestamp of a forgotten record
	forgottenAt moment  // the last use of a forgotten record
	raw         *record // of all raw calls
	listed      []*exchange
	listedBytes int
	pd          pdFacts
	breaches    []breach // since the last report
}

func newLedger() *ledger {
	l := &ledger{records: recent[*record]{size: keptRecords}, raw: &record{}}
	l.pd = pdFacts{granted: recent[moment]{size: keptTimestamps}, waiting: map[*pdCall]bool{}}
	return l
}

// enter locks the ledger for one event, and returns the function that unlocks it.
func (l *ledger) enter() func() {
	l.mu.Lock()
	l.now++
	return l.mu.Unlock
}

func (l *ledger) recordOf(ts uint64) *record {
	t, ok := l.records.get(ts)
	if !ok {
		t = &record{ts: ts, isPartial: ts <= l.forgottenTS}
		if t.isPartial {
			t.droppedAt = l.forgottenAt
		}
	}
	t.usedAt = l.now
	for _, forgotten := range l.records.use(ts, t) {
		l.forgottenAt = max(l.forgottenAt, forgotten.usedAt)
		if forgotten.ts < math.MaxInt64 { // higher ones mean "the newest version"
			l.forgottenTS = max(l.forgottenTS, forgotten.ts)
		}
	}
	return t
}

// exchange is one request to a store, with what became of it.
type exchange struct {
	about   *record // the transaction or snapshot that sends it, or whose locks it resolves
	at      moment  // when it was listed
	faults  *witness
	source  source
	isSent  bool
	isVoid  bool // it has written or committed nothing, and never will
	commits any  // a prewrite without its values, or a commit

	isRawWrite bool
	asked      []keyValue // the keys of a raw call, with the values to write
	found      findings
	size       int
}

// subjectOf returns the timestamp that a request is about, and whether only that transaction sends such requests.
func subjectOf(req *tikvrpc.Request) (ts uint64, isOwn bool) {
	switch r := req.Req.(type) {
	case *kvrpcpb.CheckTxnStatusRequest:
		return r.LockTs, false
	case *kvrpcpb.FlushRequest:
		return r.StartTs, true
	case interface{ GetVersion() uint64 }:
		return r.GetVersion(), true
	case interface{ GetStartVersion() uint64 }:
		return r.GetStartVersion(), advancesTxn(req) || req.Type == tikvrpc.CmdBatchRollback
	}
	return 0, false
}

// advancesTxn reports whether a request makes, prolongs or commits locks of its sender.
func advancesTxn(req *tikvrpc.Request) bool {
	return req.Type == tikvrpc.CmdFlush || requestInfo(req).Is("lock", "prewrite", "commit", "heartbeat")
}

func prefixOf(req *tikvrpc.Request) int {
	if req.ApiVersion == kvrpcpb.APIVersion_V2 {
		return keyspaceBytes
	}
	return 0
}

func withoutPrefix(key []byte, prefix int) []byte { return key[min(prefix, len(key)):] }

// arrive notes a request before any fault. It returns nil if the request could commit a sealed transaction.
func (l *ledger) arrive(store string, req *tikvrpc.Request) *exchange {
	defer l.enter()()
	e := &exchange{source: source{store, readKind(req)}, commits: commitPart(req)}
	e.faults = &witness{faultPlan: txnFaultPlan{isRelayed: true, prefix: prefixOf(req)}}
	if asked, isRaw := rawArguments(req); isRaw {
		e.about, e.asked, e.isRawWrite = l.raw, asked, requestInfo(req).Is("write")
		l.raw.prefix = prefixOf(req)
		l.raw.pending++
		l.list(e, sizeOf(asked))
		return e
	}
	ts, isOwn := subjectOf(req)
	t := l.recordOf(ts)
	e.about, t.prefix = t, prefixOf(req)
	if e.commits != nil {
		t.attempts = append(t.attempts, e)
		if t.isSealed && t.mayCommit(anyAttempt) {
			t.attempts = t.attempts[:len(t.attempts)-1]
			return nil
		}
	}
	t.pending++
	if !isOwn {
		e.faults.faultPlan.hasEnded = true // no reply will list its faults
		return e
	}
	if t.faults == nil {
		t.faults = e.faults
		t.faults.faultPlan.startTS = ts
	}
	e.faults, t.seenAt = t.faults, l.now
	l.noteMutations(t, req)
	return e
}

// depart judges a request that leaves for its store, and returns what to send; nil: it comes too late.
func (l *ledger) depart(e *exchange, req *tikvrpc.Request) relay.Message {
	defer l.enter()()
	t := e.about
	isTooLate := !t.ended.IsZero() && time.Since(t.ended) >= l.linger && req.Type != tikvrpc.CmdCommit
	if (isTooLate || t.isPartial) && advancesTxn(req) { // a forgotten transaction may have been sealed
		e.isVoid = true
		return nil
	}
	e.isSent = true
	l.judgeRequest(t, req)
	if lock, ok := req.Req.(*kvrpcpb.PessimisticLockRequest); ok {
		return t.askingForValues(lock)
	}
	return req.Req.(relay.Message)
}

func (l *ledger) void(e *exchange) {
	defer l.enter()()
	e.isVoid = true
}

// hear notes a store's answer, also one that a fault will lose.
func (l *ledger) hear(e *exchange, req *tikvrpc.Request, resp *tikvrpc.Response) {
	defer l.enter()()
	e.isVoid = !mayHaveTakenEffect(resp)
	if !isServed(resp, nil) {
		return
	}
	e.about.learn(req, resp, l.now)
	if lock, ok := req.Req.(*kvrpcpb.PessimisticLockRequest); ok {
		l.judgeLocking(e.about, lock, resp.Resp.(*kvrpcpb.PessimisticLockResponse))
	}
}

// deliver notes what the driver gets.
func (l *ledger) deliver(e *exchange, req *tikvrpc.Request, resp *tikvrpc.Response, err error) {
	defer l.enter()()
	t := e.about
	t.pending--
	if !e.isSent && !errors.Is(err, errNoAnswer) { // the library gave it up while a fault held it
		e.isVoid = true
	}
	if !isServed(resp, err) {
		t.troubleAt = l.now
		return
	}
	if t != l.raw {
		l.noteObstacles(t, req, resp)
	}
	found := findingsOf(req, resp)
	if size := found.size(); size > 0 {
		l.list(&exchange{about: t, source: e.source, found: found}, size)
	}
}

// list keeps an exchange for the reports, and drops the oldest ones.
func (l *ledger) list(e *exchange, size int) {
	e.size, e.at = exchangeBytes+size, l.now
	e.about.listed = append(e.about.listed, e)
	l.listed = append(l.listed, e)
	for l.listedBytes += e.size; l.listedBytes > keptBytes; {
		oldest := takeFirst(&l.listed)
		takeFirst(&oldest.about.listed)
		oldest.about.droppedAt = oldest.at
		l.listedBytes -= oldest.size
	}
}

func takeFirst(queue *[]*exchange) *exchange {
	first := (*queue)[0]
	(*queue)[0] = nil // the array would keep it in memory
	*queue = (*queue)[1:]
	return first
}
