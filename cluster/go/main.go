// Program client-go does all the work of quorumquake that needs Go. Its options choose one of seven modes:
//
//   - Without one of the others, it is the driver of the official Go client (package driver). It also has the tap.
//   - With -fuzz, it carries out the programs of `quorumquake fuzz` (package fuzz).
//   - With -single, it sends the programs of single requests (package single).
//   - With -records, it prints the MVCC records of some keys (package records).
//   - With -stalls, it sends probes: single requests to single servers (package stalls).
//   - With -backups, it coordinates backups, restores and ingests (package backups).
//   - With the only argument -relay, it is the relay of Raft messages (package relay).
//
// The packages share no global: this one makes what they have in common, and passes it to them. Their jobs:
//
//	driver, protocol, reads, witness      the calls of client-go, and what their requests prove
//	table                                 the queries that TiDB would send to the coprocessor
//	admin, feed, records, stalls          the harness's own work: garbage and locks, change feed, MVCC records, probes
//	backups                               backups, restores, ingests and flashbacks
//	faults, trace                         disturb single requests; record all requests
//	tap, audit                            a proxy for another client library; the rules for its requests
//	relay, transcript                     a proxy between the stores; the record of their Raft messages
//	fuzz, steps                           carry out programs; each finding gets a copy of steps
//	single                                sends single requests; each such finding gets a copy
//	access, forward, rpc                  shared: connections, gRPC's frames, the meaning of requests
//	packed, recent, waiting               shared: msgpack, a map of bounded size, waits that end with a context
package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/backups"
	"quorumquake.invalid/client-go/driver"
	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/fuzz"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/records"
	"quorumquake.invalid/client-go/relay"
	"quorumquake.invalid/client-go/single"
	"quorumquake.invalid/client-go/stalls"
	"quorumquake.invalid/client-go/tap"
	"quorumquake.invalid/client-go/trace"
)

func main() {
	endWithParent()
	debug.SetGCPercent(400) // the heap is small, and each collection takes CPU time from the cluster under test
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(1, runtime.GOMAXPROCS(0)/2)) // so do idle threads, which spin to look for work
	}
	if len(os.Args) == 2 && os.Args[1] == "-relay" {
		if err := relay.Serve(os.Stdin); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		return
	}
	logErrors()
	o := parseOptions(os.Args[1:])
	o.applyAccess()
	out := os.Stdout
	os.Stdout = os.Stderr // what a library prints must not get into the answers
	var err error
	switch {
	case o.fuzzPrefix != "":
		err = fuzz.Interpret(os.Stdin, out, o.pd(), o.settings, o.fuzzPrefix, o.ownCluster)
	case o.sendsSingle:
		err = single.Serve(polledInput(), out, o.pd(), o.settings.Keyspace)
	case o.readsRecords:
		if err := records.Answer(os.Stdin, out, o.pd(), o.settings); err != nil {
			fmt.Fprintln(os.Stderr, protocol.OneLine(err))
			os.Exit(1)
		}
	case o.stalls:
		err = stalls.Serve(polledInput(), out, o.pd(), o.settings)
	case o.backsUp:
		err = backups.Serve(polledInput(), out, o.pd(), o.settings)
	default:
		err = drive(o, out)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "client-go:", err)
	}
	os.Exit(0) // at once: what is open dies with its client
}

// drive runs the driver. It shares the faults of requests with the tap, and the trace if the options say so.
func drive(o options, out io.Writer) error {
	if len(o.arguments) > 0 {
		access.UseRoutes(o.arguments)
	}
	// A logical client runs one operation at a time, and would open four connections to each store after each fault.
	config.UpdateGlobal(func(all *config.Config) { all.TiKVClient.GrpcConnectionCount = 1 })
	parts := driver.Parts{Access: o.settings, Zone: o.zone, Faults: faults.NewSwitchboard()}
	if o.tracePath != "" {
		parts.Trace = trace.Open(o.tracePath)
	}
	var ofTap *trace.Buffer
	if o.tracesTap {
		ofTap = parts.Trace
	}
	parts.Tap = tap.New(parts.Faults, ofTap)
	return driver.Serve(bufio.NewReaderSize(polledInput(), 1<<16), out, parts)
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
