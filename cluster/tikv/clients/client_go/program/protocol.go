package main

import (
	"encoding/binary"
	"io"
	"sync"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tinylib/msgp/msgp"
)

// The operations of a request, as in process.py.
const (
	opBegin            = iota // starts a transaction, without a reply: its first request gets the error
	opGet                     // reads keys, each with a request to TiKV
	opBatchGet                // reads keys, all of a region with one request to TiKV
	opScan                    // reads at most `limit` keys from keys[0] to keys[1]
	opLock                    // locks keys and returns their newest values
	opCommit                  // commits
	opRollback                // releases all locks and forgets the transaction
	opTimestamp               // gets a timestamp
	opClose                   // closes the client
	opCollectGarbage          // raises the safe point to ts, after it has resolved all older locks
	opCountOldVersions        // counts the versions of the keys that no snapshot at or after ts shows
	opCompact                 // lets all stores compact their files
	opReadReplica             // reads keys at ts from the replica with the number `limit` of each region
	opScanReverse             // reads at most `limit` keys from before keys[1] down to keys[0]
	opDisturb                 // starts the faults of single requests with the seed ts; 0 ends them
	opHold                    // holds the requests that the keys name, and releases all others
	opResolveLocks            // resolves all locks from keys[0] to keys[1]
	opRaw                     // makes the call of RawKV with the number `limit`
	opFindSafeReplica         // finds a replica from keys[0] to keys[1] whose safe timestamp is at least ts
	opReadSafeReplica         // reads keys[2:] at ts from the replica with the address keys[0] and the route keys[1]
	opSweepLocks              // resolves each expired lock from keys[0] to keys[1] once, and reports the outcomes
	opSubscribe               // opens the subscription `txn` to the commits above ts from keys[0] to keys[1]
	opReceive                 // returns the next messages of the subscription `txn`
	opUnsubscribe             // closes the subscription `txn`, without a reply
	opResolveExpired          // resolves the expired locks from keys[0] to keys[1], and returns the oldest others
	opHoldGarbage             // sets the safe point of the service keys[0] to ts for `limit` seconds
	opHighestSafePoint        // returns the timestamp up to which garbage may be collected
)

// The modes of a transaction or a snapshot, as in process.py.
const (
	flagPessimistic = 1 << iota
	flagAsyncCommit
	flagOnePhase
	flagFollower
	flagStale
	flagPipelined
	flagFair
)

// request is an array in msgpack. Writes are applied before the operation.
type request struct {
	id      uint64 // of the reply; 0: none is wanted
	op      int
	client  uint64 // a logical client, which connects at its first request
	txn     uint64 // the transaction or the subscription; 0: read from a snapshot at `ts`
	timeout int64  // in milliseconds
	flags   int
	ts      uint64
	limit   int
	keys    [][]byte
	writes  []write
}

// The kinds of writes, as in process.py.
const (
	writePut = iota
	writeInsert
	writeDelete
)

type write struct {
	kind       int
	key, value []byte
}

// decoder reads msgpack and keeps the first error.
type decoder struct {
	rest []byte
	err  error
}

func take[T any](d *decoder, read func([]byte) (T, []byte, error)) (value T) {
	if d.err == nil {
		value, d.rest, d.err = read(d.rest)
	}
	return value
}

// decode reads one request. Its keys and values refer to `frame`.
func decode(frame []byte) (*request, []byte, error) {
	d := &decoder{rest: frame}
	take(d, msgp.ReadArrayHeaderBytes)
	r := &request{
		id:      take(d, msgp.ReadUint64Bytes),
		op:      take(d, msgp.ReadIntBytes),
		client:  take(d, msgp.ReadUint64Bytes),
		txn:     take(d, msgp.ReadUint64Bytes),
		timeout: take(d, msgp.ReadInt64Bytes),
		flags:   take(d, msgp.ReadIntBytes),
		ts:      take(d, msgp.ReadUint64Bytes),
		limit:   take(d, msgp.ReadIntBytes),
	}
	for count := take(d, msgp.ReadArrayHeaderBytes); count > 0 && d.err == nil; count-- {
		r.keys = append(r.keys, take(d, msgp.ReadBytesZC))
	}
	for count := take(d, msgp.ReadArrayHeaderBytes); count > 0 && d.err == nil; count-- {
		take(d, msgp.ReadArrayHeaderBytes)
		r.writes = append(r.writes, write{
			kind: take(d, msgp.ReadIntBytes), key: take(d, msgp.ReadBytesZC), value: take(d, msgp.ReadBytesZC),
		})
	}
	return r, d.rest, d.err
}

// reply answers the request with the same id. It is an array in msgpack, see GoReply in process.py.
type reply struct {
	id          uint64
	word        string // the word of an error in cluster/api/errors.py; empty: success
	message     string
	startTS     uint64
	forUpdateTS uint64
	commitTS    uint64   // of opCommit; for other operations their number, see GoReply in process.py
	mode        string   // how the transaction was committed
	values      [][]byte // nil: the key is absent
	sources     []source
	said        string            // the error by which client-go denied a commit that may have happened
	expiredUS   int64             // the deadline of a hurried commit, if it has ended the commit
	faults      []requestFault    // what was done to its requests
	attempts    []int             // for each key of a raw write, the requests that may have written it
	metLock     *kvrpcpb.LockInfo // for the message of an error; it is not sent
}

func (r *reply) append(out []byte) []byte {
	values := make([]any, len(r.values))
	for i, value := range r.values {
		if value != nil {
			values[i] = value
		}
	}
	sources := mapped(r.sources, func(s source) any { return []any{s.store, s.servedAs} })
	done := mapped(r.faults, func(f requestFault) any { return []any{f.fault, f.request, f.key, f.ms, f.startTS} })
	out, _ = msgp.AppendIntf(out, []any{ // it knows all these types
		r.id, r.word, r.message, r.startTS, r.forUpdateTS, r.commitTS, r.mode, values, sources, r.said, r.expiredUS,
		done, r.attempts,
	})
	return out
}

func mapped[T, U any](all []T, change func(T) U) (changed []U) {
	for _, each := range all {
		changed = append(changed, change(each))
	}
	return changed
}

// replies writes replies. Those that become ready during a write go into one frame together.
type replies struct {
	out     io.Writer
	mu      sync.Mutex
	ready   []byte
	count   uint32
	writing bool
}

func (r *replies) send(answer *reply) {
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
		_, _ = r.out.Write(frame) // if it fails, the socket is closed and the process ends
		r.mu.Lock()
	}
	r.writing = false
}
