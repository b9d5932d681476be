package single

// Describes the fields of an answer that our kvproto lacks, so that two builds can be compared in them.

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
)

const (
	unknownMark = "#" // comes before the number of such a field; also in harness/records/fuzz/requests.py
	smallLimit  = 1e9 // above all small timestamps

	wireVarint, wireFixed64, wireBytes, wireFixed32 = 0, 1, 2, 5
)

// droppedNumbers has those of droppedFields that our kvproto lacks, by the name of their struct.
var droppedNumbers = map[string]string{"KeyError": unknownMark + "100"} // debug_info

// unknownFields returns the fields of a struct that the decoder has only kept as bytes.
func (t translator) unknownFields(source reflect.Value) message {
	kept := source.FieldByName("XXX_unrecognized")
	if !kept.IsValid() || kept.Len() == 0 {
		return nil
	}
	fields, _ := t.decode(kept.Bytes())
	delete(fields, droppedNumbers[source.Type().Name()])
	return fields
}

// decode returns the fields of an encoded message, or nil if it is none. It also says whether they have a key or a
// timestamp of the program. Any other content may differ from run to run, so it is only `true`.
func (t translator) decode(wire []byte) (fields message, hasOurs bool) {
	fields = message{}
	for len(wire) > 0 {
		tag, size := binary.Uvarint(wire)
		if size <= 0 {
			return nil, false
		}
		wire = wire[size:]
		var content any = true
		amount, size := binary.Uvarint(wire)
		switch kind := tag & 7; {
		case kind == wireVarint && size > 0:
			if small := t.times.small(amount); small != 0 && small < smallLimit && t.times.real(small) == amount {
				content = small
			}
		case kind == wireBytes && size > 0 && amount <= uint64(len(wire)-size):
			content = t.decodeBytes(wire[size : size+int(amount)])
			size += int(amount)
		case kind == wireFixed64 && len(wire) >= 8:
			size = 8
		case kind == wireFixed32 && len(wire) >= 4:
			size = 4
		default:
			return nil, false
		}
		wire, hasOurs = wire[size:], hasOurs || content != true
		name := fmt.Sprint(unknownMark, tag>>3)
		switch earlier := fields[name].(type) {
		case nil:
			fields[name] = content
		case []any:
			fields[name] = append(earlier, content)
		default:
			fields[name] = []any{earlier, content}
		}
	}
	return fields, hasOurs
}

// decodeBytes takes bytes for a message only if that has a key or a timestamp, because a text can look like one.
func (t translator) decodeBytes(content []byte) any {
	if bytes.HasPrefix(content, t.prefix) {
		return t.shortKey(content)
	}
	if fields, hasOurs := t.decode(content); hasOurs {
		return fields
	}
	return true
}
