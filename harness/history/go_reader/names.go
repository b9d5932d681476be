package main

import (
	"encoding/binary"
	"math"
)

// A token stands for a key or a value while a history is read: an integer for itself, a string for its number in names.
// Equal tokens mean equal values.
type token int64

const (
	firstName token = 1 << 62
	null      token = math.MinInt64
)

// The codes of keys and values in the columns, see harness/history/interning.py.
const (
	nilCode    = math.MaxInt64
	lowestCode = math.MinInt64
)

// names numbers strings. Their codes follow the order in which Python's encoder asks for them, which is not that of the
// file: it needs no code for a key that a transaction is about to read.
type names struct {
	numbers map[string]token
	codes   []int64 // by number; 0: not asked for yet
	coded   int64   // how many have a code
}

func newNames() names { return names{numbers: map[string]token{}} }

// next reads a key or a value: an integer, a string, a keyword or null.
func (n *names) next(s *scanner) token {
	eight := binary.LittleEndian.Uint64(s.text[s.at:])
	if count, number := digits(eight); count&7 != 0 && (byte(eight) != '0' || count == 1) { // a short integer
		s.at += count
		return token(number)
	}
	switch byte(eight) {
	case '"', ':':
		text := s.name()
		number, isKnown := n.numbers[string(text)]
		if !isKnown {
			number = firstName + token(len(n.codes))
			n.numbers[string(text)] = number
			n.codes = append(n.codes, 0)
		}
		return number
	case 'n':
		if !s.null() {
			refuse()
		}
		return null
	}
	number := token(s.integer())
	if number >= firstName || number <= -firstName {
		refuse()
	}
	return number
}

// code returns what represents the token in a column.
func (n *names) code(t token) int64 {
	if t == null {
		return nilCode
	} else if t < firstName {
		return int64(t)
	}
	code := &n.codes[t-firstName]
	if *code == 0 {
		*code = lowestCode + n.coded
		n.coded++
	}
	return *code
}
