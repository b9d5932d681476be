package trace

// Stores the entries of the trace, as harness/history/trace_file.py reads them.

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"

	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/packed"
)

const (
	blockMarker  = "\xc1qqtrace1"
	pageBytes    = 256 << 10
	pageCount    = 4
	lengthBytes  = 4 // before each entry of a page; a length of 0 ends the page
	counterBytes = 8
)

// The reasons to drop an entry. Each has a counter behind the pages.
const (
	droppedOfSender = iota
	droppedForSize
	droppedForDisk
	dropReasons
)

// Buffer collects entries in a file that is mapped into memory. So an entry needs no system call, and still
// outlives a kill of this process. A goroutine compresses each full page into the trace, and no request waits for that.
type Buffer struct {
	path       string   // of the trace
	file       *os.File // its lock shows the harness that this process lives
	mu         sync.Mutex
	current    *page // nil: there is none with room
	turn       int   // counts the pages that have been current
	free, full chan *page
	counters   []byte
	failed     sync.Once
}

type page struct {
	memory  []byte
	used    int
	entries []storedEntry
}

// traceIndex has the facts of an entry by which readers select blocks.
type traceIndex struct {
	first, sent      int64
	startTS, ownerTS uint64
	isFaulted        bool
}

type storedEntry struct {
	traceIndex
	data []byte // nil: a later entry of the page has the same request with its answer
}

type placeInBuffer struct{ turn, position int }

// Open returns a buffer that appends requests to a file. After a failure it notes that there, and returns nil.
func Open(path string) *Buffer {
	b := &Buffer{path: path}
	if err := b.open(); err != nil {
		b.reportFailure(err)
		return nil
	}
	go b.savePages()
	return b
}

func (b *Buffer) open() (err error) {
	const size = pageCount*pageBytes + dropReasons*counterBytes
	if b.file, err = os.CreateTemp(filepath.Dir(b.path), filepath.Base(b.path)+".*"); err != nil {
		return err
	}
	if err = syscall.Flock(int(b.file.Fd()), syscall.LOCK_EX); err != nil {
		return err
	}
	if _, err = b.file.Write(make([]byte, size)); err != nil { // in a sparse file, a full disk would cause SIGBUS
		return err
	}
	memory, err := syscall.Mmap(int(b.file.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return err
	}
	b.free, b.full = make(chan *page, pageCount), make(chan *page, pageCount)
	for part := range slices.Chunk(memory[:pageCount*pageBytes], pageBytes) {
		b.free <- &page{memory: part}
	}
	b.counters = memory[pageCount*pageBytes:]
	return nil
}

// survive keeps a panic or a fault of the mapped memory from ending the client. Defer it with the result of
// debug.SetPanicOnFault(true).
func (b *Buffer) survive(panicsOnFault bool) {
	debug.SetPanicOnFault(panicsOnFault)
	if reason := recover(); reason != nil {
		b.reportFailure(reason)
	}
}

// reportFailure notes the first failure in the trace, or else in the log.
func (b *Buffer) reportFailure(reason any) {
	b.failed.Do(func() {
		note := fmt.Sprintf("A client could not record all its requests: %v.", reason)
		block := packed.After([]byte(blockMarker))
		block.Text("note", note)
		if packed.AppendIfRoom(b.path, block.Encoded()) != nil {
			fmt.Fprintln(os.Stderr, note)
		}
	})
}

// put stores an entry, or its newer version. It returns false if all pages wait for the disk.
func (b *Buffer) put(entry *Entry) bool {
	data := entry.Encoded()
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.pageFor(len(data))
	if p == nil {
		return false
	}
	start := p.used + lengthBytes
	end := start + copy(p.memory[start:], data)
	binary.LittleEndian.PutUint32(p.memory[p.used:], uint32(len(data))) // last, so that a kill leaves no half entry
	p.used = end
	if entry.stored.turn == b.turn {
		p.entries[entry.stored.position].data = nil
	}
	entry.stored = placeInBuffer{b.turn, len(p.entries)}
	p.entries = append(p.entries, storedEntry{entry.traceIndex, p.memory[start:end]})
	return true
}

// pageFor returns a page with room for an entry of this size, or nil. Every entry fits an empty page.
func (b *Buffer) pageFor(size int) *page {
	if b.current != nil && b.current.used+size+2*lengthBytes > pageBytes {
		b.full <- b.current
		b.current = nil
	}
	if b.current == nil && len(b.free) > 0 {
		b.current = <-b.free
		b.turn++
	}
	return b.current
}

func (b *Buffer) countDropped(reason, count int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	counter := b.counters[reason*counterBytes:]
	binary.LittleEndian.PutUint64(counter, binary.LittleEndian.Uint64(counter)+uint64(count))
}

// savePages moves each full page into the trace. Requests with faults get a block of their own, which is quick to find.
func (b *Buffer) savePages() {
	defer b.survive(debug.SetPanicOnFault(true))
	packer, _ := zlib.NewWriterLevel(nil, zlib.BestSpeed) // the level is valid
	var chosen []storedEntry
	for p := range b.full {
		for _, isFaulted := range []bool{false, true} {
			chosen = slices.DeleteFunc(append(chosen[:0], p.entries...), func(each storedEntry) bool {
				return each.data == nil || each.isFaulted != isFaulted
			})
			if len(chosen) == 0 {
				continue
			}
			if err := packed.AppendIfRoom(b.path, blockOf(chosen, packer)); err == packed.ErrFileIsFull {
				b.countDropped(droppedForSize, len(chosen))
			} else if err != nil {
				b.countDropped(droppedForDisk, len(chosen))
			}
		}
		clear(p.memory[:lengthBytes]) // first, so that a kill leaves no half page
		clear(p.memory)
		p.used, p.entries = 0, p.entries[:0]
		b.free <- p
	}
}

// blockOf compresses and indexes entries.
func blockOf(entries []storedEntry, packer *zlib.Writer) []byte {
	var compressed bytes.Buffer // writes to it cannot fail
	packer.Reset(&compressed)
	_, _ = packer.Write(msgp.AppendArrayHeader(nil, uint32(len(entries))))
	first, last := entries[0].first, entries[0].sent
	timestamps := make([]uint64, 0, 2*len(entries))
	for _, each := range entries {
		_, _ = packer.Write(each.data)
		first, last = min(first, each.first), max(last, each.sent)
		timestamps = append(timestamps, each.startTS, each.ownerTS)
	}
	_ = packer.Close()
	slices.Sort(timestamps)
	index, _ := binary.Append(nil, binary.BigEndian, slices.Compact(timestamps)) // it knows this type
	block := packed.After([]byte(blockMarker))
	block.Number("first", uint64(first))
	block.Number("last", uint64(last))
	block.Flag("faulted", entries[0].isFaulted)
	block.Bytes("timestamps", index)
	block.Bytes("requests", compressed.Bytes())
	return block.Encoded()
}
