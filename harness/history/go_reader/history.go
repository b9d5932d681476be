package main

import (
	"bytes"
	"fmt"
	"io"
)

const maxEntry = 1 << 18 // bytes behind a block, within which its last entry must end

// readAll writes the entries from the byte start on, up to the first text that it does not fully understand. The last
// line has 1 if the indices have gaps, and the start and the end of each entry that Python must look at.
func (all *entries) readAll(history io.ReaderAt, start int64, out io.Writer) error {
	s, buffer := &scanner{syntax: all.nothing.syntax}, make([]byte, blockSize+maxEntry+padding)
	all.chunk.start, all.chunk.end = start, start
	for isMore := true; isMore; {
		count, _ := history.ReadAt(buffer[:blockSize+maxEntry], all.chunk.end) // Python meets an error again
		s.text, s.at = buffer[:count+padding], 0
		clear(s.text[count:])
		isMore = attempt(func() {
			for s.at < blockSize {
				all.next(s)
			}
		})
		if err := all.chunk.write(out); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintln(out, all.gaps, all.noted)
	return err
}

// next reads an entry and adds it to the chunk. JSON lines must be as the harness records them.
func (all *entries) next(s *scanner) {
	const required = indexKey | timeKey | beforeValue
	e, start, time := &all.entry, s.at, all.entry.time
	if s.isEDN {
		for s.space(); s.text[s.at] == ';'; s.space() {
			s.at += bytes.IndexAny(s.text[s.at:], "\n\x00")
		}
		s.word("#jepsen.history.Op")
	}
	all.read(s)
	if s.isEDN {
		all.checkEDN(e, all.chunk.end, s.at-start)
	} else if !s.accept('\n') && s.text[s.at] != 0 || e.keys&required != required ||
		e.index != all.count || e.time < time || e.process == nemesis && e.kind != info {
		refuse()
	}
	all.chunk.addEntry(e, s.at-start)
	all.count++
}

// checkEDN does what Plain in harness/history/importers/records.py does. Python decides what another field may mean:
// it gets the first entry with a time that has the field, and the first one without.
func (all *entries) checkEDN(e *entry, at int64, length int) {
	isGap := e.index > all.lastIndex+1 && all.lastIndex != unset
	switch {
	case e.keys&(processKey|typeKey) != processKey|typeKey || e.time < unset,
		e.keys&fKey == 0 && e.process == nemesis, // of a client, the encoder has seen that it is a transaction
		e.index != unset && e.index <= all.lastIndex,
		isGap && e.index == all.count: // some entries have no index; Python sees such a gap only within a block
		refuse()
	case isGap:
		all.gaps = 1
	}
	all.lastIndex = max(all.lastIndex, e.index)
	if e.process == nemesis {
		e.kind = info
		return
	}
	for _, name := range e.others {
		if field := (otherField{name, e.time == unset}); !all.fields[field] {
			all.fields[field], all.noted = true, append(all.noted, at, at+int64(length))
		}
	}
}
