package relay

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"quorumquake.invalid/client-go/transcript"
)

// A rule holds at most this many bytes at a time, and loses further messages.
const mostHeld = 256 << 20

// A rule is a RaftRule of cluster/api/raft.py, which explains the fields.
type rule struct {
	ID       int
	Action   string
	Links    [][2]string
	Region   uint64
	Messages []string
	Percent  int
	DelayMs  int `json:"delay_ms"`
	After    string
	Family   []uint64

	tally     tally
	held      []heldMessage // the oldest first
	heldBytes int
}

// A tally is a RaftTally of harness/history/raft_tally.py.
type tally struct {
	Lost    map[string]int `json:"lost,omitempty"`
	Held    map[string]int `json:"held,omitempty"`
	Trigger *sighting      `json:"trigger,omitempty"`
}

type sighting struct {
	Region   uint64 `json:"region"`
	Sender   string `json:"sender"`
	Receiver string `json:"receiver"`
}

type heldMessage struct {
	size    int
	release func()
}

type fate = transcript.Fate

const (
	passed = transcript.Passed
	lost   = transcript.Lost
	held   = transcript.Held
)

// rules has the rules in force, for all links. So a trigger on one link holds the others from the same moment on.
type rules struct {
	mu   sync.Mutex
	list []*rule
}

func (r *rules) add(added *rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	added.tally = tally{Lost: map[string]int{}, Held: map[string]int{}}
	r.list = append(r.list, added)
}

func (r *rules) areEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.list) == 0
}

// find returns the rule with this id, or else an empty rule that is not in force. Its caller holds the lock.
func (r *rules) find(id int) *rule {
	if at := slices.IndexFunc(r.list, func(each *rule) bool { return each.ID == id }); at >= 0 {
		return r.list[at]
	}
	return &rule{}
}

// look returns what a rule has done so far; nothing if there is no such rule.
func (r *rules) look(id int) tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	done := r.find(id).tally
	return tally{maps.Clone(done.Lost), maps.Clone(done.Held), done.Trigger}
}

// suspend lets further messages pass a rule. It keeps those that it holds, so they arrive after newer ones.
func (r *rules) suspend(id int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.find(id).Percent = 0
}

// remove ends a rule, releases the messages that it holds, and returns what it has done.
func (r *rules) remove(id int) tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	ended := r.find(id)
	for len(ended.held) > 0 {
		ended.releaseOldest()
	}
	r.list = slices.DeleteFunc(r.list, func(each *rule) bool { return each == ended })
	return ended.tally
}

// decide applies the oldest rule that matches a message. If the message is held, `release` is called once when it may
// go on; `release` must not block.
func (r *rules) decide(m message, release func()) fate {
	r.mu.Lock()
	defer r.mu.Unlock()
	decided := r.apply(m, release)
	if m.record != nil {
		m.record(decided) // under the lock, so that the release cannot come first
	}
	return decided
}

func (r *rules) apply(m message, release func()) fate {
	for _, each := range r.list {
		each.watch(m)
		each.adopt(m)
	}
	at := slices.IndexFunc(r.list, func(each *rule) bool { return each.matches(m) && rand.IntN(100) < each.Percent })
	if at < 0 {
		return passed
	}
	found := r.list[at]
	if found.Action == "lose" || !found.mayHold(m) {
		found.tally.Lost[m.names[0]]++
		return lost
	}
	found.tally.Held[m.names[0]]++
	found.held = append(found.held, heldMessage{m.size, release})
	found.heldBytes += m.size
	if found.Action == "delay" {
		time.AfterFunc(time.Duration(found.DelayMs)*time.Millisecond, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			found.releaseOldest() // timers may overtake each other, and the messages should not
		})
	}
	return held
}

// watch records the message as the rule's trigger, if the rule still waits for such a message.
func (r *rule) watch(m message) {
	if r.tally.Trigger == nil && slices.Contains(m.names, r.After) && r.coversRegion(m) {
		if r.Region == 0 {
			r.Region = m.regions[0]
		}
		r.tally.Trigger = &sighting{r.Region, m.from, m.to}
	}
}

// adopt adds the regions that split off the rule's family. A split is replicated before they can send anything.
func (r *rule) adopt(m message) {
	for _, region := range m.born {
		if r.isInFamily(m.regions[0]) && !r.isInFamily(region) {
			r.Family = append(r.Family, region)
		}
	}
}

func (r *rule) isInFamily(region uint64) bool {
	return slices.Contains(r.Family, region)
}

func (r *rule) coversRegion(m message) bool {
	if len(r.Family) > 0 {
		return slices.ContainsFunc(m.regions, r.isInFamily)
	}
	return r.Region == 0 || slices.Contains(m.regions, r.Region)
}

func (r *rule) matches(m message) bool {
	if (r.After != "" && r.tally.Trigger == nil) || !r.coversRegion(m) {
		return false
	}
	// One CheckLeader speaks for all regions of a store, so it does not count among the messages of one region.
	if !r.names(m) && (len(r.Messages) > 0 || m.names[0] == checkLeader) {
		return false
	}
	return slices.ContainsFunc(r.Links, func(ends [2]string) bool {
		return r.standsFor(ends[0], m.from) && r.standsFor(ends[1], m.to)
	})
}

func (r *rule) names(m message) bool {
	return slices.ContainsFunc(m.names, func(name string) bool { return slices.Contains(r.Messages, name) })
}

func (r *rule) standsFor(end, store string) bool {
	if trigger := r.tally.Trigger; trigger != nil {
		if (end == "sender" && store == trigger.Sender) || (end == "receiver" && store == trigger.Receiver) {
			return true
		}
	}
	return end == "*" || end == store
}

// mayHold returns false for a message that the rule must lose instead of holding it.
func (r *rule) mayHold(m message) bool {
	// These two elect a leader inside the old leader's lease. If they are late, even a sound TiKV may read stale data.
	overridesLease := m.names[0] == timeoutNow || m.names[0] == transferVote
	return (!overridesLease || r.names(m)) && r.heldBytes+m.size <= mostHeld
}

func (r *rule) releaseOldest() {
	if len(r.held) > 0 {
		r.held[0].release()
		r.heldBytes -= r.held[0].size
		r.held[0] = heldMessage{}
		r.held = r.held[1:]
	}
}
