// Program client-go runs transactions on TiKV for a client process of quorumquake, through the official Go client.
//
// It reads requests from the socket that is its standard input and writes the replies to it (protocol.go). It runs many
// requests at a time, and exits as soon as the other side closes the socket or ends.
//
// With the only argument -relay, it is the relay of Raft messages instead (package relay).
package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"strings"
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
	conn, err := net.FileConn(os.Stdin)
	if err != nil {
		fmt.Fprintln(os.Stderr, "client-go: quorumquake starts this program, with a socket as its standard input:", err)
		os.Exit(2)
	}
	useRoutes(arguments[1:])
	server := &server{strings.Split(arguments[0], ","), &replies{out: conn}, map[uint64]*client{}, map[uint64]*txn{}}
	if err = server.serve(bufio.NewReaderSize(conn, 1<<16)); err != nil {
		fmt.Fprintln(os.Stderr, "client-go:", err)
	}
	os.Exit(0) // at once: what is open dies with its client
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

// serve reads frames until the socket is closed. A frame is a length of four bytes and that many bytes of requests. It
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
		for len(frame) > 0 {
			request, rest, err := decode(frame)
			if err != nil {
				return err
			}
			s.start(request)
			frame = rest
		}
	}
}
