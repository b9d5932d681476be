package main

import (
	"flag"
	"fmt"
	"math"
	"time"

	"github.com/BurntSushi/toml"
	"github.com/ngaut/unistore/tikv/raftstore"

	"quorumquake.invalid/standin/store/security"
)

// options are those of TiKV's command line that this program uses.
type options struct {
	addr      string
	advertise string
	pd        string
	dataDir   string
	labels    map[string]string
	logFile   string
	logLevel  string
	tick      time.Duration
	lease     time.Duration
	// failedStarts are the numbers of the starts that fail, from 1.
	failedStarts []int
	// unsynced is a planted mistake: both databases are written, but never synced.
	unsynced     bool
	printVersion bool
}

// fileOptions are the entries of TiKV's configuration that this program uses, and one of its own; it ignores all others.
type fileOptions struct {
	Raftstore struct {
		Lease string `toml:"raft-store-max-leader-lease"`
		Tick  string `toml:"raft-base-tick-interval"`
	}
	Server struct {
		Labels map[string]string
	}
	Storage struct {
		APIVersion int `toml:"api-version"`
	}
	Security security.Files
	Standin  struct {
		FailedStarts []int `toml:"failed-starts"`
		SyncWrites   *bool `toml:"sync-writes"`
		StaleCommits int   `toml:"stale-commits"`
		LostAnswers  int   `toml:"lost-answers"`
		AllCommits   bool  `toml:"all-commits"`
	}
}

func readOptions() (options, error) {
	var opts options
	flag.StringVar(&opts.addr, "addr", "127.0.0.1:20160", "address to listen on, HOST:PORT")
	flag.StringVar(&opts.advertise, "advertise-addr", "", "address for others (default: the same)")
	flag.StringVar(&opts.pd, "pd-endpoints", "127.0.0.1:2379", "addresses of PD, HOST:PORT,HOST:PORT")
	flag.StringVar(&opts.dataDir, "data-dir", ".", "directory of the data, created if it is missing")
	flag.StringVar(&opts.logFile, "log-file", "", "file of the log (default: standard error)")
	flag.StringVar(&opts.logLevel, "log-level", "info", "debug, info, warn or error")
	flag.DurationVar(&opts.tick, "raft-tick", time.Second, "base tick of Raft")
	flag.BoolVar(&opts.printVersion, "version", false, "print the version and exit")
	flag.BoolVar(&opts.printVersion, "V", false, "the same")
	file := flag.String("config", "", "TiKV's configuration, of which only a few entries are used")
	for _, name := range []string{"status-addr", "advertise-status-addr"} {
		flag.String(name, "", "ignored")
	}
	flag.Parse()
	if flag.NArg() > 0 {
		return opts, fmt.Errorf("unexpected argument %q", flag.Arg(0))
	}
	if opts.advertise == "" {
		opts.advertise = opts.addr
	}
	// The library measures its lease by the wall clock, so a clock that goes back lets a deposed leader serve stale reads.
	// TiKV does not do that. With a lease this short, each read asks the other stores.
	opts.lease = time.Millisecond
	var found fileOptions
	if *file != "" {
		if _, err := toml.DecodeFile(*file, &found); err != nil {
			return opts, fmt.Errorf("--config %s: %w", *file, err)
		}
	}
	opts.labels = found.Server.Labels
	opts.failedStarts = found.Standin.FailedStarts
	opts.unsynced = found.Standin.SyncWrites != nil && !*found.Standin.SyncWrites
	spoiled = commitAnswers{found.Standin.StaleCommits, found.Standin.LostAnswers}
	allCommits = found.Standin.AllCommits
	apiVersion = found.Storage.APIVersion
	err := security.Use(found.Security)
	if err != nil {
		return opts, err
	}
	if found.Raftstore.Lease != "" {
		if opts.lease, err = time.ParseDuration(found.Raftstore.Lease); err != nil {
			return opts, err
		}
	}
	if found.Raftstore.Tick != "" {
		opts.tick, err = time.ParseDuration(found.Raftstore.Tick)
	}
	return opts, err
}

// raftSettings are the defaults of the library, which has TiKV's times, except for the following.
func raftSettings(opts options, snapDir string) (*raftstore.Config, error) {
	settings := raftstore.NewDefaultConfig()
	settings.Addr = opts.advertise
	settings.SnapPath = snapDir
	settings.Labels = []raftstore.StoreLabel{{LabelKey: "standin", LabelValue: "not-tikv"}} // for whoever asks PD
	for name, value := range opts.labels {
		settings.Labels = append(settings.Labels, raftstore.StoreLabel{LabelKey: name, LabelValue: value})
	}
	settings.RaftBaseTickInterval = opts.tick
	settings.RaftStoreMaxLeaderLease = opts.lease
	// Apply one entry of the log at a time. The library writes what it applies together as one transaction of its
	// database, which keeps a single version of each key. Snapshots of a follower that catches up would lack the others.
	settings.RaftMaxSizePerMsg = 1
	// Messages to a store that is cut off wait in its connection. When that is full, the thread of Raft waits, and with it
	// every region. So there must be room for the longest partition.
	settings.GrpcRaftConnNum = 8
	settings.RaftMaxInflightMsgs = 32
	settings.PdHeartbeatTickInterval = 10 * opts.tick
	// PD adds replicas on a store only after its second heartbeat. With TiKV's 10 s, each new cluster would wait for that.
	settings.PdStoreHeartbeatTickInterval = 2 * opts.tick
	// A snapshot that is built again while its files exist is refused (snapshot.go), so they must go soon.
	settings.SnapMgrGcTickInterval = 10 * opts.tick
	settings.SnapGcTimeout = 5 * time.Second
	// A deposed leader that returns to a compacted log crashes, so logs only grow.
	settings.RaftLogGcThreshold = math.MaxUint64 / 2
	settings.RaftLogGcCountLimit = math.MaxUint64 / 2
	settings.RaftLogGcSizeLimit = math.MaxUint64 / 2
	return settings, settings.Validate()
}
