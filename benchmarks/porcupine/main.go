// Checks a history of registers with Porcupine: reads, writes and cas as JSON lines, with [key, value] as values.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math"
	"os"

	"github.com/anishathalye/porcupine"
)

type entry struct {
	Type    string
	F       string
	Process int
	Value   [2]json.RawMessage
}

type input struct {
	f        string
	key      string
	old, new int // 0: nil
}

type output struct {
	value   int
	unknown bool
}

func number(text json.RawMessage) int {
	value := 0 // also for null
	if err := json.Unmarshal(text, &value); err != nil {
		panic(err)
	}
	return value
}

func inputOf(e entry) input {
	in := input{f: e.F, key: string(e.Value[0])}
	switch e.F {
	case "write":
		in.new = number(e.Value[1])
	case "cas":
		var pair [2]json.RawMessage
		if err := json.Unmarshal(e.Value[1], &pair); err != nil {
			panic(err)
		}
		in.old, in.new = number(pair[0]), number(pair[1])
	}
	return in
}

var model = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		keys := map[string][]porcupine.Operation{}
		for _, op := range history {
			key := op.Input.(input).key
			keys[key] = append(keys[key], op)
		}
		parts := make([][]porcupine.Operation, 0, len(keys))
		for _, part := range keys {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return 0 },
	Step: func(state, in, out any) (bool, any) {
		now, i, o := state.(int), in.(input), out.(output)
		switch i.f {
		case "read":
			return o.unknown || o.value == now, now
		case "write":
			return true, i.new
		default:
			return i.old == now, i.new
		}
	},
}

func main() {
	file, err := os.Open(os.Args[1])
	if err != nil {
		panic(err)
	}
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	var history []porcupine.Operation
	begun := map[int]int{} // process: its open operation
	for at := int64(0); lines.Scan(); at++ {
		var e entry
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			panic(err)
		}
		if e.Type == "invoke" {
			begun[e.Process] = len(history)
			open := porcupine.Operation{ClientId: e.Process, Input: inputOf(e), Call: at, Output: output{unknown: true}, Return: math.MaxInt64}
			history = append(history, open)
			continue
		}
		op := &history[begun[e.Process]]
		switch e.Type {
		case "ok":
			op.Return = at
			if e.F == "read" {
				op.Output = output{value: number(e.Value[1])}
			}
		case "fail":
			op.Input = input{f: "read", key: op.Input.(input).key} // without effect
			op.Return = at
		}
	}
	if !porcupine.CheckOperations(model, history) {
		fmt.Println("not linearizable")
		os.Exit(1)
	}
	fmt.Println("linearizable")
}
