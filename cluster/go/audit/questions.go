package audit

import (
	"fmt"
	"time"

	"github.com/tinylib/msgp/msgp"
)

// Fields is a map in msgpack.
type Fields = map[string]any

// Question is what the harness asks the tap.
type Question struct {
	Ask          string // open, transaction, snapshot, raw, timestamp or breaches
	TS, commitTS uint64
	since        moment // the mark of a report from before the operation began
	Outcome      string // committed, failed or rolled-back, as the driver has said
	isWrite      bool   // of a raw call
	keys, values [][]byte
	Linger       time.Duration
}

// DecodeQuestion reads a question in msgpack.
func DecodeQuestion(data []byte) (Question, error) {
	given, _, err := msgp.ReadMapStrIntfBytes(data, nil)
	number := func(name string) uint64 {
		signed, _ := given[name].(int64)
		unsigned, _ := given[name].(uint64)
		return max(uint64(signed), unsigned)
	}
	list := func(name string) (all [][]byte) {
		items, _ := given[name].([]any)
		for _, item := range items {
			value, _ := item.([]byte)
			all = append(all, value)
		}
		return all
	}
	q := Question{
		TS: number("ts"), commitTS: number("commit_ts"), since: number("since"), isWrite: given["call"] == "write",
		keys: list("keys"), values: list("values"),
		Linger: time.Duration(number("linger_ms")) * time.Millisecond,
	}
	q.Ask, _ = given["ask"].(string)
	q.Outcome, _ = given["outcome"].(string)
	return q, err
}

// Answer answers a question, and adds the new breaches.
func (l *Ledger) Answer(q Question) (*Report, error) {
	defer l.enter()()
	report := &Report{Fields: Fields{"mark": l.now}}
	switch q.Ask {
	case "open":
		l.linger = q.Linger
	case "transaction":
		l.reportReader(q, report)
		l.reportEnd(q, report)
	case "snapshot":
		l.reportReader(q, report)
	case "raw":
		l.reportRaw(q, report)
	case "timestamp":
		at, _ := l.pd.granted.Get(q.TS)
		report.Fields["seen"], report.Fields["complete"] = at > q.since, at > q.since || l.pd.isStale(q.TS, q.since)
		if at <= q.since {
			report.Fields["grant"] = l.pd.grant(q.TS, q.since)
		}
	case "breaches":
	default:
		return nil, fmt.Errorf("the tap does not know the question %q", q.Ask)
	}
	l.reportBreaches(report)
	return report, nil
}
