package protocol

import (
	"encoding/binary"
	"io"
	"sync"

	"github.com/tinylib/msgp/msgp"
)

// ReadRequests passes each request to `start` until the input ends. A frame is a length of four bytes and that many
// bytes of requests. It returns an error if they are not requests.
func ReadRequests(in io.Reader, start func(*Request)) error {
	var length [4]byte
	for {
		if _, err := io.ReadFull(in, length[:]); err != nil {
			return nil
		}
		frame := make([]byte, binary.BigEndian.Uint32(length[:])) // requests refer to it, so each has its own
		if _, err := io.ReadFull(in, frame); err != nil {
			return nil
		}
		requests, err := decode(frame)
		if err != nil {
			return err
		}
		for _, request := range requests {
			start(request)
		}
	}
}

// Replies writes replies. Those that become ready during a write go into one frame together.
type Replies struct {
	Out     io.Writer
	mu      sync.Mutex
	ready   []byte
	count   uint32
	writing bool
}

// Send writes a reply, or leaves it to the goroutine that is writing.
func (r *Replies) Send(answer *Reply) {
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
		_, _ = r.Out.Write(frame) // if it fails, the pipe is closed and the process ends
		r.mu.Lock()
	}
	r.writing = false
}
