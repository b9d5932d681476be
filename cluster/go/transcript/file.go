package transcript

// Stores messages in blocks, as harness/history/message_file.py reads them.

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"hash/crc32"
	"sync/atomic"

	"quorumquake.invalid/client-go/packed"
)

const (
	blockMarker  = "\xc1qqmessages1"
	blockBytes   = 256 << 10 // a block of this size, before its compression, takes no further message
	messageBytes = 1 << 20   // a larger message, without its values, leaves a gap
)

// The reasons for a gap.
const (
	lostInQueue      = "queue"
	lostForSize      = "size"
	lostForDisk      = "disk"
	lostAsUnreadable = "unreadable"
)

// A file collects consecutive messages in a block. Other goroutines than its writer use only the atomic fields.
type file struct {
	path              string
	origin, safePoint atomic.Uint64
	isAbandoned       atomic.Bool

	first, next uint64 // the block has the numbers from `first` up to, but without, `next`
	loss        string // why the message before `first` is missing
	lines       packed.Values
	lineCount   int
	packer      *zlib.Writer
}

// add appends the message that has the number `next`.
func (f *file) add(s sighting) {
	lines, isRead := linesOf(s)
	longer := f.lines
	for _, each := range lines {
		longer = appendLine(longer, s, each)
	}
	if !isRead || len(longer)-len(f.lines) > messageBytes {
		f.skipTo(s.number+1, lostAsUnreadable)
		return
	}
	f.lines, f.lineCount, f.next = longer, f.lineCount+len(lines), s.number+1
	if len(f.lines) >= blockBytes {
		f.flush()
	}
}

// skipTo ends the block if messages before `number` are missing, so that no block spans a gap.
func (f *file) skipTo(number uint64, loss string) {
	if number > f.next {
		f.flush()
		f.first, f.next, f.loss = number, number, loss
	}
}

// flush writes the block or drops it, and begins the next one.
func (f *file) flush() {
	if f.next == f.first {
		return
	}
	block := f.header()
	block.Bytes("messages", f.compressed())
	switch f.save(block, packed.AppendIfRoom) {
	case nil:
		f.loss = ""
	case packed.ErrFileIsFull:
		f.loss = lostForSize
	default:
		f.loss = lostForDisk
	}
	f.first, f.lines, f.lineCount = f.next, f.lines[:0], 0
}

// end writes the end mark, also beyond the limits, because it says how many messages are missing.
func (f *file) end() {
	block := f.header()
	block.Flag("is_end", true)
	_ = f.save(block, packed.Append) // the reader detects a missing mark
}

func (f *file) header() packed.Map {
	block := packed.After([]byte(blockMarker))
	block.Number("first", f.first)
	block.Number("count", f.next-f.first)
	block.Number("safe_point", f.safePoint.Load())
	block.Number("origin", f.origin.Load())
	block.Text("loss", f.loss)
	return block
}

func (f *file) compressed() []byte {
	if f.packer == nil {
		f.packer, _ = zlib.NewWriterLevel(nil, zlib.BestSpeed) // the level is valid
	}
	var out bytes.Buffer // writes to it cannot fail
	f.packer.Reset(&out)
	_, _ = f.packer.Write(packed.Values{}.Array(f.lineCount))
	_, _ = f.packer.Write(f.lines)
	_ = f.packer.Close()
	return out.Bytes()
}

func (f *file) save(block packed.Map, appendTo func(string, []byte) error) error {
	if f.isAbandoned.Load() {
		return nil
	}
	encoded := block.Encoded()
	return appendTo(f.path, binary.BigEndian.AppendUint32(encoded, crc32.ChecksumIEEE(encoded[len(blockMarker):])))
}
