package main

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
	"regexp"
)

// unusual is the panic that ends the reading of an entry with anything that this package does not fully understand.
type unusual struct{}

func refuse() { panic(unusual{}) }

// attempt reports whether read has ended without a refusal.
func attempt(read func()) (isRead bool) {
	defer func() {
		if problem := recover(); problem != nil && problem != (unusual{}) {
			panic(problem)
		}
	}()
	read()
	return true
}

const (
	maxDepth = 64 // of nested values; Python's limit is higher
	padding  = 32 // bytes behind a text, so that the scanner can look at several at once
)

// syntax is what differs between JSON and EDN in the values that have columns.
type syntax struct {
	isEDN         bool
	comma         byte // usually stands between two elements
	isBlank       [256]bool
	before, after string         // stand around a name
	nothing       string         // null
	number        *regexp.Regexp // is finite if it is short
	escape        *regexp.Regexp // behind a backslash; not half a character
}

const unicode = `|u[0-9a-cefA-CEF][[:xdigit:]]{3})`

var (
	json = syntax{
		comma: ',', isBlank: setOf(" "), before: `"`, after: `"`, nothing: "null",
		number: regexp.MustCompile(`^-?(0|[1-9]\d*)(\.\d+)?$`), escape: regexp.MustCompile(`^([trnbf\\"/]` + unicode),
	}
	edn = syntax{
		isEDN: true, comma: ' ', isBlank: setOf(" ,\n\r\t"), before: ":", nothing: "nil",
		number: regexp.MustCompile(`^-?((0|[1-9]\d*)(N|/[1-9]\d*|(\.\d*)?([eE]-?\d\d?)?M?)|0x[[:xdigit:]]+)$`),
		escape: regexp.MustCompile(`^([trnbf\\"]` + unicode),
	}
)

func setOf(letters string) (set [256]bool) {
	for _, letter := range []byte(letters) {
		set[letter] = true
	}
	return set
}

// scanner reads JSON or EDN. It refuses text that is neither, and some that is: a value that has an unusual form. The
// text ends with zeros, which no token contains, so the scanner never reads beyond it.
//
// Most methods do not check that a token ends where they stop: the separator or the bracket behind it shows this.
type scanner struct {
	text []byte
	at   int
	syntax
}

func newScanner(form syntax, text string) *scanner {
	return &scanner{text: append([]byte(text), make([]byte, padding)...), syntax: form}
}

// space skips blanks. It leaves rare ones to Python.
func (s *scanner) space() {
	for s.isBlank[s.text[s.at]] {
		s.at++
	}
}

func (s *scanner) expect(letter byte) {
	if !s.accept(letter) {
		refuse()
	}
}

// accept skips the letter if it is the next one.
func (s *scanner) accept(letter byte) bool {
	if s.text[s.at] != letter {
		return false
	}
	s.at++
	return true
}

// open skips the bracket that begins a list, and returns the one that ends it; 0 if there is no list.
func (s *scanner) open() byte {
	if s.accept('[') {
		return ']'
	}
	if s.isEDN && s.accept('(') {
		return ')'
	}
	return 0
}

// list is open for a value that must be a list. It also skips the blanks behind the bracket.
func (s *scanner) list() byte {
	end := s.open()
	if end == 0 {
		refuse()
	}
	s.space()
	return end
}

// separate skips what stands between two elements: in JSON this letter, in EDN at least one blank.
func (s *scanner) separate(letter byte) {
	start := s.at
	s.space()
	if !s.isEDN {
		s.expect(letter)
		s.space()
	} else if s.at == start {
		refuse()
	}
}

// more skips the separator before another element, or the end of the list or map.
func (s *scanner) more(end byte) bool {
	next := s.text[s.at : s.at+2]
	if next[0] == end {
		s.at++
		return false
	}
	if next[0] == s.comma && next[1] != end && !s.isBlank[next[1]] {
		s.at++
		return true
	}
	start := s.at
	s.space()
	if s.accept(end) {
		return false
	}
	s.at = start
	s.separate(',')
	return true
}

func (s *scanner) close(end byte) {
	s.space()
	s.expect(end)
}

func (s *scanner) null() bool { return s.text[s.at] == 'n' && s.word(s.nothing) }

func (s *scanner) word(word string) bool {
	if string(s.text[s.at:s.at+len(word)]) != word {
		return false
	}
	s.at += len(word)
	return true
}

// digits returns the number of digits with which eight bytes begin, and their value.
func digits(eight uint64) (count int, number uint64) {
	eight ^= 0x3030303030303030
	count = bits.TrailingZeros64((eight+0x7676767676767676|eight)&0x8080808080808080) >> 3
	eight <<= uint(64 - 8*count)
	eight = eight * 2561 >> 8 & 0x00ff00ff00ff00ff
	eight = eight * 6553601 >> 16 & 0x0000ffff0000ffff
	return count, eight * 42949672960001 >> 32
}

var powersOfTen = [9]uint64{1, 10, 100, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8}

// integer reads an integer of 64 bits.
func (s *scanner) integer() int64 {
	text := (*[16]byte)(s.text[s.at:])
	count, number := digits(binary.LittleEndian.Uint64(text[:]))
	if count == 8 {
		more, low := digits(binary.LittleEndian.Uint64(text[8:]))
		count, number = count+more, number*powersOfTen[more]+low
	}
	if count == 0 || count == 16 || text[0] == '0' && count > 1 {
		return s.rareInteger()
	}
	s.at += count
	return int64(number)
}

func (s *scanner) rareInteger() int64 {
	isNegative := s.accept('-')
	rest, count, number := s.text[s.at:], 0, uint64(0)
	for ; rest[count]-'0' < 10; count++ {
		number = number*10 + uint64(rest[count]-'0')
	}
	if count == 0 || count > 19 || number > math.MaxInt64 || rest[0] == '0' && (count > 1 || isNegative) {
		refuse()
	}
	s.at += count
	if isNegative {
		return -int64(number)
	}
	return int64(number)
}

// name reads a keyword or a string without escapes, and returns its bytes, which are valid until the next block.
func (s *scanner) name() []byte {
	if s.isEDN && s.accept(':') {
		return s.bare()
	}
	found := s.skipString()
	if bytes.IndexByte(found, '\\') >= 0 {
		refuse()
	}
	return found
}
