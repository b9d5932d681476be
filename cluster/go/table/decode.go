package table

// Decodes a SelectResponse in both of TiDB's encodings. A value is a number: NULL is 0, and a text is its CRC-32.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/pingcap/tipb/go-tipb"
	"google.golang.org/protobuf/encoding/protowire"
)

// The first byte of each kind of datum.
const (
	nullFlag, compactBytesFlag, intFlag, uintFlag, decimalFlag, varintFlag, uvarintFlag = 0, 2, 3, 4, 6, 8, 9
)

const (
	digitsPerWord = 9
	wordBase      = 1_000_000_000
	decimalBytes  = 40 // in a chunk
)

// refusal is an error that the store has reported. All other errors of this file mean that the answer is damaged.
type refusal string

func (r refusal) Error() string { return "the store refused the query: " + string(r) }

// decodeAnswer returns the rows of a SelectResponse, and the entries of the index that a lookup has left to TiDB.
func decodeAnswer(data []byte, types []columnType) (rows, entries [][]int64, err error) {
	var answer tipb.SelectResponse
	if answer.Unmarshal(data) != nil {
		return nil, nil, errors.New("it is no message of protobuf")
	}
	if answer.Error != nil {
		return nil, nil, refusal(answer.Error.Msg)
	}
	if rows, err = decodeChunks(answer.Chunks, answer.EncodeType, types); err != nil {
		return nil, nil, err
	}
	if count := len(answer.IntermediateOutputs); count > 0 {
		output := answer.IntermediateOutputs[count-1]
		entries, err = decodeChunks(output.Chunks, output.EncodeType, entryTypes)
	}
	return rows, entries, err
}

// decodeChunks follows the EncodeType of the answer, not of the request, as TiDB does.
func decodeChunks(chunks []tipb.Chunk, encoding tipb.EncodeType, types []columnType) (rows [][]int64, _ error) {
	for _, chunk := range chunks {
		for in := (&input{rest: chunk.RowsData}); len(in.rest) > 0; {
			if encoding == tipb.EncodeType_TypeChunk {
				rows = append(rows, in.columns(types)...)
			} else {
				rows = append(rows, in.datums(types))
			}
			if in.err != nil {
				return nil, in.err
			}
		}
	}
	return rows, nil
}

// input keeps its first error, and then yields zeros.
type input struct {
	rest []byte
	err  error
}

func (in *input) fail(format string, values ...any) {
	if in.err == nil {
		in.err = fmt.Errorf(format, values...)
	}
}

func (in *input) take(size int) (taken []byte) {
	if size < 0 || size > len(in.rest) {
		in.fail("its rows end too early")
		return make([]byte, decimalBytes)
	}
	taken, in.rest = in.rest[:size], in.rest[size:]
	return taken
}

func (in *input) uvarint() uint64 {
	value, size := protowire.ConsumeVarint(in.rest)
	in.take(size)
	return value
}

func (in *input) datums(types []columnType) []int64 {
	row := make([]int64, len(types))
	for i := range row {
		switch flag := in.take(1)[0]; flag {
		case nullFlag:
		case intFlag:
			row[i] = int64(binary.BigEndian.Uint64(in.take(8)) ^ signBit)
		case uintFlag:
			row[i] = int64(binary.BigEndian.Uint64(in.take(8)))
		case varintFlag:
			row[i] = protowire.DecodeZigZag(in.uvarint())
		case uvarintFlag:
			row[i] = int64(in.uvarint())
		case compactBytesFlag:
			row[i] = int64(crc32.ChecksumIEEE(in.take(int(protowire.DecodeZigZag(in.uvarint())))))
		case decimalFlag:
			row[i] = in.decimalDatum()
		default:
			in.fail("a value has the unknown flag %d", flag)
		}
	}
	return row
}

// decimalDatum reads MySQL's binary form: words of nine digits, the first one as short as it can be. The highest bit
// is set in a positive number, and a negative one has all bits inverted.
func (in *input) decimalDatum() (value int64) {
	head := in.take(2)
	digits := int(head[0])
	if head[1] != 0 || digits == 0 {
		in.fail("a sum is no whole number")
		return 0
	}
	size := ((digits-1)%digitsPerWord + 2) / 2
	data := append([]byte{}, in.take(min(size, 4)+(digits-1)/digitsPerWord*4)...)
	sign, mask := int64(1), byte(0)
	if data[0] ^= 0x80; data[0]&0x80 != 0 {
		sign, mask = -1, 0xff
	}
	for size = min(size, 4); len(data) >= size; data, size = data[size:], 4 {
		var word int64
		for _, each := range data[:size] {
			word = word<<8 | int64(each^mask)
		}
		value = value*wordBase + word
	}
	return sign * value
}

// columns reads one chunk of TiDB, which has its columns one after the other.
func (in *input) columns(types []columnType) (rows [][]int64) {
	for i, kind := range types {
		values := in.column(kind)
		if i == 0 {
			rows = make([][]int64, len(values))
		}
		if len(values) != len(rows) {
			in.fail("the columns of a chunk differ in length")
			return nil
		}
		for at, value := range values {
			rows[at] = append(rows[at], value)
		}
	}
	return rows
}

func (in *input) column(kind columnType) []int64 {
	length, nulls := int(binary.LittleEndian.Uint32(in.take(4))), binary.LittleEndian.Uint32(in.take(4))
	if length > len(in.rest) {
		in.fail("its rows end too early")
		return nil
	}
	var present []byte
	if nulls > 0 {
		present = in.take((length + 7) / 8)
	}
	var ends []int
	for len(ends) <= length && kind == varchar {
		ends = append(ends, int(binary.LittleEndian.Uint64(in.take(8))))
	}
	values := make([]int64, length)
	for i := 0; i < length && in.err == nil; i++ {
		switch kind {
		case bigint:
			values[i] = int64(binary.LittleEndian.Uint64(in.take(8)))
		case varchar:
			values[i] = int64(crc32.ChecksumIEEE(in.take(ends[i+1] - ends[i])))
		case decimal:
			values[i] = in.decimalStruct()
		}
		if present != nil && present[i/8]>>(i%8)&1 == 0 {
			values[i] = 0
		}
	}
	return values
}

// decimalStruct reads TiDB's MyDecimal: three counts of digits, the sign, and nine words.
func (in *input) decimalStruct() (value int64) {
	data := in.take(decimalBytes)
	words := (int(data[0]) + digitsPerWord - 1) / digitsPerWord
	if data[1] != 0 || 4+4*words > decimalBytes {
		in.fail("a sum is no whole number")
		return 0
	}
	for word := range words {
		value = value*wordBase + int64(binary.LittleEndian.Uint32(data[4+4*word:]))
	}
	if data[3] != 0 {
		return -value
	}
	return value
}
