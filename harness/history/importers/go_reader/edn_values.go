package main

import (
	"strings"
	"unicode/utf8"
)

// This file accepts a part of what harness/history/importers/edn.py accepts: the values that are common in Jepsen's histories.

// isInWord has the bytes of keywords, symbols, tags and numbers.
var isInWord = func() (set [256]bool) {
	for letter := '!'; letter < 256; letter++ {
		set[letter] = letter != 0x7f && !strings.ContainsRune(",;\"()[]{}\\@^`~", letter)
	}
	return set
}()

var (
	endsWord = setOf(" ,\n\r\t()[]{}")
	isEscape = setOf(`trnbf\"`)
	isHex    = setOf("0123456789abcdefABCDEF")
)

const maxTag = 200 // bytes; Python's limit is higher

// bare reads a symbol, or the rest of a keyword or a tag.
func (s *scanner) bare() []byte {
	rest, length, all := s.text[s.at:], 0, byte(0)
	for ; isInWord[rest[length]]; length++ {
		all |= rest[length]
	}
	s.at += length
	if length == 0 || !endsWord[rest[length]] || all >= utf8.RuneSelf && !utf8.Valid(rest[:length]) {
		refuse()
	}
	return rest[:length]
}

func isLetter(letter byte) bool { return letter|0x20-'a' < 26 }

func (s *scanner) skipEDN(depth int) {
	if depth > maxDepth {
		refuse()
	}
	switch next := s.text[s.at]; {
	case next-'0' < 10 || next == '-':
		s.skipEDNNumber()
	case next == '[' || next == '(':
		s.skipElements(s.open(), depth)
	case next == ':':
		s.at++
		s.bare()
	case isLetter(next) || next == '<' || next == '*' || next == '_' || next == '$':
		s.bare()
	case next == '"':
		s.skipEDNString()
	case next == '{':
		s.at++
		s.skipPairs(depth)
	case s.word("#{"):
		s.skipElements('}', depth)
	case next == '#' && isLetter(s.text[s.at+1]):
		if len(s.bare()) > maxTag {
			refuse()
		}
		s.space()
		s.skipEDN(depth + 1)
	default:
		refuse()
	}
}

func (s *scanner) skipElements(end byte, depth int) {
	for s.space(); !s.accept(end); s.space() {
		if !s.skipShortIntegers() {
			s.skipEDN(depth + 1)
		}
	}
}

// skipShortIntegers skips those that come next, and reports whether there were any. Most elements are such.
func (s *scanner) skipShortIntegers() bool {
	text, start := s.text, s.at
	for at := start; text[at]-'1' < 9; at++ {
		for at++; text[at]-'0' < 10; at++ {
		}
		if at-s.at > 18 || !endsWord[text[at]] {
			break
		}
		if s.at = at; text[at] != ' ' {
			break
		}
	}
	return s.at > start
}

func (s *scanner) skipPairs(depth int) {
	for s.space(); !s.accept('}'); s.space() {
		s.skipEDN(max(depth+1, maxDepth-1)) // Python limits the nesting of maps in keys
		s.space()
		s.skipEDN(depth + 1)
	}
}

// skipEDNString reads a string, also with the escapes that Clojure writes.
func (s *scanner) skipEDNString() {
	s.at++
	first := s.at
	for ; s.text[s.at] != '"'; s.at++ {
		if letter := s.text[s.at]; letter == 0 {
			refuse()
		} else if letter == '\\' {
			if s.at++; !isEscape[s.text[s.at]] {
				refuse()
			}
		}
	}
	if !utf8.Valid(s.text[first:s.at]) {
		refuse()
	}
	s.at++
}

// skipEDNNumber reads a number that is short enough to be finite: 12, 12N, 0x1f, 1/3, 1.5E-3 or 1.5M.
func (s *scanner) skipEDNNumber() {
	const longest = 40
	start := s.at
	s.accept('-')
	first := s.text[s.at]
	count := s.skipDigits()
	isValid := count == 1 || count > 1 && first != '0'
	switch {
	case endsWord[s.text[s.at]] || s.accept('N'):
	case first == '0' && s.accept('x'):
		isValid = isValid && isHex[s.text[s.at]]
		for isHex[s.text[s.at]] {
			s.at++
		}
	case s.accept('/'):
		isValid = isValid && s.text[s.at] != '0' && s.skipDigits() > 0
	default:
		if s.accept('.') {
			s.skipDigits()
		}
		if s.accept('E') || s.accept('e') {
			s.accept('-')
			count = s.skipDigits()
			isValid = isValid && (count == 1 || count == 2)
		}
		s.accept('M')
	}
	if !isValid || s.at-start > longest || !endsWord[s.text[s.at]] {
		refuse()
	}
}
