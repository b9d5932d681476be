// Program reader turns a history in JSON lines into the columns that quorumquake's checkers read. It does what
// harness/history/format.py and the encoders do in Python, but several times faster.
//
// It only reads what it fully understands, and gives up at the first line that is wrong or unusual. Then Python reads
// the file from its beginning, so errors, warnings and rare forms have one place.
package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"runtime/debug"
	"slices"
)

// errUnusual means that Python must read the history.
var errUnusual = errors.New("this history is unusual")

const (
	blockSize = 1 << 20 // a chunk has the lines of one block
	maxLine   = 8 << 20 // below the limit of Python
)

// about describes the columns of an encoder in Python.
type about struct {
	name           string
	version        int
	fields, ofRows []string
}

// encoder makes the columns of one kind of history.
type encoder interface {
	about() about
	// add reads the value of an entry and adds its numbers to the chunk.
	add(e *entry, value *scanner, to *chunk)
}

var encoders = map[string]func() encoder{
	"list-append": func() encoder { return newTxns("list-append", "append") },
	"rw-register": func() encoder { return newTxns("rw-register", "w") },
	"register":    func() encoder { return newRegisters() },
}

// main reads the history that is the standard input, and writes its chunks in the format of columns.bin to the standard
// output. Its argument names the encoder. The exit code is 0 if it has read everything.
func main() {
	debug.SetGCPercent(400) // the heap is small
	if len(os.Args) != 2 || encoders[os.Args[1]] == nil {
		os.Exit(2)
	}
	if err := write(os.Stdin, os.Stdout, encoders[os.Args[1]]()); err != nil {
		os.Exit(1)
	}
}

func write(history io.ReaderAt, out io.Writer, kind encoder) (err error) {
	defer func() {
		if problem := recover(); problem != nil {
			if _, isUnusual := problem.(unusual); !isUnusual {
				panic(problem)
			}
			err = errUnusual
		}
	}()
	lines := newLines(kind)
	var text []byte // begins with the rest of the block before
	for at := int64(0); ; {
		known := len(text)
		text = slices.Grow(text, blockSize)
		count, err := history.ReadAt(text[known:known+blockSize], at)
		if err != nil && err != io.EOF {
			return err
		}
		at += int64(count)
		text = text[:known+count]
		end := bytes.LastIndexByte(text[known:], '\n') + 1
		switch {
		case count == 0 && len(text) == 0:
			return nil
		case count == 0: // the last line has no line break
			end = len(text)
		case end > 0:
			end += known
		case len(text) > maxLine:
			return errUnusual
		default:
			continue
		}
		if err := lines.write(out, text[:end]); err != nil {
			return err
		}
		text = text[:copy(text, text[end:])]
	}
}
