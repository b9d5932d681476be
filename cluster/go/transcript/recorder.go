// Package transcript records the messages between stores (docs/formats.md#requests-and-messages).
//
// The relay only queues the bytes of each message, with a number and the time. One goroutine decodes and writes them.
// A message that is dropped from the queue leaves a gap in the numbers, which the reader detects.
package transcript

import (
	"sync"
	"time"

	"quorumquake.invalid/client-go/trace"
)

const (
	flushEvery    = time.Second
	flushBytes    = 2 << 20  // a queue of this size is written at once
	queueBytes    = 64 << 20 // a queue of this size takes no further messages
	overheadBytes = 128      // of each message in the queue
)

// A Fate is what the relay does with a message.
type Fate uint64

const (
	Passed Fate = iota // it may arrive
	Lost               // it never arrives
	Held
	Released
)

// A Form says how a message is encoded.
type Form int

const (
	Unknown  Form = iota // it leaves a gap
	Raft                 // a RaftMessage
	Snapshot             // the first SnapshotChunk
	CheckLeader
	CheckLeaderAnswer
)

// A Message is a message as it travels. Its bytes must not change after Add.
type Message struct {
	Form     Form
	From, To string
	Data     []byte
	Request  []byte // that a CheckLeaderAnswer answers
}

// A sighting is a message with its place in the record.
type sighting struct {
	Message
	fate         Fate
	number, time uint64
}

// A Recorder writes one record. It ignores messages before Start and after End. Only End waits for the disk.
type Recorder struct {
	mu     sync.Mutex
	isOn   bool
	queue  []sighting
	queued int // bytes
	next   uint64
	file   file

	wake, ended chan struct{}
}

// Start begins to record. Call it once.
func (r *Recorder) Start(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isOn, r.file.path = true, path
	r.wake, r.ended = make(chan struct{}, 1), make(chan struct{})
	go r.write()
}

// SetOrigin gives all further blocks time 0 of the history.
func (r *Recorder) SetOrigin(monotonicNS uint64) { r.file.origin.Store(monotonicNS) }

// RaiseSafePoint gives all further blocks this safe point, unless they have a higher one.
func (r *Recorder) RaiseSafePoint(ts uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.file.safePoint.Store(max(ts, r.file.safePoint.Load()))
}

// Add fixes the time and the position of a message. Call it before the message can reach its receiver, so that the
// record has each cause before its effect.
func (r *Recorder) Add(m Message, fate Fate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isOn {
		return
	}
	if r.queued < queueBytes {
		r.queue = append(r.queue, sighting{m, fate, r.next, uint64(trace.MonotonicNS())})
		r.queued += len(m.Data) + len(m.Request) + overheadBytes
	}
	r.next++
	if r.queued >= flushBytes {
		r.wakeWriter()
	}
}

// End writes the queue and the end mark. If that takes longer than `patience`, it starts no further write.
func (r *Recorder) End(patience time.Duration) {
	r.mu.Lock()
	wasOn := r.isOn
	r.isOn = false
	r.mu.Unlock()
	if !wasOn {
		return
	}
	r.wakeWriter()
	select {
	case <-r.ended:
	case <-time.After(patience):
		r.file.isAbandoned.Store(true)
	}
}

func (r *Recorder) wakeWriter() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// write moves the queue to the file until the record ends.
func (r *Recorder) write() {
	defer close(r.ended)
	defer func() { _ = recover() }() // the relay goes on, and the record lacks its end mark
	var taken []sighting
	for {
		select {
		case <-r.wake:
		case <-time.After(flushEvery):
		}
		r.mu.Lock()
		taken, r.queue, r.queued = r.queue, taken[:0], 0
		next, isOn := r.next, r.isOn
		r.mu.Unlock()
		for _, each := range taken {
			r.file.add(each)
		}
		clear(taken)
		r.file.flush()
		r.file.skipTo(next, lostInQueue) // a full queue stays full until it is taken, so only its end can be missing
		if !isOn {
			r.file.end()
			return
		}
	}
}
