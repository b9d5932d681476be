package relay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/encoding"
)

const endPatience = 10 * time.Second // for the last writes of the record; below ANSWER_S of the harness

// An order is one packet from the harness, in JSON. The relay answers each with its number, except "connected".
type order struct {
	Number  int
	Do      string // see obey; "connected" answers the relay's dial with that number
	Store   string
	Address string
	Rule    *rule

	Path      []byte // of the record; it need not be UTF-8
	Origin    uint64
	SafePoint uint64 `json:"safe_point"`
}

// harness is the connection to the process that has started the relay.
type harness struct {
	conn    *net.UnixConn
	dials   atomic.Int64
	waiting sync.Map // by the number of a dial, a channel for its connection
}

// Serve runs the relay until the harness closes `control`, a Unix socket for packets.
func Serve(control *os.File) error {
	encoding.RegisterCompressor(deflate{})
	conn, err := net.FileConn(control)
	if err != nil {
		return err
	}
	h := &harness{conn: conn.(*net.UnixConn)}
	r := newRelay(h.dial)
	packet := make([]byte, 1<<16)
	rights := make([]byte, syscall.CmsgSpace(4))
	for {
		length, rightsLength, _, _, err := h.conn.ReadMsgUnix(packet, rights)
		if err != nil || length == 0 {
			return nil
		}
		var o order
		if err := json.Unmarshal(packet[:length], &o); err != nil {
			return err
		}
		if err := h.obey(r, o, socketIn(rights[:rightsLength])); err != nil {
			return err
		}
	}
}

// socketIn returns the socket that came with a packet, or nil.
func socketIn(rights []byte) *os.File {
	messages, _ := syscall.ParseSocketControlMessage(rights)
	for _, each := range messages {
		if descriptors, _ := syscall.ParseUnixRights(&each); len(descriptors) == 1 {
			return os.NewFile(uintptr(descriptors[0]), "socket")
		}
	}
	return nil
}

func (h *harness) obey(r *relay, o order, socket *os.File) error {
	defer socket.Close() // the package net works with a copy
	var done tally
	switch o.Do {
	case "connected":
		var conn net.Conn
		if socket != nil {
			conn, _ = net.FileConn(socket)
		}
		if answer, waits := h.waiting.LoadAndDelete(o.Number); waits {
			answer.(chan net.Conn) <- conn
		}
		return nil
	case "store":
		proxy, err := net.FileListener(socket)
		if err != nil {
			return err
		}
		r.addStore(o.Store, o.Address, proxy)
	case "add":
		r.rules.add(o.Rule)
	case "look":
		done = r.rules.look(o.Rule.ID)
	case "suspend":
		r.rules.suspend(o.Rule.ID)
	case "remove":
		done = r.rules.remove(o.Rule.ID)
	case "record":
		r.recorder.RaiseSafePoint(o.SafePoint)
		r.recorder.Start(string(o.Path))
	case "origin":
		r.recorder.SetOrigin(o.Origin)
	case "safe-point":
		r.recorder.RaiseSafePoint(o.SafePoint)
	case "end-record":
		go func() { // other orders must not wait for the disk
			r.recorder.End(endPatience)
			h.send(map[string]any{"number": o.Number})
		}()
		return nil
	default:
		return fmt.Errorf("no such order: %q", o.Do)
	}
	h.send(map[string]any{"number": o.Number, "tally": done})
	return nil
}

// dial asks the harness for a connection. The harness always answers, and has its own time limit.
func (h *harness) dial(_ context.Context, l link) (net.Conn, error) {
	number := int(h.dials.Add(1))
	answer := make(chan net.Conn, 1)
	h.waiting.Store(number, answer)
	h.send(map[string]any{"number": number, "dial": []string{l.from, l.to}})
	if conn := <-answer; conn != nil {
		return conn, nil
	}
	return nil, errors.New(l.from + " cannot connect to " + l.to)
}

func (h *harness) send(fields map[string]any) {
	packet, _ := json.Marshal(fields)
	h.conn.Write(packet) // if the harness is gone, Serve ends
}
