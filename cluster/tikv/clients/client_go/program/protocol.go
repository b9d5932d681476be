package main

// The messages of docs/reference/driver-protocol.md, and our additions to them (../protocol.py).

import (
	"strings"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

const protocolVersion = 1

// The operations of every driver; raw.go has those of RawKV.
const (
	opHello       = "hello"
	opBegin       = "begin"
	opGet         = "get"
	opBatchGet    = "batch-get"
	opScan        = "scan"
	opScanReverse = "scan-reverse"
	opLock        = "lock"
	opCommit      = "commit"
	opRollback    = "rollback"
	opTimestamp   = "timestamp"
	opClose       = "close"
)

// The operations for the harness's own work.
const (
	opCollectGarbage   = "collect-garbage"    // resolves all locks below ts, and raises the safe point to it
	opCountOldVersions = "count-old-versions" // counts the versions of the keys that no snapshot from ts on shows
	opCompact          = "compact"            // lets all stores compact their files
	opReadReplica      = "read-replica"       // reads keys at ts from one replica of each region
	opDisturb          = "disturb"            // starts the faults of single requests with a seed, or ends them
	opHold             = "hold"               // holds the requests that `held` names, and releases all others
	opResolveLocks     = "resolve-locks"      // resolves all locks from start to end
	opFindSafeReplica  = "find-safe-replica"  // finds a replica whose safe timestamp is at least ts
	opReadSafeReplica  = "read-safe-replica"  // reads keys at ts from the replica with this address and route
	opSweepLocks       = "sweep-locks"        // resolves each expired lock once, and reports the outcomes
	opSubscribe        = "subscribe"          // opens a subscription to the commits above ts from start to end
	opReceive          = "receive"            // returns the next messages of a subscription
	opUnsubscribe      = "unsubscribe"        // closes a subscription, without a reply
	opResolveExpired   = "resolve-expired"    // resolves the expired locks, and returns the oldest others
	opHoldGarbage      = "hold-garbage"       // sets the safe point of a service to ts for some seconds
	opHighestSafePoint = "highest-safe-point" // returns the timestamp up to which garbage may be collected
	opWire             = "wire"               // asks what another driver has sent, see wire.go
)

// The modes of a transaction or a snapshot.
const (
	flagPessimistic = 1 << iota
	flagAsyncCommit
	flagOnePhase
	flagFollower
	flagStale
	flagPipelined
	flagFair
)

// flagOf has the flag for each word of the protocol that is no default.
var flagOf = map[string]int{
	"pessimistic": flagPessimistic, "fair": flagFair, "follower": flagFollower, "stale": flagStale,
	"async": flagAsyncCommit, "one-phase": flagOnePhase, "pipelined": flagPipelined,
}

// request is a message of the harness. Writes are applied before the operation.
type request struct {
	id           uint64 // of the reply; 0: none is wanted
	op           string
	client       uint64 // a logical client, which connects at its first request
	txn          uint64 // 0: read from a snapshot at `ts`
	timeout      int64  // in milliseconds
	flags        int
	ts           uint64
	keys, values [][]byte
	expected     []byte // nil: the key must be absent
	start, end   []byte
	limit        int
	writes       []write
	pd           []string
	access       access

	// Our additions.
	deadlinePercent int  // of the usual duration of a commit
	process         *int // the logical process whose operation this is, for the trace
	replica         int
	address         string
	route           []byte
	seed            uint64
	held            []string
	subscription    uint64
	service         string
	seconds         int64
}

func (r *request) isRaw() bool { return strings.HasPrefix(r.op, "raw-") }

// The kinds of writes.
const (
	writePut    = "put"
	writeInsert = "insert"
	writeDelete = "delete"
)

type write struct {
	kind       string
	key, value []byte
}

// reply answers the request with the same id.
type reply struct {
	id          uint64
	word        string // the word of an error in cluster/api/errors.py; empty: success
	message     string
	startTS     uint64
	forUpdateTS uint64
	commitTS    uint64
	mode        string // how the transaction was committed, in client-go's words
	ts          uint64
	keys        [][]byte // of a scan
	values      [][]byte // nil: the key is absent
	swapped     bool
	isHello     bool

	// Our additions.
	sources    []source
	said       string         // the error by which client-go denied a commit that may have happened
	expiredUS  int64          // the deadline of a hurried commit, if it has ended the commit
	faults     []requestFault // what was done to its requests
	attempts   []int          // for each key of a raw write, the requests that may have written it
	count      uint64         // of versions, stores, locks or held requests
	counts     map[string]int // of the injected faults
	safePoint  uint64
	region     uint64
	start, end []byte
	address    string
	route      []byte
	records    [][]byte // locks or messages of the feed, each encoded by itself

	metLock *kvrpcpb.LockInfo // for the message of an error; it is not sent
}
