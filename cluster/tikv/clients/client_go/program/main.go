// Program client-go runs transactions on TiKV for a client process of quorumquake, through the official Go client.
//
// It is a driver: it reads requests from its standard input, and writes the replies to its standard output
// (protocol.go). It runs many requests at a time, and exits as soon as its input ends.
//
// With the only argument -relay, it is the relay of Raft messages instead (package relay).
package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/pingcap/log"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"quorumquake.invalid/client-go/relay"
)

func main() {
	endWithParent()
	debug.SetGCPercent(400) // the heap is small, and each collection takes CPU time from the cluster under test
	if len(os.Args) == 2 && os.Args[1] == "-relay" {
		if err := relay.Serve(os.Stdin); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		return
	}
	logErrors()
	arguments := useAccess(os.Args[1:])
	if fuzzPrefix != "" {
		if err := interpret(strings.Split(arguments[0], ",")); err != nil {
			fmt.Fprintln(os.Stderr, "client-go:", err)
		}
		os.Exit(0)
	}
	if readsRecords {
		if err := printRecords(strings.Split(arguments[0], ",")); err != nil {
			fmt.Fprintln(os.Stderr, oneLine(err))
			os.Exit(1)
		}
		return
	}
	useRoutes(arguments)
	server := &server{replies: &replies{out: os.Stdout}, clients: map[uint64]*client{}, txns: map[uint64]*txn{}}
	os.Stdout = os.Stderr // what a library prints must not get between the frames
	if err := server.serve(bufio.NewReaderSize(polledInput(), 1<<16)); err != nil {
		fmt.Fprintln(os.Stderr, "client-go:", err)
	}
	os.Exit(0) // at once: what is open dies with its client
}

// polledInput returns the standard input. Go's poller waits for a pipe, which saves a switch of threads at each frame.
func polledInput() *os.File {
	info, err := os.Stdin.Stat()
	if err != nil || info.Mode()&os.ModeNamedPipe == 0 || syscall.SetNonblock(syscall.Stdin, true) != nil {
		return os.Stdin
	}
	return os.NewFile(uintptr(syscall.Stdin), "stdin")
}

// logErrors lets client-go log errors to the standard error: each message three times a minute, because faults cause
// thousands of them.
func logErrors() {
	os.Setenv("ETCD_CLIENT_DEBUG", "error") // the level of a library that logs by itself
	stderr := zapcore.AddSync(os.Stderr)
	settings := log.Config{Level: "error", DisableStacktrace: true, DisableErrorVerbose: true}
	logger, properties, err := log.InitLoggerWithWriteSyncer(&settings, stderr, stderr)
	if err == nil {
		rarely := func(core zapcore.Core) zapcore.Core {
			return zapcore.NewSamplerWithOptions(core, time.Minute, 3, 0)
		}
		log.ReplaceGlobals(logger.WithOptions(zap.WrapCore(rarely)), properties)
	}
}

// serve reads frames until the input ends. A frame is a length of four bytes and that many bytes of requests. It
// returns an error if they are not requests.
func (s *server) serve(in io.Reader) error {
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
			s.start(request)
		}
	}
}
