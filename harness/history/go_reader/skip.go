package main

import (
	"strings"
	"unicode/utf8"
)

// This file reads the values that have no column. It accepts a part of what Python accepts: the common values.

// isInWord has the bytes of keywords, symbols, tags and numbers.
var isInWord = func() (set [256]bool) {
	for letter := '!'; letter < 256; letter++ {
		set[letter] = letter != 0x7f && !strings.ContainsRune(",;\"()[]{}\\@^`~", letter)
	}
	return set
}()

const maxTag, maxNumber = 200, 40 // bytes; Python's limits are higher

// bare reads a symbol, a number, or the rest of a keyword or a tag.
func (s *scanner) bare() []byte {
	rest, length, all := s.text[s.at:], 0, byte(0)
	for ; isInWord[rest[length]]; length++ {
		all |= rest[length]
	}
	s.at += length
	if length == 0 || all >= utf8.RuneSelf && !utf8.Valid(rest[:length]) {
		refuse()
	}
	return rest[:length]
}

func isLetter(letter byte) bool { return letter|0x20-'a' < 26 }

func (s *scanner) skip(depth int) {
	switch next := s.text[s.at]; {
	case depth > maxDepth:
		refuse()
	case next-'0' < 10 || next == '-':
		s.skipNumber()
	case next == '"':
		s.skipString()
	case next == '[' || next == '(':
		s.skipElements(s.list(), depth)
	case s.accept('{'):
		s.skipPairs(depth)
	case !s.isEDN:
		if !s.null() && !s.word("true") && !s.word("false") {
			refuse()
		}
	case s.accept(':') || isLetter(next) || strings.IndexByte("<*_$", next) >= 0:
		s.bare()
	case s.word("#{"):
		s.space()
		s.skipElements('}', depth)
	case s.word("##Inf") || s.word("##NaN"):
	case next == '#' && isLetter(s.text[s.at+1]) && len(s.bare()) <= maxTag:
		s.space()
		s.skip(depth + 1)
	default:
		refuse()
	}
}

func (s *scanner) skipElements(end byte, depth int) {
	for isMore := !s.accept(end); isMore; isMore = s.more(end) {
		s.skip(depth + 1)
	}
}

func (s *scanner) skipPairs(depth int) {
	s.space()
	for isMore := !s.accept('}'); isMore; isMore = s.more('}') {
		if s.isEDN {
			s.skip(max(depth+1, maxDepth-1)) // Python limits the nesting of maps in keys
		} else {
			s.skipString()
		}
		s.separate(':')
		s.skip(depth + 1)
	}
}

// skipString reads a string, also with the usual escapes. It returns the text between the quotation marks.
func (s *scanner) skipString() []byte {
	s.expect('"')
	rest, length, all := s.text[s.at:], 0, byte(0)
	for ; rest[length] != '"'; length++ {
		letter := rest[length]
		if all |= letter; letter < ' ' && (letter == 0 || !s.isEDN) {
			refuse()
		} else if letter == '\\' {
			if length++; !s.escape.Match(rest[length : length+5]) {
				refuse()
			}
		}
	}
	if s.at += length + 1; all >= utf8.RuneSelf && !utf8.Valid(rest[:length]) {
		refuse()
	}
	return rest[:length]
}

func (s *scanner) skipNumber() {
	text, end := s.text, s.at
	for text[end]-'0' < 10 {
		end++
	}
	if !isInWord[text[end]] && end-s.at <= maxNumber && (text[s.at] != '0' || end == s.at+1) {
		s.at = end // most numbers are such integers
	} else if word := s.bare(); len(word) > maxNumber || !s.number.Match(word) {
		refuse()
	}
}

// skipField reads the value of a key that has no column. Its type must be right.
func (s *scanner) skipField(e *entry, m *member) {
	start := s.at
	s.skip(0)
	first, text := s.text[start], s.text[start:s.at]
	switch {
	case string(text) == s.nothing:
	case string(text) == "null" || first == '#' && isInWord[s.text[s.at-1]]: // it may be another spelling of nil
		refuse()
	case m.key == otherKey:
		e.others = append(e.others, m.name)
	case m.key == errorKey && (s.isEDN || first == '"' || first == '['):
	case m.key == nodeKey && (first == '"' || first == ':'):
	case m.key != extKey || s.isEDN || first != '{':
		refuse()
	}
}
