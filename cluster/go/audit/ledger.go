// Package audit records the requests that pass the tap, and reports a library that breaks a rule of Percolator.
package audit

import (
	"errors"
	"math"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/recent"
	"quorumquake.invalid/client-go/rpc"
)

// The ledger forgets the oldest facts, and judges nothing that would need them.
const (
	keptRecords   = 10_000   // transactions and snapshots, at least
	keptBytes     = 16 << 20 // of the exchanges that reports list
	exchangeBytes = 400      // of an exchange without its keys and values
)

// A moment orders the events of a ledger. The harness knows moments as marks.
type moment = uint64

// Ledger has what has passed the tap. Each request to a store arrives, departs unless a fault stops it, is heard if
// the store answers, and is delivered when the driver gets that answer or an error. A late one departs after that.
type Ledger struct {
	mu          sync.Mutex
	now         moment
	linger      time.Duration // how long a transaction may send after its end
	records     recent.Map[uint64, *record]
	forgottenTS uint64  // the highest timestamp of a forgotten record
	forgottenAt moment  // the last use of a forgotten record
	raw         *record // of all raw calls
	listed      []*Exchange
	listedBytes int
	pd          pdFacts
	breaches    []breach // since the last report
}

// NewLedger returns an empty ledger.
func NewLedger() *Ledger {
	l := &Ledger{records: recent.Map[uint64, *record]{Size: keptRecords}, raw: &record{}}
	l.pd = pdFacts{granted: recent.Map[uint64, moment]{Size: keptTimestamps}, waiting: map[*PDCall]bool{}}
	return l
}

// enter locks the ledger for one event, and returns the function that unlocks it.
func (l *Ledger) enter() func() {
	l.mu.Lock()
	l.now++
	return l.mu.Unlock
}

func (l *Ledger) recordOf(ts uint64) *record {
	t, ok := l.records.Get(ts)
	if !ok {
		t = &record{ts: ts, isPartial: ts <= l.forgottenTS}
		if t.isPartial {
			t.droppedAt = l.forgottenAt
		}
	}
	t.usedAt = l.now
	for _, forgotten := range l.records.Use(ts, t) {
		l.forgottenAt = max(l.forgottenAt, forgotten.usedAt)
		if forgotten.ts < math.MaxInt64 { // higher ones mean "the newest version"
			l.forgottenTS = max(l.forgottenTS, forgotten.ts)
		}
	}
	return t
}

// Exchange is one request to a store, with what became of it.
type Exchange struct {
	about   *record // the transaction or snapshot that sends it, or whose locks it resolves
	at      moment  // when it was listed
	Faults  *faults.Plan
	source  protocol.Source
	isSent  bool
	isVoid  bool // it has written or committed nothing, and never will
	commits any  // a prewrite without its values, or a commit

	isRawWrite bool
	asked      []keyValue // the keys of a raw call, with the values to write
	found      findings
	size       int
}

// Arrive notes a request before any fault. It returns nil if the request could commit a sealed transaction.
func (l *Ledger) Arrive(store string, req *tikvrpc.Request) *Exchange {
	defer l.enter()()
	e := &Exchange{source: protocol.Source{Store: store, ServedAs: rpc.ReadKind(req)}, commits: commitPart(req)}
	e.Faults = faults.TappedPlan(rpc.PrefixOf(req))
	if asked, isRaw := rawArguments(req); isRaw {
		e.about, e.asked, e.isRawWrite = l.raw, asked, rpc.InfoOf(req).Is("write")
		l.raw.prefix = rpc.PrefixOf(req)
		l.raw.pending++
		l.list(e, sizeOf(asked))
		return e
	}
	ts, isOwn := rpc.SubjectOf(req)
	t := l.recordOf(ts)
	e.about, t.prefix = t, rpc.PrefixOf(req)
	if e.commits != nil {
		t.attempts = append(t.attempts, e)
		if t.isSealed && t.mayCommit(anyAttempt) {
			t.attempts = t.attempts[:len(t.attempts)-1]
			return nil
		}
	}
	t.pending++
	if !isOwn {
		e.Faults.Take(true) // no reply will list its faults
		return e
	}
	if t.faults == nil {
		t.faults = e.Faults
		t.faults.StartTS = ts
	}
	e.Faults, t.seenAt = t.faults, l.now
	l.noteMutations(t, req)
	return e
}

// Depart judges a request that leaves for its store, and returns what to send; nil: it comes too late.
func (l *Ledger) Depart(e *Exchange, req *tikvrpc.Request) rpc.Message {
	defer l.enter()()
	t := e.about
	isTooLate := !t.ended.IsZero() && time.Since(t.ended) >= l.linger && req.Type != tikvrpc.CmdCommit
	if (isTooLate || t.isPartial) && rpc.AdvancesTxn(req) { // a forgotten transaction may have been sealed
		e.isVoid = true
		return nil
	}
	e.isSent = true
	l.judgeRequest(t, req)
	if lock, ok := req.Req.(*kvrpcpb.PessimisticLockRequest); ok {
		return t.askingForValues(lock)
	}
	return req.Req.(rpc.Message)
}

// Void notes that a request has certainly not left.
func (l *Ledger) Void(e *Exchange) {
	defer l.enter()()
	e.isVoid = true
}

// Hear notes a store's answer, also one that a fault will lose.
func (l *Ledger) Hear(e *Exchange, req *tikvrpc.Request, resp *tikvrpc.Response) {
	defer l.enter()()
	e.isVoid = !rpc.MayHaveTakenEffect(resp)
	if !rpc.IsServed(resp, nil) {
		return
	}
	e.about.learn(req, resp, l.now)
	if lock, ok := req.Req.(*kvrpcpb.PessimisticLockRequest); ok {
		l.judgeLocking(e.about, lock, resp.Resp.(*kvrpcpb.PessimisticLockResponse))
	}
}

// Deliver notes what the driver gets.
func (l *Ledger) Deliver(e *Exchange, req *tikvrpc.Request, resp *tikvrpc.Response, err error) {
	defer l.enter()()
	t := e.about
	t.pending--
	if !e.isSent && !errors.Is(err, faults.ErrNoAnswer) { // the library gave it up while a fault held it
		e.isVoid = true
	}
	if !rpc.IsServed(resp, err) {
		t.troubleAt = l.now
		return
	}
	if t != l.raw {
		l.noteObstacles(t, req, resp)
	}
	found := findingsOf(req, resp)
	if size := found.size(); size > 0 {
		l.list(&Exchange{about: t, source: e.source, found: found}, size)
	}
}

// list keeps an exchange for the reports, and drops the oldest ones.
func (l *Ledger) list(e *Exchange, size int) {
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

func takeFirst(queue *[]*Exchange) *Exchange {
	first := (*queue)[0]
	(*queue)[0] = nil // the array would keep it in memory
	*queue = (*queue)[1:]
	return first
}
