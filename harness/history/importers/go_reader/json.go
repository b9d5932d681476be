package main

import (
	"bytes"
	"io"
	"slices"
	"unicode/utf8"
)

const maxLine = 8 << 20 // below the limit of Python

// readJSON reads JSON lines as the harness records them. It gives up at the first line that is wrong or unusual.
func readJSON(history io.ReaderAt, out io.Writer, all *entries) error {
	var text []byte // begins with the rest of the block before
	s := &scanner{syntax: json}
	for at := int64(0); ; {
		known := len(text)
		text = slices.Grow(text, blockSize+1+padding)
		count, err := history.ReadAt(text[known:known+blockSize], at)
		if err != nil && err != io.EOF {
			return err
		}
		at += int64(count)
		text = text[:known+count]
		s.text, s.at = text[:len(text)+1+padding], 0
		clear(s.text[len(text):])
		end := bytes.LastIndexByte(text[known:], '\n') + 1
		switch {
		case count == 0 && len(text) == 0:
			return nil
		case count == 0: // the last line has no line break
			end = len(text)
			s.text[end] = '\n'
		case end > 0:
			end += known
		case len(text) > maxLine:
			return errUnusual
		default:
			continue
		}
		if !attempt(func() { readLines(s, end, all) }) {
			return errUnusual
		}
		if err := all.chunk.write(out); err != nil {
			return err
		}
		text = text[:copy(text, text[end:])]
	}
}

func readLines(s *scanner, end int, all *entries) {
	const required = indexKey | timeKey | beforeValue
	for e := &all.entry; s.at < end; {
		start, time := s.at, e.time
		all.read(s)
		s.expect('\n')
		if e.keys&required != required || e.index != all.count || e.time < time || e.process == nemesis && e.kind != info {
			refuse()
		}
		all.keep(min(s.at, end) - start)
	}
}

// skipJSONField reads the value of a key that has no column. Its type must be right.
func (s *scanner) skipJSONField(key int) {
	next := s.text[s.at]
	isText, isList, isMap := next == '"', next == '[', next == '{'
	if !s.null() {
		if !(key == errorKey && (isText || isList) || key == nodeKey && isText || key == extKey && isMap) {
			refuse()
		}
		s.skipJSON(0)
	}
}

func (s *scanner) skipJSON(depth int) {
	if depth > maxDepth {
		refuse()
	}
	switch s.text[s.at] {
	case '"':
		s.skipString()
	case '[':
		s.at++
		s.space()
		if s.accept(']') {
			return
		}
		for s.skipJSON(depth + 1); s.more(']'); {
			s.skipJSON(depth + 1)
		}
	case '{':
		s.at++
		s.space()
		if s.accept('}') {
			return
		}
		for s.skipMember(depth); s.more('}'); {
			s.skipMember(depth)
		}
	default:
		if !s.null() && !s.word("true") && !s.word("false") {
			s.skipNumber()
		}
	}
}

func (s *scanner) skipMember(depth int) {
	s.skipString()
	s.separate(':')
	s.skipJSON(depth + 1)
}

// skipString reads a string, also with escapes other than those of surrogates.
func (s *scanner) skipString() {
	s.expect('"')
	first := s.at
	for s.text[s.at] != '"' {
		letter := s.text[s.at]
		if letter < ' ' {
			refuse()
		}
		s.at++
		if letter != '\\' {
			continue
		}
		switch s.text[s.at] {
		case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
			s.at++
		case 'u':
			s.at++
			s.skipHex()
		default:
			refuse()
		}
	}
	if !utf8.Valid(s.text[first:s.at]) {
		refuse()
	}
	s.at++
}

func (s *scanner) skipHex() {
	for place := range 4 {
		letter := s.text[s.at] | 0x20 // in lower case; digits stay as they are
		isDigit := s.text[s.at]-'0' < 10
		if !isDigit && letter-'a' >= 6 || place == 0 && letter == 'd' {
			refuse()
		}
		s.at++
	}
}

// skipNumber reads an integer or a short fraction without an exponent.
func (s *scanner) skipNumber() {
	s.accept('-')
	first := s.text[s.at]
	if count := s.skipDigits(); count == 0 || count > 18 || first == '0' && count > 1 {
		refuse()
	}
	if s.accept('.') {
		if count := s.skipDigits(); count == 0 || count > 18 {
			refuse()
		}
	}
}
