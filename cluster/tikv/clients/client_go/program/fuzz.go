package main

import (
	"encoding/json"
	"io"
	"os"

	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"quorumquake.invalid/client-go/steps"
)

// The options for `quorumquake fuzz`. With a prefix, this program carries out whole programs instead of requests.
var (
	fuzzPrefix string
	ownCluster bool
)

// interpret reads programs from the standard input, and writes a line of JSON with the outcomes of each.
func interpret(pd []string) error {
	interpreter, err := steps.Connect(pd, fuzzPrefix, ownCluster, clientOptions...)
	if err != nil {
		return err
	}
	interpreter.Witness = func(t *transaction.KVTxn) func() bool {
		w := &witness{leads: func(*tikvrpc.Request) bool { return true }}
		t.SetRPCInterceptor(w)
		return w.mayHaveCommitted
	}
	for in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); ; {
		var program steps.Program
		if err = in.Decode(&program); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		var answer any
		if answer, err = interpreter.Run(program); err != nil {
			answer = oneLine(err)
		}
		if err = out.Encode(answer); err != nil {
			return err
		}
	}
}
