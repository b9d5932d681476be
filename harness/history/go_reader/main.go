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

// encoder makes the columns of one kind of history, as version 1 of the encoder with this name does in Python.
type encoder struct {
	name              string
	ofEntries, ofRows []string
	add               func(e *entry, value *scanner, to *chunk) // reads the value of an entry, and adds its numbers
}

// call is the transaction or the change of a register that a process has invoked.
type call struct {
	process int64
	isOpen  bool
	asked   []microOp
	written register
}

// calls has the open calls. Nearly all are in a table, which is faster than a map.
type calls struct {
	table  [1024]call
	others map[int64]*call // those whose place in the table was taken
}

// of returns the call that an entry opens or closes.
func (c *calls) of(e *entry) *call {
	found := &c.table[e.process&1023]
	if other := c.others[e.process]; other != nil {
		found = other
		delete(c.others, e.process)
	} else if found.isOpen && found.process != e.process {
		found = &call{}
		c.others[e.process] = found
	}
	if found.process, found.isOpen = e.process, !found.isOpen; found.isOpen != (e.kind == invoke) {
		refuse()
	}
	return found
}

var encoders = map[string]func(syntax) encoder{
	"list-append": func(form syntax) encoder { return newTxns("list-append", "append", form) },
	"rw-register": func(form syntax) encoder { return newTxns("rw-register", "w", form) },
	"register":    newRegisters,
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
