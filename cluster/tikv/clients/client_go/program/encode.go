package main

import (
	"encoding/binary"
	"io"
	"strings"
	"sync"

	"github.com/tinylib/msgp/msgp"
)

const map16 = 0xde // in msgpack, it starts a map whose size follows in two bytes

// committedBy has the protocol's word for each of client-go's ways to commit.
var committedBy = map[string]string{
	"2pc": "two-phase", "async_commit": "async", "1pc": "one-phase", "pipelined": "pipelined",
}

// encoder writes the fields of a map in msgpack, except those that are 0 or empty.
type encoder struct {
	out   []byte
	start int // of the map in `out`
	count uint16
}

// mapAfter starts a map behind these bytes.
func mapAfter(out []byte) encoder { return encoder{out: append(out, map16, 0, 0), start: len(out)} }

// encoded returns all bytes, up to the last field so far.
func (e *encoder) encoded() []byte {
	binary.BigEndian.PutUint16(e.out[e.start+1:], e.count)
	return e.out
}

// field starts a field, and returns the bytes to which its value must be appended.
func (e *encoder) field(name string) []byte {
	e.count++
	return msgp.AppendString(e.out, name)
}

func (e *encoder) number(name string, value uint64) {
	if value != 0 {
		e.out = msgp.AppendUint64(e.field(name), value)
	}
}

func (e *encoder) flag(name string, value bool) {
	if value {
		e.out = msgp.AppendBool(e.field(name), true)
	}
}

func (e *encoder) text(name, value string) {
	if value != "" {
		e.out = msgp.AppendString(e.field(name), strings.ToValidUTF8(value, "?")) // a message may quote a key
	}
}

func (e *encoder) bytes(name string, value []byte) {
	if len(value) > 0 {
		e.out = msgp.AppendBytes(e.field(name), value)
	}
}

func putList[T any](e *encoder, name string, all []T, appendOne func([]byte, T) []byte) {
	if len(all) > 0 {
		e.out = msgp.AppendArrayHeader(e.field(name), uint32(len(all)))
	}
	for _, each := range all {
		e.out = appendOne(e.out, each)
	}
}

func appendValue(out, value []byte) []byte {
	if value == nil {
		return msgp.AppendNil(out)
	}
	return msgp.AppendBytes(out, value)
}

func appendSource(out []byte, s source) []byte {
	out = msgp.AppendArrayHeader(out, 2)
	return msgp.AppendString(msgp.AppendString(out, s.store), s.servedAs)
}

func appendFault(out []byte, f requestFault) []byte {
	out, _ = msgp.AppendIntf(out, []any{f.fault, f.request, f.key, f.ms, f.startTS}) // it knows all these types
	return out
}

func (r *reply) append(out []byte) []byte {
	fields := mapAfter(out)
	e := &fields
	e.number("id", r.id)
	e.text("error", r.word)
	e.text("message", r.message)
	e.number("start_ts", r.startTS)
	e.number("for_update_ts", r.forUpdateTS)
	e.number("commit_ts", r.commitTS)
	e.text("committed_by", committedBy[r.mode])
	e.number("ts", r.ts)
	if len(r.keys) > 0 { // a key that a scan has found is not absent, even if its value is empty
		putList(e, "keys", r.keys, msgp.AppendBytes)
		putList(e, "values", r.values, msgp.AppendBytes)
	} else {
		putList(e, "values", r.values, appendValue)
	}
	e.flag("swapped", r.swapped)
	if r.isHello {
		e.number("version", protocolVersion)
		e.text("library", "client-go")
		e.text("library_version", libraryVersion())
		putList(e, "can", capabilities, msgp.AppendString)
	}
	r.putAdditions(e)
	return e.encoded()
}

// putAdditions writes the fields that other drivers lack.
func (r *reply) putAdditions(e *encoder) {
	putList(e, "sources", r.sources, appendSource)
	e.text("said", r.said)
	e.number("expired_us", uint64(r.expiredUS))
	putList(e, "faults", r.faults, appendFault)
	putList(e, "attempts", r.attempts, msgp.AppendInt)
	e.number("count", r.count)
	if len(r.counts) > 0 {
		e.out = msgp.AppendMapHeader(e.field("counts"), uint32(len(r.counts)))
		for name, count := range r.counts {
			e.out = msgp.AppendInt(msgp.AppendString(e.out, name), count)
		}
	}
	e.number("safe_point", r.safePoint)
	e.number("region", r.region)
	e.bytes("start", r.start)
	e.bytes("end", r.end)
	e.text("address", r.address)
	e.bytes("route", r.route)
	putList(e, "records", r.records, msgp.AppendBytes)
}

func mapped[T, U any](all []T, change func(T) U) (changed []U) {
	for _, each := range all {
		changed = append(changed, change(each))
	}
	return changed
}

// replies writes replies. Those that become ready during a write go into one frame together.
type replies struct {
	out     io.Writer
	mu      sync.Mutex
	ready   []byte
	count   uint32
	writing bool
}

func (r *replies) send(answer *reply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ready = answer.append(r.ready)
	r.count++
	if r.writing {
		return // the goroutine that writes takes this reply too
	}
	r.writing = true
	for r.count > 0 {
		frame := msgp.AppendArrayHeader(make([]byte, 4, len(r.ready)+9), r.count)
		frame = append(frame, r.ready...)
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		r.ready, r.count = r.ready[:0], 0
		r.mu.Unlock()
		_, _ = r.out.Write(frame) // if it fails, the pipe is closed and the process ends
		r.mu.Lock()
	}
	r.writing = false
}
