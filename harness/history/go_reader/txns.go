package main

import (
	"bytes"
	"slices"
)

// The kinds of rows in checkers/txn/columns.py.
const (
	writeRow = iota
	readRow
	unreadRow
	elementRow
	divergingRow
	recordedRow
)

// microOp is a read, or a write of a value.
type microOp struct {
	isRead     bool
	key, value token
}

// list is the longest list that was read of a key.
type list struct {
	text     []byte // without the brackets
	elements []element
}

type element struct {
	value token
	end   int // in the text
}

// txns encodes transactions as the encoders in checkers/txn/columns.py do.
type txns struct {
	*names
	name, write string
	ofLists     bool
	asked       map[int64][]microOp // of each process with an open operation
	spare       [][]microOp
	longest     map[token]*list
	read        list // the last list whose elements were compared
}

func newTxns(name, write string) *txns {
	return &txns{
		names: newNames(), name: name, write: `["` + write + `",`, ofLists: write == "append",
		asked: map[int64][]microOp{}, longest: map[token]*list{},
	}
}

func (t *txns) about() about {
	return about{name: t.name, version: 1, ofRows: []string{"what", "key", "value"}}
}

func (t *txns) add(e *entry, value *scanner, to *chunk) {
	if !e.isRegular() {
		value.skip(0)
		return
	}
	asked, isOpen := t.asked[e.process]
	if e.kind == invoke {
		if isOpen {
			refuse()
		}
		t.invoke(e.process, value, to)
		return
	}
	if !isOpen {
		refuse()
	}
	delete(t.asked, e.process)
	t.spare = append(t.spare, asked[:0])
	if e.kind != ok && value.null() {
		for _, op := range asked {
			if op.isRead {
				to.addRow(unreadRow, t.code(op.key), 0)
			} else {
				to.addRow(writeRow, t.code(op.key), t.code(op.value))
			}
		}
		return
	}
	value.expect('[')
	value.space()
	if len(asked) == 0 {
		value.expect(']')
		return
	}
	for place, op := range asked {
		t.complete(op, e.kind != ok, value, to)
		if value.more(']') != (place < len(asked)-1) {
			refuse()
		}
	}
}

// begin reads a micro-operation up to its value.
func (t *txns) begin(value *scanner) (isRead bool, key token) {
	if isRead = value.word(`["r",`); !isRead && !value.word(t.write) { // without the spaces that some programs write
		value.expect('[')
		value.space()
		if isRead = value.word(`"r"`); !isRead && !value.word(t.write[1:len(t.write)-1]) {
			refuse()
		}
		value.separate(',')
	}
	value.space()
	key = t.next(value)
	value.separate(',')
	return isRead, key
}

func (t *txns) invoke(process int64, value *scanner, to *chunk) {
	var asked []microOp
	if last := len(t.spare) - 1; last >= 0 {
		asked, t.spare = t.spare[last], t.spare[:last]
	}
	value.expect('[')
	value.space()
	if !value.accept(']') {
		for isMore := true; isMore; isMore = value.more(']') {
			isRead, key := t.begin(value)
			given := t.next(value)
			if isRead != (given == null) {
				refuse()
			}
			if !isRead {
				to.addRow(writeRow, t.code(key), t.code(given))
			}
			value.space()
			value.expect(']')
			asked = append(asked, microOp{isRead, key, given})
		}
	}
	t.asked[process] = asked
}

// complete reads a micro-operation of a completion.
func (t *txns) complete(asked microOp, isRecorded bool, value *scanner, to *chunk) {
	isRead, key := t.begin(value)
	if isRead != asked.isRead || key != asked.key {
		refuse()
	}
	number := t.code(key)
	switch {
	case !isRead:
		if t.next(value) != asked.value {
			refuse()
		}
		to.addRow(writeRow, number, t.code(asked.value))
	case value.null():
		switch {
		case isRecorded:
			to.addRow(unreadRow, number, 0)
		case t.ofLists:
			to.addRow(readRow, number, 0)
		default:
			to.addRow(readRow, number, nilCode)
		}
	case !t.ofLists:
		to.addRow(readRow, number, t.code(t.next(value)))
	case isRecorded:
		t.readList(value)
		to.addRow(recordedRow, number, int64(len(t.read.elements)))
		t.elements(to, number, t.read.elements)
	default:
		t.addRead(key, number, value, to)
	}
	value.space()
	value.expect(']')
}

// addRead reads a list, and adds those elements that the longest list of its key does not have. Nearly all lists are a
// prefix of the longest one, or begin with it: then their text is compared instead of their elements.
func (t *txns) addRead(key token, number int64, value *scanner, to *chunk) {
	longest := t.longest[key]
	if longest == nil {
		longest = &list{}
		t.longest[key] = longest
	}
	known := len(longest.elements)
	if length := longest.match(value); length >= 0 {
		to.addRow(readRow, number, int64(length))
		return
	}
	if base := value.at + 1; known > 0 && bytes.HasPrefix(value.text[base:], longest.text) &&
		value.text[base+len(longest.text)] == ',' {
		value.at = base + len(longest.text) + 1
		value.space()
		t.readElements(value, longest, base)
		to.addRow(readRow, number, int64(len(longest.elements)))
		t.elements(to, number, longest.elements[known:])
		return
	}
	t.readList(value)
	read := &t.read
	common := 0
	for common < min(known, len(read.elements)) && read.elements[common].value == longest.elements[common].value {
		common++
	}
	if common < known && common < len(read.elements) {
		to.addRow(divergingRow, number, int64(len(read.elements)))
	} else {
		to.addRow(readRow, number, int64(len(read.elements)))
	}
	t.elements(to, number, read.elements[common:])
	if common == known {
		*longest, *read = *read, *longest
	}
}

// match skips a list that is a prefix of this one and has the same text, and returns its length; otherwise -1.
func (l *list) match(value *scanner) int {
	if value.text[value.at] != '[' {
		refuse()
	}
	text := value.text[value.at+1:]
	end := len(l.text)
	if !bytes.HasPrefix(text, l.text) || text[end] != ']' {
		if end = bytes.IndexByte(text, ']'); end < 0 || !bytes.HasPrefix(l.text, text[:end]) {
			return -1
		}
	}
	length := 0
	if end > 0 {
		place, isEnd := slices.BinarySearchFunc(l.elements, end, func(e element, end int) int { return e.end - end })
		if !isEnd { // the bracket is part of a string, or a number continues
			return -1
		}
		length = place + 1
	}
	value.at += end + 2
	return length
}

// readList reads a whole list.
func (t *txns) readList(value *scanner) {
	t.read = list{t.read.text[:0], t.read.elements[:0]}
	value.expect('[')
	value.space()
	if !value.accept(']') {
		t.readElements(value, &t.read, value.at)
	}
}

// readElements reads the other elements of a list. Its text begins at base.
func (t *txns) readElements(value *scanner, to *list, base int) {
	for isMore := true; isMore; isMore = value.more(']') {
		each := t.next(value)
		to.elements = append(to.elements, element{each, value.at - base})
	}
	end := to.elements[len(to.elements)-1].end
	to.text = append(to.text, value.text[base+len(to.text):base+end]...)
}

func (t *txns) elements(to *chunk, key int64, elements []element) {
	for _, each := range elements {
		to.addRow(elementRow, key, t.code(each.value))
	}
}
