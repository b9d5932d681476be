// Package packed writes msgpack without reflection, and appends blocks of it to the files of a run.
package packed

import (
	"encoding/binary"
	"strings"

	"github.com/tinylib/msgp/msgp"
)

const map16 = 0xde // in msgpack, it starts a map whose size follows in two bytes

// Map writes the fields of a map in msgpack, except those that are 0 or empty.
type Map struct {
	Out   []byte
	start int // of the map in `out`
	count uint16
}

// After starts a map behind these bytes.
func After(out []byte) Map { return Map{Out: append(out, map16, 0, 0), start: len(out)} }

// Encoded returns all bytes, up to the last field so far.
func (e *Map) Encoded() []byte {
	binary.BigEndian.PutUint16(e.Out[e.start+1:], e.count)
	return e.Out
}

// Field starts a field, and returns the bytes to which its value must be appended.
func (e *Map) Field(name string) []byte {
	e.count++
	return msgp.AppendString(e.Out, name)
}

func (e *Map) Number(name string, value uint64) {
	if value != 0 {
		e.Out = msgp.AppendUint64(e.Field(name), value)
	}
}

func (e *Map) Flag(name string, value bool) {
	if value {
		e.Out = msgp.AppendBool(e.Field(name), true)
	}
}

func (e *Map) Text(name, value string) {
	if value != "" {
		e.Out = msgp.AppendString(e.Field(name), strings.ToValidUTF8(value, "?")) // a message may quote a key
	}
}

func (e *Map) Bytes(name string, value []byte) {
	if len(value) > 0 {
		e.Out = msgp.AppendBytes(e.Field(name), value)
	}
}

func (e *Map) List[T any](name string, all []T, appendOne func([]byte, T) []byte) {
	if len(all) > 0 {
		e.Out = msgp.AppendArrayHeader(e.Field(name), uint32(len(all)))
	}
	for _, each := range all {
		e.Out = appendOne(e.Out, each)
	}
}
