// Package tap is a proxy between another library's driver and the cluster. It injects the faults of single requests,
// and shows package audit what the library really sends and receives. The harness asks it from
// cluster/tikv/clients/tap.
package tap

import (
	"errors"

	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/audit"
	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/trace"
)

// A Tap passes the calls of one driver on.
type Tap struct {
	fronts fronts
	book   *audit.Ledger
	board  *faults.Switchboard
	tracer *trace.Tracer
}

// New returns a tap that injects the faults of a switchboard. It traces the requests unless the buffer is nil.
func New(board *faults.Switchboard, buffer *trace.Buffer) *Tap {
	t := &Tap{book: audit.NewLedger(), board: board, tracer: trace.NewTracer(buffer, true)}
	t.fronts.handle = t.handle
	return t
}

// Ask answers the question in r.Keys[0] with a report in the reply's values[0]. It never waits for a server. The report
// for `open` has the addresses at which the driver reaches these members of PD.
func (t *Tap) Ask(members []string, r *protocol.Request, answer *protocol.Reply) error {
	if len(r.Keys) != 1 {
		return errors.New("the tap takes one question")
	}
	q, err := audit.DecodeQuestion(r.Keys[0])
	if err != nil {
		return err
	}
	var addresses []any
	if q.Ask == "open" {
		for _, member := range members {
			address, err := t.fronts.addressFor(member)
			if err != nil {
				return err
			}
			addresses = append(addresses, address)
		}
	}
	report, err := t.book.Answer(q)
	if err != nil {
		return err
	}
	report.Add("addresses", addresses...)
	encoded, err := msgp.AppendIntf(nil, report.Fields)
	answer.Values, answer.Faults = [][]byte{encoded}, report.Faults
	return err
}
