package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/relay"
)

// wire stands between the driver of another library and the cluster. It injects the faults of single requests, and
// tells the harness what the library has really sent and received (cluster/tikv/clients/wire).
type wire struct {
	fronts relay.Fronts
	book   *ledger
	tracer *tracer
}

var theWire = newWire()

func newWire() *wire {
	w := &wire{book: newLedger()}
	w.fronts.Handle = w.handle
	return w
}

// wireFields is a map in msgpack.
type wireFields = map[string]any

// question is what the harness asks the wire.
type question struct {
	ask          string // open, transaction, snapshot, raw, timestamp or breaches
	ts, commitTS uint64
	since        moment // the mark of a report from before the operation began
	outcome      string // committed, failed or rolled-back, as the driver has said
	isWrite      bool   // of a raw call
	keys, values [][]byte
	linger       time.Duration
}

func decodeQuestion(data []byte) (question, error) {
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
	q := question{
		ts: number("ts"), commitTS: number("commit_ts"), since: number("since"), isWrite: given["call"] == "write",
		keys: list("keys"), values: list("values"),
		linger: time.Duration(number("linger_ms")) * time.Millisecond,
	}
	q.ask, _ = given["ask"].(string)
	q.outcome, _ = given["outcome"].(string)
	return q, err
}

// askWire answers the question in r.keys[0] with a report in the reply's values[0]. It never waits for a server.
func (c *client) askWire(_ context.Context, r *request, answer *reply) error {
	if len(r.keys) != 1 {
		return errors.New("the wire takes one question")
	}
	q, err := decodeQuestion(r.keys[0])
	if err != nil {
		return err
	}
	report, err := theWire.answer(q, c.addresses)
	if err != nil {
		return err
	}
	encoded, err := msgp.AppendIntf(nil, report.fields)
	answer.values, answer.faults = [][]byte{encoded}, report.faults
	return err
}

func (w *wire) answer(q question, members []string) (*wireReport, error) {
	l := w.book
	defer l.enter()()
	report := &wireReport{fields: wireFields{"mark": l.now}}
	switch q.ask {
	case "open":
		l.linger = q.linger
		for _, member := range members {
			address, err := w.fronts.AddressFor(member)
			if err != nil {
				return nil, err
			}
			report.add("addresses", address)
		}
	case "transaction":
		l.reportReader(q, report)
		l.reportEnd(q, report)
	case "snapshot":
		l.reportReader(q, report)
	case "raw":
		l.reportRaw(q, report)
	case "timestamp":
		at, _ := l.pd.granted.get(q.ts)
		report.fields["seen"], report.fields["complete"] = at > q.since, at > q.since || l.pd.isStale(q.ts, q.since)
	case "breaches":
	default:
		return nil, fmt.Errorf("the wire does not know the question %q", q.ask)
	}
	l.reportBreaches(report)
	return report, nil
}
