package tikvtest

import (
	"bytes"
	"compress/zlib"
	"encoding/json"
	"hash/crc32"
	"io"
	"os"

	"github.com/tinylib/msgp/msgp"
)

// A RecordBlock is a block of a record of messages, which are no longer compressed.
type RecordBlock struct {
	First, Count, Origin uint64
	SafePoint            uint64 `json:"safe_point"`
	IsEnd                bool   `json:"is_end"`
	Loss                 string
	Messages             []byte
}

// ReadRecord returns the blocks of a file. It panics at a damaged one.
func ReadRecord(path string) (blocks []RecordBlock) {
	for _, framed := range bytes.Split(Surely(os.ReadFile(path)), []byte("\xc1qqmessages1"))[1:] {
		encoded, checksum := framed[:len(framed)-crc32.Size], crc32.NewIEEE()
		checksum.Write(encoded)
		if !bytes.HasSuffix(framed, checksum.Sum(nil)) {
			panic("wrong checksum")
		}
		block := unpacked[RecordBlock](encoded)
		if block.Messages != nil {
			block.Messages = Surely(io.ReadAll(Surely(zlib.NewReader(bytes.NewReader(block.Messages)))))
		}
		blocks = append(blocks, block)
	}
	return blocks
}

// Lines returns the fields of each message, with the types of JSON.
func (b RecordBlock) Lines() [][]any {
	if b.Messages == nil {
		return nil
	}
	return unpacked[[][]any](b.Messages)
}

func unpacked[T any](encoded []byte) (value T) {
	var text bytes.Buffer
	Surely(msgp.UnmarshalAsJSON(&text, encoded))
	Surely(0, json.Unmarshal(text.Bytes(), &value))
	return value
}
