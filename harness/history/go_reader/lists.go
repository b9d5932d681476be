package main

import (
	"bytes"
	"slices"
)

// list is the longest list that was read of a key.
type list struct {
	text     []byte // without the brackets
	elements []element
}

type element struct {
	value token
	end   int // in the text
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
	start := value.at
	end := value.list()
	if length := longest.match(value, end); length >= 0 {
		to.addRow(readRow, number, int64(length))
		return
	}
	if base := value.at; known > 0 && bytes.HasPrefix(value.text[base:], longest.text) &&
		value.text[base+len(longest.text)] == value.comma {
		value.at = base + len(longest.text) + 1
		value.space()
		t.readElements(value, longest, base, end)
		to.addRow(readRow, number, int64(len(longest.elements)))
		t.elements(to, number, longest.elements[known:])
		return
	}
	value.at = start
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
		*longest, *read = *read, list{}
	}
}

// match skips the rest of a list that is a prefix of this one and has the same text, and returns its length; otherwise
// -1.
func (l *list) match(value *scanner, bracket byte) int {
	text := value.text[value.at:]
	if end := len(l.text); bytes.HasPrefix(text, l.text) && text[end] == bracket {
		value.at += end + 1
		return len(l.elements)
	}
	end := bytes.IndexByte(text[:min(len(text), len(l.text))], bracket)
	if end < 0 || !bytes.HasPrefix(l.text, text[:end]) {
		return -1
	}
	length := 0
	if end > 0 {
		place, isEnd := slices.BinarySearchFunc(l.elements, end, func(e element, end int) int { return e.end - end })
		if !isEnd { // the bracket is part of a string, or a number continues
			return -1
		}
		length = place + 1
	}
	value.at += end + 1
	return length
}

// readList reads a whole list.
func (t *txns) readList(value *scanner) {
	t.read = list{t.read.text[:0], t.read.elements[:0]}
	if end := value.list(); !value.accept(end) {
		t.readElements(value, &t.read, value.at, end)
	}
}

// readElements reads the other elements of a list. Its text begins at base.
func (t *txns) readElements(value *scanner, to *list, base int, bracket byte) {
	for isMore := true; isMore; isMore = value.more(bracket) {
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
