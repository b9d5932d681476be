package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"slices"
	"strconv"
	"strings"
)

// The numbers of an entry before those of its encoder, and how many a row has.
var coreColumns = [...]string{"time", "process", "type", "f", "length", "rows"}

const rowColumns = 3

// chunk collects the columns of the entries in a block.
type chunk struct {
	encoder
	fNames             []string
	start, end         int64   // the bytes of the history
	core, fields, rows []int64 // the numbers of one entry or row after the other
	keptFields         int     // the lengths of these two without an entry that was refused
	keptRows           int
	payload            []byte // memory to use again
}

func (c *chunk) addRow(what, key, value int64) { c.rows = append(c.rows, what, key, value) }

// addEntry completes an entry, whose fields and rows were added before.
func (c *chunk) addEntry(e *entry, length int) {
	if e.f.code < 0 {
		e.f.code, c.fNames = int64(len(c.fNames)), append(c.fNames, e.f.name)
	}
	c.core = append(c.core, e.time, e.process, e.kind, e.f.code, int64(length), int64(len(c.rows)-c.keptRows)/rowColumns)
	c.keptFields, c.keptRows = len(c.fields), len(c.rows)
	c.end += int64(length)
}

// write writes the chunk in the format of columns.bin, and begins the next one. No file keeps it, so it has no checksum.
func (c *chunk) write(out io.Writer) error {
	if len(c.core) == 0 {
		return nil
	}
	c.fields, c.rows = c.fields[:c.keptFields], c.rows[:c.keptRows]
	var names, widths []string
	payload := c.payload[:0]
	put := func(prefix string, columns []string, table []int64) {
		for number, name := range columns {
			column := table[min(number, len(table)):]
			width := widthOf(column, len(columns))
			payload = appendColumn(payload, column, len(columns), width)
			names, widths = append(names, prefix+name), append(widths, strconv.Itoa(width))
		}
	}
	put("", coreColumns[:], c.core)
	put("field.", c.ofEntries, c.fields)
	put("row.", c.ofRows, c.rows)
	// ChunkHeader of harness/history/columns.py. Python refuses it if a name has a letter that JSON must escape.
	header := fmt.Sprintf(`{"encoder":"%s","version":1,"columns":["%s"],"widths":[%s],"f_names":["%s"],"ops":%d,`+
		`"rows":%d,"start":%d,"end":%d,"history_crc":0,"payload_crc":0}`,
		c.name, strings.Join(names, `","`), strings.Join(widths, ","), strings.Join(c.fNames, `","`),
		len(c.core)/len(coreColumns), len(c.rows)/rowColumns, c.start, c.end)
	prefix := binary.LittleEndian.AppendUint64([]byte("QQCOLS1\n"), uint64(len(header)))
	c.payload, c.start = payload, c.end
	c.core, c.fields, c.rows, c.keptFields, c.keptRows = c.core[:0], c.fields[:0], c.rows[:0], 0, 0
	if _, err := out.Write(append(prefix, header...)); err != nil {
		return err
	}
	_, err := out.Write(payload)
	return err
}

// widthOf returns the smallest type that holds every step-th number: 1 << width bytes.
func widthOf(numbers []int64, step int) int {
	var used uint64
	for at := uint(0); at < uint(len(numbers)); at += uint(step) {
		used |= uint64(numbers[at] ^ numbers[at]>>63)
	}
	return bits.Len(uint(bits.Len64(used) / 8))
}

// appendColumn appends every step-th number. It writes eight bytes of each, and the next one overwrites those too many.
func appendColumn(payload []byte, numbers []int64, step, width int) []byte {
	end, size := len(payload), 1<<width
	payload = slices.Grow(payload, (len(numbers)/step+1)*size+8)
	payload = payload[:cap(payload)]
	for at := uint(0); at < uint(len(numbers)); at += uint(step) {
		binary.LittleEndian.PutUint64(payload[end:end+8], uint64(numbers[at]))
		end += size
	}
	return payload[:end]
}
