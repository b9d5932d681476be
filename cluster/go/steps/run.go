// Package steps carries out the programs of `quorumquake fuzz`. It imports only client-go and what client-go needs,
// because each finding comes with a copy of these files (fuzz/interpreter.py).
package steps

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

const (
	allKeys     = "abcd" // a and b lie in one region, c and d in the next
	initialKeys = "ac"   // the others are absent at first
	lifetimeMS  = 1000   // the lifetime of locks; short, so that no call waits long for an abandoned transaction
)

// Step is a call of client-go, a fault of a transaction's requests, or an order to the servers.
type Step struct {
	Txn  int    `json:"who"` // the number of the transaction; 0: none
	Call string `json:"call"`
	Keys string `json:"keys"`
	Mode string `json:"how"`
}

// Program has the steps, and the numbers of the transactions that are pessimistic. A write writes the number of its step.
type Program struct {
	Steps       []Step
	Pessimistic []int
}

// withClosing returns the steps, followed by the read of all keys that ends each program.
func (p Program) withClosing() []Step {
	return append(slices.Clone(p.Steps), Step{Call: "batch-get", Keys: allKeys})
}

// Outcome is what a step has returned.
type Outcome struct {
	Status    string       `json:"status"` // ok, fail or info
	Error     string       `json:"error,omitempty"`
	KeyExists bool         `json:"key_exists,omitempty"` // the store refused an insert, because its key exists
	Began     int64        `json:"began"`                // in nanoseconds since the program began
	Ended     int64        `json:"ended"`
	StartTS   uint64       `json:"start_ts,omitempty"`
	TS        uint64       `json:"ts,omitempty"`     // of the snapshot, the lock or the commit
	Values    [][2]string  `json:"values,omitempty"` // keys and values; "" is absent
	Locked    string       `json:"locked,omitempty"`
	Repeated  bool         `json:"repeated,omitempty"`  // client-go sent a request again, because its answer was lost
	Unasked   string       `json:"unasked,omitempty"`   // the keys of a scan whose regions client-go never asked
	Committed bool         `json:"committed,omitempty"` // the requests of a failed commit may have committed it
	Stuck     bool         `json:"stuck,omitempty"`     // the call stayed open with nothing to wait for
	Exchanges []Exchange   `json:"exchanges,omitempty"` // of the whole program, if Repeated, Committed, Stuck or Streams is set
	Held      []HeldLock   `json:"held,omitempty"`      // when a commit had succeeded
	Streams   []FeedStream `json:"streams,omitempty"`   // of a subscription
}

// Interpreter carries out one program after the other, each on fresh keys.
type Interpreter struct {
	// Witness, if set, gets each transaction. Its result says whether the requests so far may have committed it.
	Witness func(*transaction.KVTxn) func() bool

	client     *txnkv.Client
	wire       *wire
	prefix     string
	ownCluster bool
}

// Connect returns an interpreter that writes only below the prefix. It splits regions only on its own cluster.
func Connect(pd []string, prefix string, ownCluster bool, options ...txnkv.ClientOpt) (*Interpreter, error) {
	transaction.ManagedLockTTL = lifetimeMS
	config.UpdateGlobal(func(all *config.Config) {
		all.TiKVClient.GrpcConnectionCount = 1
		all.TiKVClient.AsyncCommit.SafeWindow = lifetimeMS * time.Millisecond / 2
	})
	if !ownCluster {
		kv.TxnCommitBatchSize.Store(1) // a request for each key, since all keys may lie in one region
	}
	client, err := txnkv.NewClient(pd, options...)
	if err != nil {
		return nil, err
	}
	in := &Interpreter{client: client, wire: newWire(client.GetTiKVClient()), prefix: prefix, ownCluster: ownCluster}
	client.SetTiKVClient(in.wire)
	return in, nil
}

// run is one execution of a program, on keys that no other execution uses.
type run struct {
	*Interpreter
	program  Program
	began    time.Time
	outcomes []Outcome
	txns     map[int]*txn
	pending  sync.WaitGroup
	mu       sync.Mutex // guards outcomes and earlier
	earlier  uint64     // the timestamp of the last snapshot outside of a transaction
	prepared uint64     // a timestamp between the initial values and the first step

	subscriptions []*subscription
}

// key returns a key as TiKV has it. The keys of a later program lie closer to the border of the two regions, so a scan
// meets no others.
func (r *run) key(name byte) []byte {
	age := r.began.UnixMicro()
	if name < 'c' {
		return fmt.Appendf(nil, "%s0/%016x/%s", r.prefix, age, r.program.keyEnd(name))
	}
	return fmt.Appendf(nil, "%s1/%016x/%s", r.prefix, ^uint64(age), r.program.keyEnd(name))
}

func (r *run) keys(names string) (keys [][]byte) {
	for _, name := range []byte(names) {
		keys = append(keys, r.key(name))
	}
	return keys
}

// Run starts the steps in their order; a step that blocks stays pending. At the end it releases all requests, rolls the
// open transactions back, and reads all keys. That read is the last outcome. A stuck call ends the program, and stays open.
func (in *Interpreter) Run(program Program) ([]Outcome, error) {
	r := &run{Interpreter: in, program: program, began: time.Now(), txns: map[int]*txn{}}
	r.outcomes = make([]Outcome, len(program.Steps)+1)
	exchanges := newExchangeLog(r.keys(allKeys))
	r.wire.log.Store(exchanges)
	defer r.unsubscribe()
	if err := r.prepare(); err != nil {
		return nil, err
	}
	for i, step := range program.Steps {
		r.wire.settle(func() <-chan struct{} { return r.start(i, step) })
	}
	for _, t := range r.txns {
		t.faults.release()
		t.last = r.after(t.last, t.close)
	}
	if outcomes := r.awaitCalls(); outcomes != nil {
		return exchanges.attachTo(outcomes), nil
	}
	closing := len(program.Steps)
	r.start(closing, program.withClosing()[closing])
	if outcomes := r.awaitCalls(); outcomes != nil {
		return exchanges.attachTo(outcomes), nil
	}
	r.awaitFeed(r.outcomes[closing].TS)
	return exchanges.attachTo(r.outcomes), nil
}

// prepare writes the initial values, and the histories of the keys.
func (r *run) prepare() (err error) {
	if r.ownCluster {
		if err = r.splitAt([]byte(r.prefix + "1/")); err != nil {
			return err
		}
	}
	for _, key := range r.keys(initialKeys) {
		if err = r.putAlone(key, r.program.value(0)); err != nil {
			return err
		}
	}
	for _, step := range r.program.Steps {
		if isHistory(step) {
			if err = r.writeHistory(step); err != nil {
				return err
			}
		}
	}
	r.earlier, err = r.client.GetTimestamp(context.Background())
	r.prepared = r.earlier
	return err
}

// start starts a step, and returns a channel that is closed when the next step need not wait for it any more.
func (r *run) start(i int, step Step) <-chan struct{} {
	out := &Outcome{}
	publish := func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.outcomes[i] = *out
	}
	timed := func(call func() error) func() {
		return func() {
			out.Began = int64(time.Since(r.began))
			publish()
			defer publish()
			out.Status = "ok"
			if err := call(); err != nil {
				out.Error = r.describe(err)
				out.KeyExists = tikverr.IsErrKeyExist(err)
				if out.Status == "ok" {
					out.Status = "fail"
				}
			}
			for i := range out.Values {
				out.Values[i][1] = unpadded(out.Values[i][1])
			}
			out.Ended = int64(time.Since(r.began))
		}
	}
	if slices.Contains([]string{"split", "merge", "change-leader"}, step.Call) {
		timed(func() error { return r.order(step) })()
		return r.after(nil, func() {})
	}
	if step.Call == "subscribe" {
		timed(func() error { r.subscribe(i, step.Keys[0]); return nil })()
		return r.after(nil, func() {})
	}
	if isHistory(step) || isEdge(step) {
		return r.after(nil, timed(func() error { return nil })) // it has had its effect
	}
	if step.Txn == 0 {
		return r.after(nil, timed(func() error { return r.readAlone(step, out) }))
	}
	t := r.txn(step.Txn)
	if slices.Contains([]string{"hold", "release", "lose", "abandon", "short-lifetime"}, step.Call) {
		timed(func() error { t.faults.add(step.Call, step.Mode, r.keys(step.Keys)); return nil })()
		return r.after(t.last, func() {})
	}
	t.last = r.after(t.last, timed(func() error { return t.call(step, []byte(r.program.value(i+1)), out) }))
	return t.last
}

// describe returns the text of an error, with the short names of the keys.
func (r *run) describe(err error) string {
	text := strings.TrimSpace(err.Error())
	for i, key := range slices.Backward(r.keys(allKeys)) { // a key may begin with the one before it
		text = strings.ReplaceAll(text, string(key), allKeys[i:i+1])
	}
	if tikverr.IsErrKeyExist(err) {
		return "already exists: " + text
	}
	return fmt.Sprintf("%.300s", text)
}

// after does some work when `before` is closed, and returns a channel that it closes afterwards.
func (r *run) after(before <-chan struct{}, work func()) <-chan struct{} {
	done := make(chan struct{})
	r.pending.Go(func() {
		defer close(done)
		if before != nil {
			<-before
		}
		work()
	})
	return done
}

func (r *run) txn(number int) *txn {
	if r.txns[number] == nil {
		r.txns[number] = &txn{
			run:           r,
			number:        number,
			faults:        newFaults(),
			isPessimistic: slices.Contains(r.program.Pessimistic, number),
			isPipelined:   slices.Contains(r.program.Steps, Step{Txn: number, Call: "commit", Mode: "pipelined"}),
		}
		r.txns[number].faults.sharpen = r.sharpener(number)
	}
	return r.txns[number]
}
