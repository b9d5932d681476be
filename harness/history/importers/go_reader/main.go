// Program reader turns a history in JSON lines or EDN into the columns that quorumquake's checkers read. It does what
// the readers in harness/history/ and the encoders do in Python, but several times faster.
//
// It only reads what it fully understands. If it gives up, Python reads the file from its beginning, so errors, warnings
// and rare forms have one place.
package main

import (
	"errors"
	"io"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
)

// errUnusual means that Python must read the history.
var errUnusual = errors.New("this history is unusual")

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
	// keep confirms the last entry.
	keep()
	// undo forgets the entry after that, also if add has refused it.
	undo()
}

var encoders = map[string]func(syntax) encoder{
	"list-append": func(form syntax) encoder { return newTxns("list-append", "append", form) },
	"rw-register": func(form syntax) encoder { return newTxns("rw-register", "w", form) },
	"register":    func(syntax) encoder { return newRegisters() },
}

// main reads the history that is the standard input, and writes its chunks in the format of columns.bin to the standard
// output. The exit code is 0 if it has read everything. The arguments are
//
//	ENCODER BLOCK SKIPPED                 for JSON lines
//	ENCODER BLOCK SKIPPED START ANSWERS   for EDN
//
// It reads BLOCK bytes at once. The text begins after SKIPPED bytes, and its first entry START bytes later. ANSWERS is
// the file descriptor on which Python answers.
func main() {
	runtime.GOMAXPROCS(1)   // further threads would only look for work
	debug.SetGCPercent(400) // the heap is small
	if len(os.Args) != 4 && len(os.Args) != 6 || encoders[os.Args[1]] == nil {
		os.Exit(2)
	}
	kind := encoders[os.Args[1]]
	blockSize = int(argument(2))
	history := io.NewSectionReader(os.Stdin, argument(3), math.MaxInt64/2)
	var err error
	if len(os.Args) == 4 {
		err = readJSON(history, os.Stdout, newEntries(kind(json), json))
	} else {
		answers := os.NewFile(uintptr(argument(5)), "answers")
		err = readEDN(history, argument(4), os.Stdout, answers, newEntries(kind(edn), edn))
	}
	if err != nil {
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
