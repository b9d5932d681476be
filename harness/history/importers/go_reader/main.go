// Program reader turns a history in JSON lines or EDN into the columns that quorumquake's checkers read. It does what
// the readers in harness/history/ and the encoders do in Python, but several times faster.
//
// It only reads what it fully understands. If it gives up, Python reads the file from its beginning, so errors, warnings
// and rare forms have one place.
package main

import (
	"io"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
)

var blockSize = 1 << 20 // a chunk has the entries of one block

// about describes the columns of an encoder in Python.
type about struct {
	name              string
	version           int
	ofEntries, ofRows []string
}

// encoder makes the columns of one kind of history.
type encoder interface {
	about() about
	// add reads the value of an entry and adds its numbers to the chunk.
	add(e *entry, value *scanner, to *chunk)
}

// call is the transaction or the change of a register that a process has invoked last.
type call struct {
	isOpen  bool
	asked   []microOp
	written register
}

type calls map[int64]*call

// of returns the call that an entry opens or closes.
func (c calls) of(e *entry) *call {
	found := c[e.process]
	if found == nil {
		found = &call{}
		c[e.process] = found
	}
	if found.isOpen = !found.isOpen; found.isOpen != (e.kind == invoke) {
		refuse()
	} else if !found.isOpen && len(c) > 1<<12 { // some histories have a process for each operation
		delete(c, e.process)
	}
	return found
}

var encoders = map[string]func(syntax) encoder{
	"list-append": func(form syntax) encoder { return newTxns("list-append", "append", form) },
	"rw-register": func(form syntax) encoder { return newTxns("rw-register", "w", form) },
	"register":    func(syntax) encoder { return &registers{names: names{numbers: map[string]token{}}, calls: calls{}} },
}

// main reads the history that is the standard input, and writes its chunks in the format of columns.bin to the standard
// output. The arguments are ENCODER BLOCK SKIPPED for JSON lines, and also START for EDN. It reads BLOCK bytes at once.
// The text begins after SKIPPED bytes, and its first entry START bytes later.
func main() {
	runtime.GOMAXPROCS(1)   // further threads would only look for work
	debug.SetGCPercent(400) // the heap is small
	if len(os.Args) < 4 || encoders[os.Args[1]] == nil {
		os.Exit(2)
	}
	form, start := json, int64(0)
	if len(os.Args) > 4 {
		form, start = edn, argument(4)
	}
	blockSize = int(argument(2))
	history := io.NewSectionReader(os.Stdin, argument(3), math.MaxInt64/2)
	if newEntries(encoders[os.Args[1]](form), form).readAll(history, start, os.Stdout) != nil {
		os.Exit(1)
	}
}

func argument(place int) int64 {
	number, err := strconv.ParseInt(os.Args[place], 10, 64)
	if err != nil {
		os.Exit(2)
	}
	return number
}
