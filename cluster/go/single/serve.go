// Package single sends the programs of single requests that harness/records/fuzz/requests.py describes. It translates their
// keys, values and timestamps, and decides nothing.
//
// Each finding gets a copy of this package, so it imports only kvproto and gRPC.
package single

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

const firstKey, endKey = "a", "z"

// ask is a call with its request. It goes to the leader of the region that has the key At.
type ask struct {
	Lane    string
	Call    string
	Request message
	At      string
}

// lane runs one program at a time.
type lane struct {
	cluster
	keyspace           string
	keyspaceID         uint32
	txnSpace, rawSpace []byte        // what comes before the prefix of each program
	lead               time.Duration // by which a stretch begins ahead of PD
	patience           time.Duration // for a change of the cluster
	stall              time.Duration // after which a feed counts as stalled
	program
}

// program is what a lane knows about its current program.
type program struct {
	ctx                  context.Context // ends with the program
	cancel               context.CancelFunc
	txnPrefix, rawPrefix []byte
	times                timeline
	behindAt             time.Time // from then on, PD's time may have reached the current stretch
	splits               []string  // the keys at which it has begun regions
	usesRaw, rawServes   bool
	flashback            *kvrpcpb.PrepareFlashbackToVersionRequest // prepared, but not finished
	waiting              map[uint64]chan lockOutcome               // by small start_ts
	feeds                map[string]*subscription
}

func newLane(pd []string, keyspace string) *lane {
	return &lane{
		addresses: pd, header: &pdpb.RequestHeader{}, connections: &connections{},
		keyspace: keyspace,
		lead:     3 * time.Second,
		patience: 30 * time.Second,
		stall:    5 * time.Second,
	}
}

// Serve answers each line of JSON with one line: its lane, and an object or else why the program cannot go on. The
// lanes run side by side, and each one gets its next line only after its answer.
func Serve(in io.Reader, out io.Writer, pd []string, keyspace string) error {
	var running sync.WaitGroup
	var writing sync.Mutex
	defer running.Wait()
	queues, shared, asks, answers := map[string]chan ask{}, &connections{}, exactDecoder(in), json.NewEncoder(out)
	work := func(queue chan ask) {
		l := newLane(pd, keyspace)
		l.connections = shared
		for next := range queue {
			var line any
			line, err := l.answer(next)
			if err != nil {
				line = err.Error()
			}
			writing.Lock()
			_ = answers.Encode([]any{next.Lane, line}) // if the reader has gone, the input ends too
			writing.Unlock()
		}
	}
	for {
		var next ask
		if err := asks.Decode(&next); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		queue := queues[next.Lane]
		if queue == nil {
			queue = make(chan ask, 1)
			queues[next.Lane] = queue
			defer close(queue)
			running.Go(func() { work(queue) })
		}
		queue <- next
	}
}

// exactDecoder keeps all digits of numbers.
func exactDecoder(in io.Reader) *json.Decoder {
	decoder := json.NewDecoder(in)
	decoder.UseNumber()
	return decoder
}

// answer carries out a call. It rejects an answer that PD's time may have influenced.
func (l *lane) answer(a ask) (message, error) {
	a.At = cmp.Or(a.At, firstKey)
	wasRunning := l.times.isRunning() && a.Call != "begin" && a.Call != "set" // these may follow an ended program
	answer, err := l.carryOut(a)
	if err != nil {
		return nil, err
	}
	if wasRunning && l.times.isRunning() && answer["stalled"] == nil && time.Now().After(l.behindAt) {
		l.lead = min(l.lead+time.Second, longestLead)
		l.times = nil
		return nil, errors.New("the program fell behind PD's time")
	}
	if answer == nil {
		answer = message{}
	}
	return answer, nil
}

func (l *lane) carryOut(a ask) (message, error) {
	switch {
	case a.Call == "begin":
		return l.begin(a.Request)
	case a.Call == "set":
		return nil, l.set(a.Request)
	case len(l.times) == 0:
		return nil, fmt.Errorf("%s needs a program that has begun", a.Call)
	}
	switch a.Call {
	case "pause":
		return nil, l.pause(a.Request)
	case "resume":
		return l.resume(a.Request)
	case "queue":
		return l.queue(a)
	case "wake":
		return l.wake(number(a.Request, "start_version"))
	case "subscribe":
		return l.subscribe(a)
	case "abandon-scan":
		return nil, l.abandonScan(a)
	case "drain":
		return l.drain(a.Request)
	case "split", "merge", "change-leader", "restart", "compact", "safe-point":
		return l.event(a)
	default:
		return l.callTiKV(a)
	}
}

func (l *lane) txn() translator { return translator{l.txnPrefix, l.times} }

// retry repeats an attempt with fresh regions until it succeeds, or the lane's patience ends.
func (l *lane) retry(attempt func() error) error {
	deadline := time.Now().Add(l.patience)
	for delay := time.Millisecond; ; delay = min(2*delay, 200*time.Millisecond) {
		err := attempt()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		l.forgetRegions()
		time.Sleep(delay)
	}
}

// number returns a field of a request, or 0.
func number(request message, name string) uint64 {
	digits, _ := request[name].(json.Number)
	parsed, _ := strconv.ParseUint(string(digits), 10, 64)
	return parsed
}

// text returns a field of a request, or the empty string.
func text(request message, name string) string {
	content, _ := request[name].(string)
	return content
}
