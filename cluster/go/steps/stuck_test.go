package steps

import (
	"errors"
	"testing"
)

func TestACallIsStuckOnlyIfNothingElseExplainsIt(t *testing.T) {
	for name, each := range map[string]struct {
		step, renewEvery, failEvery int
		pauseMS                     int64
		isStuck                     bool
	}{
		"nothing moves":         {step: 1, pauseMS: 250, isStuck: true},
		"no call is open alone": {pauseMS: 250},
		"a lock is renewed":     {step: 1, pauseMS: 250, renewEvery: 30},
		"some probes fail":      {step: 1, pauseMS: 250, failEvery: 30},
		"the clock of PD stops": {step: 1},
	} {
		var watch stuckWatch
		now := standstill{step: each.step}
		isStuck := false
		for i := 1; i < 200 && !isStuck; i++ {
			if each.renewEvery > 0 {
				now.requests = i / each.renewEvery
			}
			isStuck = watch.isStuck(now, int64(i)*each.pauseMS, func() error {
				if each.failEvery > 0 && i%each.failEvery == 0 {
					return errors.New("no leader")
				}
				return nil
			})
		}
		if isStuck != each.isStuck {
			t.Errorf("%s: want %v", name, each.isStuck)
		}
	}
}

func TestAStandstillNeedsTheEndOfAllOtherTransactions(t *testing.T) {
	steps := []Step{{1, "put", "a", ""}, {0, "get", "a", "follower"}, {0, "get", "a", ""}}
	ended := make(chan struct{})
	r := &run{program: Program{Steps: steps}, txns: map[int]*txn{1: {faults: newFaults(), last: ended}}}
	r.outcomes = []Outcome{{Status: "ok", Began: 1, Ended: 2}, {Began: 3}, {Began: 4}, {}}
	if found := r.standstill(); found.step != 0 {
		t.Errorf("step %d may wait for the open transaction", found.step)
	}
	close(ended)
	if found := r.standstill(); found.step != 3 {
		t.Errorf("want the read from the leader, got step %d", found.step)
	}
	for i, status := range []string{"ok", "info", "info", "fail"} {
		if out := r.outcomesWithStuck(3)[i]; out.Status != status || out.Stuck != (i == 2) {
			t.Errorf("step %d: %+v", i+1, out)
		}
	}
}
