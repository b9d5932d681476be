package transcript

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	raft "github.com/pingcap/kvproto/pkg/eraftpb"

	"quorumquake.invalid/client-go/packed"
	"quorumquake.invalid/client-go/tikvtest"
)

var heartbeat = plain(raft.Message{MsgType: raft.MessageType_MsgHeartbeat})

func started(t testing.TB) *Recorder {
	r := &Recorder{}
	r.Start(filepath.Join(t.TempDir(), "record"))
	return r
}

// awaitTaken waits until the writer has taken the queue.
func (r *Recorder) awaitTaken() {
	for isTaken := false; !isTaken; time.Sleep(time.Millisecond) {
		r.mu.Lock()
		isTaken = len(r.queue) == 0
		r.mu.Unlock()
	}
}

func spans(path string) []string {
	return tikvtest.Mapped(tikvtest.ReadRecord(path), func(b tikvtest.RecordBlock) string {
		return fmt.Sprintf("%s:%d+%d", b.Loss, b.First, b.Count)
	})
}

func TestConcurrentMessagesAreInTheOrderOfTheirTimes(t *testing.T) {
	r := started(t)
	r.RaiseSafePoint(9)
	r.RaiseSafePoint(8)
	var senders sync.WaitGroup
	for range 4 {
		senders.Go(func() {
			for range 2000 {
				r.Add(heartbeat, Passed)
			}
		})
	}
	senders.Wait()
	r.awaitTaken() // the timer writes without the end
	r.End(time.Minute)
	r.Add(heartbeat, Passed)
	r.End(time.Minute)
	var times []float64
	blocks := tikvtest.ReadRecord(r.file.path)
	for _, block := range blocks {
		tikvtest.WantEqual(t, block.First, uint64(len(times)))
		times = append(times, tikvtest.Mapped(block.Lines(), func(line []any) float64 { return line[0].(float64) })...)
	}
	tikvtest.WantEqual(t, slices.IsSorted(times), true)
	tikvtest.WantEqual(t, blocks[len(blocks)-1], tikvtest.RecordBlock{First: 8000, SafePoint: 9, IsEnd: true})
}

func TestAFullQueueLeavesAGap(t *testing.T) {
	r := &Recorder{isOn: true} // no writer yet, as if the disk were slow
	large := heartbeat
	large.Request = make([]byte, queueBytes/2)
	for range 5 {
		r.Add(large, Passed)
	}
	r.Start(filepath.Join(t.TempDir(), "record"))
	r.wakeWriter()
	r.awaitTaken()
	r.Add(heartbeat, Passed)
	r.End(time.Minute)
	tikvtest.ExpectText(t, spans(r.file.path), "[:0+2 queue:5+1 :6+0]")
}

func TestADiskThatHangsStopsNeitherMessagesNorTheEnd(t *testing.T) {
	r := started(t)
	tikvtest.WantEqual(t, syscall.Mkfifo(r.file.path, 0o600), nil) // opening it waits for a reader
	r.Add(heartbeat, Passed)
	r.wakeWriter()
	r.awaitTaken()
	r.Add(heartbeat, Passed)
	r.End(time.Millisecond)
	defer tikvtest.Surely(os.OpenFile(r.file.path, os.O_RDWR, 0)).Close()
	<-r.ended
}

func TestEachFailureLeavesAGapAtItsPlace(t *testing.T) {
	folder := t.TempDir()
	record, full := filepath.Join(folder, "record"), filepath.Join(folder, "full")
	if os.WriteFile(full, nil, 0o600) != nil || os.Truncate(full, packed.FileBytes) != nil {
		t.Fatal("cannot make a full record")
	}
	var f file
	write := func(path string, messages ...Message) {
		f.path = path
		for _, each := range messages {
			f.add(sighting{Message: each, number: f.next})
		}
		f.flush()
	}
	huge := appending(writing(0, remove("lock", strings.Repeat("k", messageBytes))))
	write(record, heartbeat, sent(Snapshot, nil), sent(Unknown, nil), huge, heartbeat)
	write(folder, heartbeat)
	write(record, heartbeat)
	write(full, heartbeat, heartbeat)
	f.path = record
	f.end()
	tikvtest.ExpectText(t, spans(record), "[:0+1 unreadable:4+1 disk:6+1 size:9+0]")
}

// deepSecond returns more than a deep run sends in a second: every second message has an entry, one in four with 32 KB.
func deepSecond() (messages []Message) {
	for number := range 225 {
		key, other, value := "qq/bank/"+rand.Text(), "qq/bank/"+rand.Text(), ""
		if number%4 == 0 {
			value = strings.Repeat("v", 32<<10)
		}
		messages = append(messages, heartbeat, appending(writing(0,
			put("", key, value), put("lock", key, fullLock), put("write", other+writeKey, fullWrite), remove("lock", other))))
	}
	return messages
}

func cpuNS() float64 {
	var usage syscall.Rusage
	tikvtest.Surely(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkSecond measures the CPU time of all threads for one second of a deep run; see benchmarks/bench_recording.py.
func BenchmarkSecond(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // as in main.go
	messages, r := deepSecond(), started(b)
	before := cpuNS()
	for b.Loop() {
		for _, each := range messages {
			r.Add(each, Passed)
		}
		r.wakeWriter()
		r.awaitTaken()
	}
	r.End(time.Minute)
	b.ReportMetric((cpuNS()-before)/float64(b.N), "cpu-ns")
	b.ReportMetric(float64(len(messages)), "messages")
	b.ReportMetric(float64(tikvtest.Surely(os.Stat(r.file.path)).Size())/float64(b.N), "bytes")
	for _, block := range tikvtest.ReadRecord(r.file.path) {
		if block.Loss != "" {
			b.Fatal("messages were lost: ", block.Loss)
		}
	}
}
