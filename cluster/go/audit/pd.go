package audit

import (
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/oracle"

	"quorumquake.invalid/client-go/recent"
)

const keptTimestamps = 100_000 // at least

// pdFacts is what the tap has seen of PD.
type pdFacts struct {
	granted   recent.Map[uint64, moment] // when each timestamp went to the driver
	droppedAt moment                     // of the newest forgotten timestamp
	waiting   map[*PDCall]bool
	troubleAt moment // when a call last failed
}

// PDCall is a call or a stream to PD.
type PDCall struct {
	unanswered int
	hasEnded   bool
}

// AskPD notes a request of a call.
func (l *Ledger) AskPD(call *PDCall) {
	defer l.enter()()
	if call.unanswered++; call.unanswered == 1 && !call.hasEnded {
		l.pd.waiting[call] = true
	}
}

// HearPD notes an answer, and the timestamps that it grants. It names the highest of them.
func (l *Ledger) HearPD(call *PDCall, answer *pdpb.TsoResponse) {
	defer l.enter()()
	if call.unanswered--; call.unanswered <= 0 {
		delete(l.pd.waiting, call)
	}
	highest := oracle.ComposeTS(answer.Timestamp.GetPhysical(), answer.Timestamp.GetLogical())
	for i := range uint64(answer.Count) {
		for _, at := range l.pd.granted.Use(highest-i, l.now) {
			l.pd.droppedAt = max(l.pd.droppedAt, at)
		}
	}
}

// EndPD notes the end of a call.
func (l *Ledger) EndPD(call *PDCall, hasFailed bool) {
	defer l.enter()()
	call.hasEnded = true
	delete(l.pd.waiting, call)
	if hasFailed {
		l.pd.troubleAt = l.now
	}
}

// isStale reports whether it is certain that PD has not given a timestamp to the driver after a moment. It ignores the
// order of timestamps, so that a PD that goes back is not taken for a mistake of the library.
func (p *pdFacts) isStale(ts uint64, after moment) bool {
	if at, ok := p.granted.Get(ts); ok {
		return at < after
	}
	isWatched := p.granted.Len() > 0
	return isWatched && p.droppedAt <= after
}

// hasAnsweredAll reports whether no call has failed after a moment, and none waits.
func (p *pdFacts) hasAnsweredAll(after moment) bool {
	return p.troubleAt < after && len(p.waiting) == 0
}
