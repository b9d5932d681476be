package transcript

// Reads locks and write records in the formats of TiKV's components/txn_types, and leaves their values out.

import (
	"encoding/binary"
	"strings"

	"github.com/tikv/client-go/v2/util/codec"

	"quorumquake.invalid/client-go/packed"
)

const timestampBytes = 8

type lock struct {
	key, primary                      []byte
	kind                              string
	startTS, forUpdateTS, minCommitTS uint64
	isAsync, isPipelined              bool
}

type write struct {
	key                                     []byte
	kind                                    string
	ts, startTS                             uint64
	isProtected, marksRollback, isRewritten bool
}

// parseLock returns false for an unknown type or a broken value. As in TiKV, an unknown tag ends the fields.
func parseLock(key, value []byte) (lock, bool) {
	in := cursor{rest: value}
	l := lock{key: key, kind: in.oneOf("PDLSH")}
	if l.kind == "H" {
		return l, true
	}
	l.primary = codec.EncodeBytes(nil, in.key())
	l.startTS = in.varint()
	if in.hasMore() {
		in.varint() // the time to live
	}
	for in.hasMore() {
		switch in.byte() {
		case 'v':
			in.shortValue()
		case 'f':
			l.forUpdateTS = in.fixed()
		case 'c':
			l.minCommitTS = in.fixed()
		case 'a':
			l.isAsync = true
			in.repeat(func() { in.key() }) // the secondary keys
		case 'r': // rollbacks of other transactions
			in.repeat(func() { in.fixed() })
		case 'l': // the last change
			in.fixed()
			in.varint()
		case 'g': // the generation
			l.isPipelined = in.fixed() > 0
		case 't': // the size
			in.fixed()
		case 's': // the source
			in.varint()
		case 'F': // it was locked with a conflict
		default:
			return l, true
		}
	}
	return l, !in.isBroken
}

// writeAt splits the key of a write record. Its timestamp is inverted, so that the newest record comes first.
func writeAt(key []byte) (write, bool) {
	end := len(key) - timestampBytes
	if end < 0 {
		return write{}, false
	}
	return write{key: key[:end], ts: ^binary.BigEndian.Uint64(key[end:])}, true
}

// parseWrite is like parseLock.
func parseWrite(key, value []byte) (write, bool) {
	w, hasTimestamp := writeAt(key)
	if !hasTimestamp {
		return w, false
	}
	in := cursor{rest: value}
	w.kind = in.oneOf("PDLR")
	w.startTS = in.varint()
	for in.hasMore() {
		switch in.byte() {
		case 'v':
			w.isProtected = string(in.shortValue()) == "p" && w.kind == "R"
		case 'R':
			w.marksRollback = true
		case 'F':
			w.isRewritten = true
			in.fixed()
		case 'l': // the last change
			in.fixed()
			in.varint()
		case 'S': // the source
			in.varint()
		default:
			return w, true
		}
	}
	return w, !in.isBroken
}

func appendLock(v packed.Values, l lock) packed.Values {
	v = v.Array(8).Bytes(l.key).Text(l.kind).Numbers(l.startTS)
	return v.Bytes(l.primary).Numbers(l.forUpdateTS, l.minCommitTS).Flag(l.isAsync).Flag(l.isPipelined)
}

func appendWrite(v packed.Values, w write) packed.Values {
	v = v.Array(7).Bytes(w.key).Numbers(w.ts).Text(w.kind).Numbers(w.startTS)
	return v.Flag(w.isProtected).Flag(w.marksRollback).Flag(w.isRewritten)
}

// A cursor reads the fields of a value. After a broken field, it has no more.
type cursor struct {
	rest     []byte
	isBroken bool
}

func (c *cursor) hasMore() bool { return len(c.rest) > 0 }
func (c *cursor) fail()         { c.rest, c.isBroken = nil, true }

func (c *cursor) take(count uint64) (taken []byte) {
	if count > uint64(len(c.rest)) {
		c.fail()
		return nil
	}
	taken, c.rest = c.rest[:count], c.rest[count:]
	return taken
}

func (c *cursor) byte() byte {
	if taken := c.take(1); taken != nil {
		return taken[0]
	}
	return 0
}

func (c *cursor) oneOf(letters string) string {
	at := strings.IndexByte(letters, c.byte())
	if at < 0 {
		c.fail()
		return ""
	}
	return letters[at : at+1]
}

func (c *cursor) fixed() uint64 {
	if taken := c.take(timestampBytes); taken != nil {
		return binary.BigEndian.Uint64(taken)
	}
	return 0
}

func (c *cursor) varint() uint64 {
	value, size := binary.Uvarint(c.rest)
	if size <= 0 {
		c.fail()
		return 0
	}
	c.rest = c.rest[size:]
	return value
}

func (c *cursor) shortValue() []byte { return c.take(uint64(c.byte())) }

// key reads bytes after their length, whose lowest bit is its sign.
func (c *cursor) key() []byte {
	length := c.varint()
	if length&1 != 0 {
		c.fail()
	}
	return c.take(length >> 1)
}

// repeat reads a count, and then as many elements.
func (c *cursor) repeat(readOne func()) {
	for left := c.varint(); left > 0 && !c.isBroken; left-- {
		readOne()
	}
}
