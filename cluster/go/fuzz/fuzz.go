// Package fuzz serves `quorumquake fuzz`: it gives each program to package steps, and watches its commits (witness).
package fuzz

import (
	"encoding/json"
	"io"

	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/steps"
	"quorumquake.invalid/client-go/witness"
)

// Interpret reads programs until the input ends, and writes a line of JSON with the outcomes of each. They write only
// below the prefix, and change regions only in our own cluster.
func Interpret(
	in io.Reader, out io.Writer, pd []string, settings access.Settings, prefix string, ownCluster bool,
) error {
	interpreter, err := steps.Connect(pd, prefix, ownCluster, settings.TxnOptions()...)
	if err != nil {
		return err
	}
	interpreter.Witness = func(t *transaction.KVTxn) func() bool {
		w := &witness.Witness{Leads: func(*tikvrpc.Request) bool { return true }}
		t.SetRPCInterceptor(w)
		return w.MayHaveCommitted
	}
	for programs, answers := json.NewDecoder(in), json.NewEncoder(out); ; {
		var program steps.Program
		if err = programs.Decode(&program); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		var answer any
		if answer, err = interpreter.Run(program); err != nil {
			answer = protocol.OneLine(err)
		}
		if err = answers.Encode(answer); err != nil {
			return err
		}
	}
}
