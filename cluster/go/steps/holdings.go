package steps

import (
	"sync"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// HeldLock is an exclusive pessimistic lock that a store has granted, and that no request can have removed.
type HeldLock struct {
	Txn int    `json:"txn"`
	Key string `json:"key"`
}

type lockID struct {
	startTS uint64
	key     string // empty: all keys
}

// holdings knows which locks must still exist. A request that may remove one counts from the moment it is sent.
type holdings struct {
	mu       sync.Mutex
	granted  map[lockID]uint64 // the highest for_update_ts
	unlocked map[lockID]uint64 // a rollback removes only a lock with at most its own for_update_ts
	doubts   map[uint64]int    // by start_ts: the other requests that may have ended or changed its locks
}

func newHoldings() *holdings {
	return &holdings{granted: map[lockID]uint64{}, unlocked: map[lockID]uint64{}, doubts: map[uint64]int{}}
}

func (h *holdings) beforeSending(req *tikvrpc.Request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch r := req.Req.(type) {
	case *kvrpcpb.PessimisticLockRequest, *kvrpcpb.TxnHeartBeatRequest:
	case *kvrpcpb.PessimisticRollbackRequest:
		keys := r.Keys
		if len(keys) == 0 {
			keys = [][]byte{nil}
		}
		for _, key := range keys {
			id := lockID{r.StartVersion, string(key)}
			h.unlocked[id] = max(h.unlocked[id], r.ForUpdateTs)
		}
	case *kvrpcpb.CheckTxnStatusRequest:
		h.doubts[r.LockTs]++
	case interface{ GetStartVersion() uint64 }:
		h.doubts[r.GetStartVersion()]++
	}
}

// afterAnswer takes an answer without an error of the region.
func (h *holdings) afterAnswer(req *tikvrpc.Request, resp *tikvrpc.Response) {
	if !isAccepted(resp) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch r := req.Req.(type) {
	case *kvrpcpb.PessimisticLockRequest:
		for _, mutation := range r.Mutations {
			if mutation.Op == kvrpcpb.Op_PessimisticLock && !r.LockOnlyIfExists {
				id := lockID{r.StartVersion, string(mutation.Key)}
				h.granted[id] = max(h.granted[id], r.ForUpdateTs)
			}
		}
	case *kvrpcpb.CheckTxnStatusRequest:
		if statusIn(resp.Resp.(*kvrpcpb.CheckTxnStatusResponse)) == "alive" {
			h.doubts[r.LockTs]--
		}
	}
}

func (h *holdings) holds(startTS uint64, key []byte) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	id := lockID{startTS, string(key)}
	return h.doubts[startTS] == 0 && h.granted[id] > max(h.unlocked[id], h.unlocked[lockID{startTS, ""}])
}

// held returns the locks of the program that must exist now.
func (l *exchangeLog) held() (locks []HeldLock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, key := range l.keys {
		for startTS, txn := range l.txns {
			if l.holdings.holds(startTS, key) {
				locks = append(locks, HeldLock{txn, allKeys[i : i+1]})
			}
		}
	}
	return locks
}
