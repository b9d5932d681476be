package steps

import (
	"slices"
	"strings"
	"time"

	"github.com/tikv/client-go/v2/oracle"
)

// A call is stuck if it stays open while the locks of all others expire, and then during many probes that succeed.
// On a slow cluster the probes take longer, and so the call gets more time. Together that is at least 10 s: client-go
// sleeps for at most 3 s between two attempts, and gives a read up after 20 s.
const (
	expiryMS   = 3 * lifetimeMS // by PD's clock, as for locks
	probes     = 28
	probePause = 250 * time.Millisecond
)

// standstill describes an open call that has no other transaction to wait for.
type standstill struct {
	step     int // the number of the call's step; 0: there is no such call
	requests int // how many requests the other transactions have sent, which includes the renewals of their locks
}

// stuckWatch counts the probes that succeed during one standstill.
type stuckWatch struct {
	last    standstill
	sinceMS int64
	served  int
}

// isStuck takes one observation at PD's time `nowMS`. It starts anew after any progress, and after a failed probe.
func (w *stuckWatch) isStuck(now standstill, nowMS int64, probe func() error) bool {
	fresh := stuckWatch{last: now, sinceMS: nowMS}
	if now.step == 0 || now != w.last {
		*w = fresh
	} else if nowMS-w.sinceMS >= expiryMS {
		w.served++
		if probe() != nil {
			*w = fresh
		}
	}
	return w.served >= probes
}

// awaitCalls returns nil when all pending calls have returned. If a call is stuck, it returns the outcomes so far.
func (r *run) awaitCalls() []Outcome {
	done := make(chan struct{})
	go func() {
		r.pending.Wait()
		close(done)
	}()
	var watch stuckWatch
	for {
		select {
		case <-done:
			return nil
		case <-time.After(probePause):
		}
		ts, err := r.client.GetTimestamp(forever)
		if err != nil {
			watch = stuckWatch{}
		} else if watch.isStuck(r.standstill(), oracle.ExtractPhysical(ts), r.probe) && r.standstill() == watch.last {
			return r.outcomesWithStuck(watch.last.step)
		}
	}
}

// standstill returns the first open call beside which all other transactions have ended.
func (r *run) standstill() standstill {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, step := range r.program.withClosing() {
		isOpen := r.outcomes[i].Began > 0 && r.outcomes[i].Ended == 0
		if requests, haveEnded := r.othersThan(step.Txn); isOpen && haveEnded && isCoveredByProbes(step) {
			return standstill{i + 1, requests}
		}
	}
	return standstill{}
}

// othersThan returns how many requests the other transactions have sent, and whether they have all ended.
func (r *run) othersThan(own int) (requests int, haveEnded bool) {
	for number, t := range r.txns {
		if number == own {
			continue
		}
		select {
		case <-t.last:
			requests += t.faults.sentRequests()
		default:
			return 0, false
		}
	}
	return requests, true
}

// isCoveredByProbes reports whether a step needs only the leaders of the program's keys. The other steps may wait for
// a store that is down, or for the locks of another program.
func isCoveredByProbes(step Step) bool {
	mayAskFollower := step.Mode == "stale" || strings.HasSuffix(step.Mode, "follower")
	return !mayAskFollower && step.Call != "repeat" && !strings.HasPrefix(step.Call, "open")
}

// probe writes next to each key, which shows that its region serves.
func (r *run) probe() error {
	for _, key := range r.keys(allKeys) {
		if err := r.putAlone(append(key, "/probe"...), "probe"); err != nil {
			return err
		}
	}
	return nil
}

// outcomesWithStuck returns a copy of the outcomes in which the step with this number is stuck.
func (r *run) outcomesWithStuck(number int) []Outcome {
	r.mu.Lock()
	defer r.mu.Unlock()
	outcomes := slices.Clone(r.outcomes)
	now := int64(time.Since(r.began))
	for i, out := range outcomes {
		if out.Began == 0 {
			outcomes[i] = Outcome{Status: "fail", Error: "the call did not begin", Began: now, Ended: now}
		} else if out.Ended == 0 {
			outcomes[i] = Outcome{Status: "info", Error: "the call is still open", Began: out.Began, Ended: now}
		}
	}
	outcomes[number-1].Stuck = true
	return outcomes
}
