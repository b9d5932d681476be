package main

import (
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"
	"math"
	"slices"
)

// header is ChunkHeader in harness/history/columns.py.
type header struct {
	Encoder    string   `json:"encoder"`
	Version    int      `json:"version"`
	Columns    []string `json:"columns"`
	Widths     []int    `json:"widths"`
	FNames     []string `json:"f_names"`
	Ops        int      `json:"ops"`
	Rows       int      `json:"rows"`
	Start      int64    `json:"start"`
	End        int64    `json:"end"`
	HistoryCRC uint32   `json:"history_crc"` // 0: these chunks are not kept
	PayloadCRC uint32   `json:"payload_crc"`
}

// chunk collects the columns of the entries in a block of lines.
type chunk struct {
	time, process, kind, f, length, rows []int64
	fields                               [][]int64
	ofRows                               [][3]int64
	column                               []int64 // these two are memory to use again
	payload                              []byte
}

func (c *chunk) addRow(what, key, value int64) {
	c.ofRows = append(c.ofRows, [3]int64{what, key, value})
}

func (c *chunk) clear() {
	for _, column := range []*[]int64{&c.time, &c.process, &c.kind, &c.f, &c.length, &c.rows} {
		*column = (*column)[:0]
	}
	for number := range c.fields {
		c.fields[number] = c.fields[number][:0]
	}
	c.ofRows = c.ofRows[:0]
}

// write writes a chunk in the format of columns.bin. The header has the encoder, the names and the span.
func (c *chunk) write(out io.Writer, about header) error {
	payload := c.payload[:0]
	add := func(column []int64) {
		width := widthOf(column)
		about.Widths = append(about.Widths, width)
		payload = appendColumn(payload, column, width)
	}
	for _, column := range slices.Concat([][]int64{c.time, c.process, c.kind, c.f, c.length, c.rows}, c.fields) {
		add(column)
	}
	for number := range len(about.Columns) - len(about.Widths) { // those of rows
		c.column = c.column[:0]
		for _, row := range c.ofRows {
			c.column = append(c.column, row[number])
		}
		add(c.column)
	}
	c.payload = payload
	about.Ops, about.Rows = len(c.time), len(c.ofRows)
	about.PayloadCRC = crc32.ChecksumIEEE(payload)
	text, err := json.Marshal(about)
	if err != nil {
		return err
	}
	prefix := []byte("QQCOLS1\n")
	prefix = binary.LittleEndian.AppendUint32(prefix, uint32(len(text)))
	prefix = binary.LittleEndian.AppendUint32(prefix, crc32.ChecksumIEEE(text))
	for _, part := range [][]byte{prefix, text, payload} {
		if _, err := out.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// widthOf returns the smallest type that holds all numbers of a column: 1 << width bytes.
func widthOf(column []int64) int {
	low, high := int64(0), int64(0)
	for _, number := range column {
		low, high = min(low, number), max(high, number)
	}
	switch {
	case low >= math.MinInt8 && high <= math.MaxInt8:
		return 0
	case low >= math.MinInt16 && high <= math.MaxInt16:
		return 1
	case low >= math.MinInt32 && high <= math.MaxInt32:
		return 2
	}
	return 3
}

func appendColumn(payload []byte, column []int64, width int) []byte {
	at, size := len(payload), len(column)<<width
	payload = slices.Grow(payload, size)[:at+size]
	to := payload[at:]
	switch width {
	case 0:
		for place, number := range column {
			to[place] = byte(number)
		}
	case 1:
		for place, number := range column {
			binary.LittleEndian.PutUint16(to[place*2:], uint16(number))
		}
	case 2:
		for place, number := range column {
			binary.LittleEndian.PutUint32(to[place*4:], uint32(number))
		}
	default:
		for place, number := range column {
			binary.LittleEndian.PutUint64(to[place*8:], uint64(number))
		}
	}
	return payload
}
