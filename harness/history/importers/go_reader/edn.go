package main

import (
	"encoding/binary"
	"io"
)

// ednReader reads Jepsen's histories. It asks Python about each entry that it does not fully understand, and about the
// end of the history; harness/history/importers/native_edn.py describes the questions and the answers.
type ednReader struct {
	*entries
	out       io.Writer
	answers   io.Reader
	lastIndex int64
	hasGaps   bool
}

// readEDN reads the entries from the byte start on.
func readEDN(history io.ReaderAt, start int64, out io.Writer, answers io.Reader, all *entries) error {
	r := &ednReader{entries: all, out: out, answers: answers, lastIndex: unset}
	s, buffer := &scanner{syntax: edn}, make([]byte, blockSize+padding)
	all.chunk.start, all.chunk.end = start, start
	for isMore := true; isMore; {
		base := all.chunk.end
		count, err := history.ReadAt(buffer[:blockSize], base)
		if err != nil && err != io.EOF {
			return err
		}
		s.text = buffer[:count+padding]
		clear(s.text[count:])
		for isMore && all.chunk.end-base <= int64(count) {
			s.at = int(all.chunk.end - base)
			attempt(func() { r.readUsual(s) })
			all.undo()
			if s.at > count-padding && all.chunk.end > base {
				break // the block may end within the entry
			}
			if isMore, err = r.ask(); err != nil {
				return err
			}
		}
		if err := all.chunk.write(out); err != nil {
			return err
		}
	}
	return nil
}

// readUsual reads entries until it refuses one.
func (r *ednReader) readUsual(s *scanner) {
	for {
		start := s.at
		s.space()
		s.word("#jepsen.history.Op")
		r.read(s)
		r.add(s.at - start)
	}
}

// add checks the entry as Plain in harness/history/importers/records.py does, and keeps it.
func (r *ednReader) add(length int) {
	e := &r.entry
	isClient := e.process != nemesis
	isGap := e.index > r.lastIndex+1 && r.lastIndex != unset
	switch {
	case e.keys&(processKey|typeKey) != processKey|typeKey || e.time < unset:
		refuse()
	case e.keys&fKey == 0 && !isClient: // of a client, the encoder has seen that it is a transaction
		refuse()
	case isClient && (e.hasNewField || e.hasOtherField && e.time == unset):
		refuse()
	case e.index != unset && e.index <= r.lastIndex:
		refuse()
	case isGap && e.index == r.count: // some entries have no index; Python sees such a gap only within a block
		refuse()
	}
	if e.index != unset {
		r.lastIndex, r.hasGaps = e.index, r.hasGaps || isGap
	}
	if !isClient {
		e.kind = info
	}
	r.keep(length)
}

// ask lets Python read the next entry, and adds it. It returns false if there is none.
func (r *ednReader) ask() (bool, error) {
	question := []byte{'?', 0}
	if r.hasGaps {
		question[1] = 1
	}
	question = binary.LittleEndian.AppendUint64(question, uint64(r.chunk.end))
	question = binary.LittleEndian.AppendUint64(question, uint64(r.count))
	if _, err := r.out.Write(question); err != nil {
		return false, err
	}
	var sizes [8]byte
	if _, err := io.ReadFull(r.answers, sizes[:]); err != nil {
		return false, err
	}
	length, size := binary.LittleEndian.Uint32(sizes[:]), binary.LittleEndian.Uint32(sizes[4:])
	if length == 0 {
		return false, nil
	}
	s := &scanner{text: make([]byte, size+padding), syntax: edn}
	if _, err := io.ReadFull(r.answers, s.text[:size]); err != nil {
		return false, err
	}
	if !attempt(func() { r.read(s); r.add(int(length)) }) {
		return false, errUnusual
	}
	for s.space(); s.accept(':'); s.space() {
		r.field(s.bare()).isHarmless = true
	}
	return true, nil
}

// otherField is a key that Op does not have.
type otherField struct {
	isHarmless bool // Python has seen it, and needs none of its values
}

func (all *entries) field(name []byte) *otherField {
	field := all.fields[string(name)]
	if field == nil {
		field = &otherField{}
		all.fields[string(name)] = field
	}
	return field
}

// skipEDNField reads the value of a key that has no column.
func (s *scanner) skipEDNField(e *entry, m *member) {
	start := s.at
	s.skipEDN(0)
	isNil := string(s.text[start:s.at]) == "nil"
	switch {
	case m.key == extKey, m.key == nodeKey && !isNil && s.text[start] != '"' && s.text[start] != ':':
		refuse()
	case m.key == otherKey && !isNil:
		e.hasOtherField, e.hasNewField = true, e.hasNewField || !m.field.isHarmless
	}
}
