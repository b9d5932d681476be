package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

const (
	lockLifetimeMS = 3000            // of pessimistic locks, instead of 20 s; client-go renews them as long as it lives
	longestHold    = 6 * time.Second // in case the harness does not release a request
	mostAfterwards = 200             // faults that one report lists; it counts all of them
)

// faults has what the nemesis has ordered for all clients of this process.
var faults = &switchboard{random: rand.New(rand.NewPCG(0, 0)), changed: make(chan struct{}), counts: map[string]int{}}

type replica struct {
	store string
	peer  *metapb.Peer
}

// switchboard turns the faults on and off, holds requests, and counts the faults of the current round.
type switchboard struct {
	used, on   atomic.Bool
	round      sync.RWMutex // see whileOn
	underWay   atomic.Int64 // late requests
	mu         sync.Mutex
	random     *rand.Rand
	held       map[string]bool // "REQUEST in REGION" and "REQUEST at STORE"
	changed    chan struct{}   // closed when `held` changes
	waiting    int             // requests that are held now
	leaders    sync.Map        // by region, the replica that has served the last write
	former     sync.Map        // by region, the leader before the current one
	counts     map[string]int  // by "FAULT REQUEST"
	afterwards []requestFault  // the faults that came after the last reply of their transaction
}

// noteLeader records the replica that has served a write. If it is on another store than the region's last leader,
// that one becomes the former leader.
func (s *switchboard) noteLeader(region uint64, leader replica) {
	if before, ok := s.leaders.Swap(region, leader); ok && before.(replica).store != leader.store {
		s.former.Store(region, before)
	}
}

// whileOn calls `happen` only during a round of faults, and reports whether it did. The round cannot end meanwhile, so
// its report counts the fault.
func (s *switchboard) whileOn(happen func()) bool {
	s.round.RLock()
	defer s.round.RUnlock()
	if s.on.Load() {
		happen()
	}
	return s.on.Load()
}

func (s *switchboard) draw() float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.Float64()
}

// disturb starts the faults with r.seed. With 0 it ends them, waits for the late requests, and reports.
func (s *switchboard) disturb(ctx context.Context, r *request, answer *reply) error {
	s.round.Lock()
	s.on.Store(r.seed != 0)
	s.round.Unlock()
	if r.seed != 0 {
		s.used.Store(true)
		atomic.StoreUint64(&transaction.ManagedLockTTL, lockLifetimeMS)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.random = rand.New(rand.NewPCG(r.seed, 0))
		return nil
	}
	for s.underWay.Load() > 0 {
		if sleep(ctx, 10*time.Millisecond); ctx.Err() != nil {
			return fmt.Errorf("%d late requests are still on their way", s.underWay.Load())
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	answer.counts = s.counts
	answer.faults = s.afterwards
	s.afterwards = nil
	s.counts = map[string]int{}
	return nil
}

func (s *switchboard) count(done requestFault, isAfterwards bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[done.fault+" "+done.request]++
	if isAfterwards && done.startTS != 0 && len(s.afterwards) < mostAfterwards {
		s.afterwards = append(s.afterwards, done)
	}
}

// setHeld holds the requests that r.held names, and releases all others. The reply has how many were waiting.
func (s *switchboard) setHeld(_ context.Context, r *request, answer *reply) error {
	s.used.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = map[string]bool{}
	for _, each := range r.held {
		s.held[each] = true
	}
	close(s.changed)
	s.changed = make(chan struct{})
	answer.count = uint64(s.waiting)
	return nil
}

// hold blocks while the nemesis holds requests with this name in this region or at this store. It returns the wait.
func (s *switchboard) hold(ctx context.Context, name string, region uint64, store string) (took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) == 0 {
		return 0
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, longestHold)
	defer cancel()
	for ctx.Err() == nil && (s.held[fmt.Sprint(name, " in ", region)] || s.held[name+" at "+store]) {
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
