package main

import (
	"math"
	"unicode/utf8"
)

// unusual is the panic that ends the reading of a history with anything that this package does not fully understand.
type unusual struct{}

func refuse() { panic(unusual{}) }

const maxDepth = 64 // of nested values; Python's limit is higher

// scanner reads JSON. It refuses text that is not JSON, and some that is: a value that has an unusual form. The text ends
// with a line break, which no token contains, so the scanner never reads beyond it.
type scanner struct {
	text []byte
	at   int
}

// space skips spaces. It leaves other white space to Python.
func (s *scanner) space() {
	for s.text[s.at] == ' ' {
		s.at++
	}
}

func (s *scanner) expect(letter byte) {
	if s.text[s.at] != letter {
		refuse()
	}
	s.at++
}

// accept skips the letter if it is the next one.
func (s *scanner) accept(letter byte) bool {
	if s.text[s.at] != letter {
		return false
	}
	s.at++
	return true
}

// separate skips a comma or a colon, and the spaces around it.
func (s *scanner) separate(letter byte) {
	if !s.accept(letter) {
		s.space()
		s.expect(letter)
	}
	s.space()
}

// more skips the comma before another element, or the end of the list or map.
func (s *scanner) more(end byte) bool {
	s.space()
	if s.accept(end) {
		return false
	}
	s.separate(',')
	return true
}

func (s *scanner) null() bool { return s.word("null") }

func (s *scanner) word(word string) bool {
	rest := s.text[s.at:]
	if len(rest) < len(word) || string(rest[:len(word)]) != word {
		return false
	}
	s.at += len(word)
	return true
}

// integer reads an integer of 64 bits.
func (s *scanner) integer() int64 {
	isNegative := s.accept('-')
	rest, digits, number := s.text[s.at:], 0, uint64(0)
	for digits < len(rest) && rest[digits]-'0' < 10 {
		number = number*10 + uint64(rest[digits]-'0')
		digits++
	}
	if digits == 0 || digits > 19 || number > math.MaxInt64 || rest[0] == '0' && (digits > 1 || isNegative) {
		refuse()
	}
	s.at += digits
	if isNegative {
		return -int64(number)
	}
	return int64(number)
}

// plain reads a string without escapes, and returns its bytes, which are valid until the next block.
func (s *scanner) plain() []byte {
	s.expect('"')
	first, isASCII := s.at, true
	for {
		letter := s.text[s.at]
		if letter == '"' {
			break
		}
		if letter < ' ' || letter == '\\' {
			refuse()
		}
		isASCII = isASCII && letter < utf8.RuneSelf
		s.at++
	}
	found := s.text[first:s.at]
	s.at++
	if !isASCII && !utf8.Valid(found) {
		refuse()
	}
	return found
}

// skip reads a value that has no column.
func (s *scanner) skip(depth int) {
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
		for s.skip(depth + 1); s.more(']'); {
			s.skip(depth + 1)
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
	s.skip(depth + 1)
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
	first := s.at
	for s.text[s.at]-'0' < 10 {
		s.at++
	}
	digits := s.at - first
	if digits == 0 || digits > 18 || s.text[first] == '0' && digits > 1 {
		refuse()
	}
	if s.accept('.') {
		first = s.at
		for s.text[s.at]-'0' < 10 {
			s.at++
		}
		if s.at == first || s.at-first > 18 {
			refuse()
		}
	}
}
