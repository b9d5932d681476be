// Package protocol reads and writes the messages of docs/clients.md#the-driver-protocol, and our additions to them
// (cluster/tikv/clients/client_go/protocol.py).
package protocol

import (
	"strings"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"quorumquake.invalid/client-go/access"
)

// Version is what `hello` answers.
const Version = 1

// The operations of every driver.
const (
	OpHello       = "hello"
	OpBegin       = "begin"
	OpGet         = "get"
	OpBatchGet    = "batch-get"
	OpScan        = "scan"
	OpScanReverse = "scan-reverse"
	OpLock        = "lock"
	OpCommit      = "commit"
	OpRollback    = "rollback"
	OpTimestamp   = "timestamp"
	OpClose       = "close"
)

// The operations of RawKV.
const (
	RawGet            = "raw-get"
	RawBatchGet       = "raw-batch-get"
	RawScan           = "raw-scan"
	RawPut            = "raw-put"
	RawBatchPut       = "raw-batch-put"
	RawDelete         = "raw-delete"
	RawBatchDelete    = "raw-batch-delete"
	RawCompareAndSwap = "raw-cas"
)

// The operations for the harness's own work.
const (
	OpCollectGarbage   = "collect-garbage"    // resolves all locks below ts, and raises the safe point to it
	OpCountOldVersions = "count-old-versions" // counts the versions of the keys that no snapshot from ts on shows
	OpCompact          = "compact"            // lets all stores compact their files
	OpReadReplica      = "read-replica"       // reads keys at ts from one replica of each region
	OpSelect           = "select"             // carries out a query of the workload `table` at ts, by the coprocessor
	OpDisturb          = "disturb"            // starts the faults of single requests with a seed, or ends them
	OpHold             = "hold"               // holds the requests that `held` names, and releases all others
	OpResolveLocks     = "resolve-locks"      // resolves all locks from start to end
	OpFindSafeReplica  = "find-safe-replica"  // finds a replica whose safe timestamp is at least ts
	OpReadSafeReplica  = "read-safe-replica"  // reads keys at ts from the replica with this address and route
	OpSweepLocks       = "sweep-locks"        // resolves each expired lock once, and reports the outcomes
	OpSubscribe        = "subscribe"          // opens a subscription to the commits above ts from start to end
	OpReceive          = "receive"            // returns the next messages of a subscription
	OpUnsubscribe      = "unsubscribe"        // closes a subscription, without a reply
	OpResolveExpired   = "resolve-expired"    // resolves the expired locks, and returns the oldest others
	OpHoldGarbage      = "hold-garbage"       // sets the safe point of a service to ts for some seconds
	OpHighestSafePoint = "highest-safe-point" // returns the timestamp up to which garbage may be collected
	OpTap              = "wire"               // asks the tap what another driver has sent
)

// The modes of a transaction or a snapshot.
const (
	FlagPessimistic = 1 << iota
	FlagAsyncCommit
	FlagOnePhase
	FlagFollower
	FlagStale
	FlagPipelined
	FlagFair
	FlagReadCommitted
	FlagHighest
)

// flagOf has the flag for each word of the protocol that is no default.
var flagOf = map[string]int{
	"pessimistic": FlagPessimistic, "fair": FlagFair, "follower": FlagFollower, "stale": FlagStale,
	"async": FlagAsyncCommit, "one-phase": FlagOnePhase, "pipelined": FlagPipelined,
	// Our additions, only for a snapshot.
	"highest": FlagHighest, "read-committed": FlagReadCommitted,
	"read-committed-follower": FlagReadCommitted | FlagFollower,
}

// Request is a message of the harness. Writes are applied before the operation.
type Request struct {
	ID           uint64 // of the reply; 0: none is wanted
	Op           string
	Client       uint64 // a logical client, which connects at its first request
	Txn          uint64 // 0: read from a snapshot at `ts`
	Timeout      int64  // in milliseconds
	Flags        int
	TS           uint64
	Keys, Values [][]byte
	Expected     []byte // nil: the key must be absent
	Start, End   []byte
	Limit        int
	Writes       []Write
	PD           []string
	Access       access.Settings

	// Our additions.
	DeadlinePercent int  // of the usual duration of a commit
	Process         *int // the logical process whose operation this is, for the trace
	Replica         int
	Address         string
	Route           []byte
	Seed            uint64
	Held            []string
	Subscription    uint64
	FalseStart      string // how a subscription ends that precedes the one to open
	FalseStartUS    int64  // and after how long
	Service         string
	Seconds         int64
	Query           []byte
}

// IsRaw reports whether the operation is one of RawKV.
func (r *Request) IsRaw() bool { return strings.HasPrefix(r.Op, "raw-") }

// The kinds of writes.
const (
	WritePut    = "put"
	WriteInsert = "insert"
	WriteDelete = "delete"
)

// Write is a change of one key.
type Write struct {
	Kind       string
	Key, Value []byte
}

// Reply answers the request with the same id.
type Reply struct {
	ID          uint64
	Word        string // the word of an error in cluster/api/errors.py; empty: success
	Message     string
	StartTS     uint64
	ForUpdateTS uint64
	CommitTS    uint64
	Mode        string // how the transaction was committed, in client-go's words
	TS          uint64
	Keys        [][]byte // of a scan
	Values      [][]byte // nil: the key is absent
	Swapped     bool

	// Of `hello`.
	Version                 uint64
	Library, LibraryVersion string
	Can                     []string

	// Our additions.
	Sources    []Source
	Said       string         // the error by which client-go denied a commit that may have happened
	ExpiredUS  int64          // the deadline of a hurried commit, if it has ended the commit
	Faults     []RequestFault // what was done to its requests
	Attempts   []int          // for each key of a raw write, the requests that may have written it
	Count      uint64         // of versions, stores, locks or held requests
	Counts     map[string]int // of the injected faults
	SafePoint  uint64
	Region     uint64
	Start, End []byte
	Address    string
	Route      []byte
	Records    [][]byte // locks, messages of the feed or parts of an answer, each encoded by itself

	MetLock *kvrpcpb.LockInfo // for the message of an error; it is not sent
}

// Source is the store that answered a read, and the kind of read: leader, follower or stale.
type Source struct{ Store, ServedAs string }

// RequestFault is what was done to one request; see RequestFault in cluster/api/requests.py.
type RequestFault struct {
	Fault, Request string
	Key            []byte // the first key of the request
	Ms             int64
	StartTS        uint64
}
