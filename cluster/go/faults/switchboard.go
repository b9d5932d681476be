package faults

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/waiting"
)

const (
	lockLifetimeMS = 3000            // of pessimistic locks, instead of 20 s; client-go renews them as long as it lives
	longestHold    = 6 * time.Second // in case the harness does not release a request
	mostAfterwards = 200             // faults that one report lists; it counts all of them
)

type replica struct {
	store string
	peer  *metapb.Peer
}

type formerLeader struct {
	replica
	since  time.Time
	asking sync.Mutex // held by the read that waits for it
}

// Switchboard turns the faults on and off, holds requests, and counts the faults of the current round.
type Switchboard struct {
	used, on   atomic.Bool
	round      sync.RWMutex // see whileOn
	underWay   atomic.Int64 // late requests
	mu         sync.Mutex
	random     *rand.Rand
	held       []string                // "REQUEST in REGION" and "REQUEST at STORE"
	changed    chan struct{}           // closed when `held` changes
	waiting    int                     // requests that are held now
	leaders    sync.Map                // by region, the replica that has served the last write
	former     sync.Map                // by region, the *formerLeader before the current one
	counts     map[string]int          // by "FAULT REQUEST"
	afterwards []protocol.RequestFault // the faults that came after the last reply of their transaction
}

// NewSwitchboard returns a switchboard without faults. It has what the nemesis orders for all clients of a process.
func NewSwitchboard() *Switchboard {
	return &Switchboard{random: rand.New(rand.NewPCG(0, 0)), changed: make(chan struct{}), counts: map[string]int{}}
}

// HasLateRequests reports whether a late request has not ended yet.
func (s *Switchboard) HasLateRequests() bool { return s.underWay.Load() > 0 }

// noteLeader records the replica that has served a write. If it is on another store than the region's last leader,
// that one becomes the former leader.
func (s *Switchboard) noteLeader(region uint64, leader replica) {
	if before, ok := s.leaders.Swap(region, leader); ok && before.(replica).store != leader.store {
		s.former.Store(region, &formerLeader{replica: before.(replica), since: time.Now()})
	}
}

// whileOn calls `happen` only during a round of faults, and reports whether it did. The round cannot end meanwhile, so
// its report counts the fault.
func (s *Switchboard) whileOn(happen func()) bool {
	s.round.RLock()
	defer s.round.RUnlock()
	if s.on.Load() {
		happen()
	}
	return s.on.Load()
}

func (s *Switchboard) draw() float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.Float64()
}

// drawBelow returns a random number from 0 to n-1.
func (s *Switchboard) drawBelow(n int) int { return int(s.draw() * float64(n)) }

// drawWait returns a random duration from 80 ms to `longest`. Short durations are likelier.
func (s *Switchboard) drawWait(longest time.Duration) time.Duration {
	const shortest = 80 * time.Millisecond
	return time.Duration(float64(shortest) * math.Pow(float64(longest/shortest), s.draw()))
}

func (s *Switchboard) turn(on bool) {
	s.round.Lock()
	defer s.round.Unlock()
	s.on.Store(on)
}

// Start begins a round of faults that follow from these random numbers.
func (s *Switchboard) Start(numbers rand.Source) {
	s.turn(true)
	s.used.Store(true)
	atomic.StoreUint64(&transaction.ManagedLockTTL, lockLifetimeMS)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.random = rand.New(numbers)
}

// Disturb starts the faults with r.Seed. With 0 it ends them, waits for the late requests, and reports.
func (s *Switchboard) Disturb(ctx context.Context, r *protocol.Request, answer *protocol.Reply) error {
	if r.Seed != 0 {
		s.Start(rand.NewPCG(r.Seed, 0))
		return nil
	}
	s.turn(false)
	for s.underWay.Load() > 0 {
		if waiting.Sleep(ctx, 10*time.Millisecond) != nil {
			return fmt.Errorf("%d late requests are still on their way", s.underWay.Load())
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	answer.Counts = s.counts
	answer.Faults = s.afterwards
	s.afterwards = nil
	s.counts = map[string]int{}
	return nil
}

func (s *Switchboard) count(done protocol.RequestFault, isAfterwards bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[done.Fault+" "+done.Request]++
	if isAfterwards && done.StartTS != 0 && len(s.afterwards) < mostAfterwards {
		s.afterwards = append(s.afterwards, done)
	}
}

// SetHeld holds the requests that r.Held names, and releases all others. The reply has how many were waiting.
func (s *Switchboard) SetHeld(_ context.Context, r *protocol.Request, answer *protocol.Reply) error {
	s.used.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = r.Held
	close(s.changed)
	s.changed = make(chan struct{})
	answer.Count = uint64(s.waiting)
	return nil
}

// hold blocks while the nemesis holds requests with this name in this region or at this store. It returns the wait.
func (s *Switchboard) hold(ctx context.Context, name string, region uint64, store string) (took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) == 0 {
		return 0
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, longestHold)
	defer cancel()
	inRegion, atStore := fmt.Sprint(name, " in ", region), name+" at "+store
	matches := func(held string) bool { return held == inRegion || held == atStore }
	for ctx.Err() == nil && slices.ContainsFunc(s.held, matches) {
		changed := s.changed
		s.waiting++
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		s.mu.Lock()
		s.waiting--
		took = time.Since(began)
	}
	return took
}
