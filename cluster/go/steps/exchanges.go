package steps

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// Exchange counts equal requests about the locks of one transaction that got equal answers. The harness recognises
// the cause of a finding by them. harness/records/fuzz/steps.py explains the fields.
type Exchange struct {
	Request string      `json:"request"`
	Txn     int         `json:"txn"`
	Answer  string      `json:"answer"`
	Times   int         `json:"times"`
	First   int         `json:"first"`
	Last    int         `json:"last"`
	Keys    string      `json:"keys,omitempty"`
	Listed  string      `json:"listed,omitempty"`
	Spared  string      `json:"spared,omitempty"`
	Values  [][2]string `json:"values,omitempty"`
	Lock    MetLock     `json:"lock,omitzero"`
}

// MetLock is the lock by which a store has refused a request.
type MetLock struct {
	Txn         int    `json:"txn"`
	Key         string `json:"key"`
	Primary     string `json:"primary"`
	Pessimistic bool   `json:"pessimistic"`
}

// exchangeLog records the exchanges of one program. A stuck call repeats its requests thousands of times, so it counts them.
type exchangeLog struct {
	mu        sync.Mutex
	keys      [][]byte       // those of allKeys, as TiKV has them
	txns      map[uint64]int // the number of each transaction by its start_ts
	exchanges []Exchange
	positions map[string]int // in exchanges, by the text of an exchange without its counts
	total     int
	lockedAt  map[lockID]uint64 // the for_update_ts of the last accepted request; a lock that exists has at least that
	holdings  *holdings
}

func newExchangeLog(keys [][]byte) *exchangeLog {
	return &exchangeLog{
		keys: keys, txns: map[uint64]int{}, positions: map[string]int{}, lockedAt: map[lockID]uint64{},
		holdings: newHoldings(),
	}
}

func (l *exchangeLog) follow(startTS uint64, txn int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.txns[startTS] = txn
}

// attachTo gives the exchanges so far to the outcomes whose cause may lie in them.
func (l *exchangeLog) attachTo(outcomes []Outcome) []Outcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, out := range outcomes {
		if out.Stuck || out.Committed || out.Repeated || len(out.Streams) > 0 {
			outcomes[i].Exchanges = slices.Clone(l.exchanges)
		}
	}
	return outcomes
}

// add records a request about a transaction of the program, and its answer. It skips what a region has refused.
func (l *exchangeLog) add(req *tikvrpc.Request, resp *tikvrpc.Response, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	exchange := l.describeRequest(req)
	if exchange.Txn == 0 {
		return
	}
	if err != nil {
		exchange.Answer = "unknown"
	} else if regionError, _ := resp.GetRegionError(); regionError == nil {
		l.describeAnswer(&exchange, req, resp)
		l.holdings.afterAnswer(req, resp)
	} else {
		return
	}
	l.total++
	text := fmt.Sprint(exchange)
	if _, ok := l.positions[text]; !ok {
		exchange.First = l.total
		l.positions[text] = len(l.exchanges)
		l.exchanges = append(l.exchanges, exchange)
	}
	counted := &l.exchanges[l.positions[text]]
	counted.Times++
	counted.Last = l.total
}

func (l *exchangeLog) describeRequest(req *tikvrpc.Request) (exchange Exchange) {
	var startTS uint64
	switch r := req.Req.(type) {
	case *kvrpcpb.PessimisticLockRequest:
		exchange.Request, startTS = "lock", r.StartVersion
		if len(r.Mutations) > 0 && r.Mutations[0].Op != kvrpcpb.Op_PessimisticLock {
			exchange.Request = "shared-lock"
		}
	case *kvrpcpb.PrewriteRequest:
		exchange.Request, startTS = "prewrite", r.StartVersion
		if r.UseAsyncCommit {
			exchange.Request = "async-prewrite"
		}
		if r.UseAsyncCommit && (RequestInfo{Keys: keysOf(req)}).hasAll([][]byte{r.PrimaryLock}) {
			exchange.Listed = l.names(r.PrimaryLock) + l.names(r.Secondaries...)
		}
	case *kvrpcpb.CheckTxnStatusRequest:
		exchange.Request, startTS = "status", r.LockTs
	case *kvrpcpb.ResolveLockRequest:
		exchange.Request, startTS = "resolve", r.StartVersion
	case *kvrpcpb.PessimisticRollbackRequest:
		exchange.Request, startTS = "unlock", r.StartVersion
		for _, key := range l.keys {
			if l.lockedAt[lockID{startTS, string(key)}] > r.ForUpdateTs {
				exchange.Spared += l.names(key)
			}
		}
	default:
		return exchange
	}
	exchange.Txn, exchange.Keys = l.txns[startTS], l.names(keysOf(req)...)
	return exchange
}

func (l *exchangeLog) describeAnswer(exchange *Exchange, req *tikvrpc.Request, resp *tikvrpc.Response) {
	if !isAccepted(resp) {
		exchange.Answer = "refused"
		if r, ok := resp.Resp.(interface{ GetErrors() []*kvrpcpb.KeyError }); ok {
			if lock := r.GetErrors()[0].GetLocked(); lock != nil {
				isPessimistic := lock.LockType == kvrpcpb.Op_PessimisticLock
				exchange.Answer = "locked"
				exchange.Lock = MetLock{l.txns[lock.LockVersion], l.names(lock.Key), l.names(lock.PrimaryLock), isPessimistic}
			}
		}
		return
	}
	exchange.Answer = "accepted"
	switch r := resp.Resp.(type) {
	case *kvrpcpb.CheckTxnStatusResponse:
		exchange.Answer = statusIn(r)
		if exchange.Answer == "async" {
			exchange.Listed = l.names(r.LockInfo.PrimaryLock) + l.names(r.LockInfo.Secondaries...)
		}
	case *kvrpcpb.PessimisticLockResponse:
		lock := req.PessimisticLock()
		for _, key := range keysOf(req) {
			l.lockedAt[lockID{lock.StartVersion, string(key)}] = lock.ForUpdateTs
		}
		if keys := keysOf(req); len(r.Values) == len(keys) {
			for i, key := range keys {
				exchange.Values = append(exchange.Values, [2]string{l.names(key), unpadded(string(r.Values[i]))})
			}
		}
	}
}

// statusIn names the state of a transaction as client-go's TxnStatus reads it.
func statusIn(answer *kvrpcpb.CheckTxnStatusResponse) string {
	rollbacks := []kvrpcpb.Action{
		kvrpcpb.Action_NoAction, kvrpcpb.Action_LockNotExistRollback, kvrpcpb.Action_TTLExpireRollback,
	}
	switch {
	case answer.LockInfo.GetUseAsyncCommit():
		return "async"
	case answer.LockTtl != 0:
		return "alive"
	case answer.CommitVersion != 0:
		return "committed"
	case slices.Contains(rollbacks, answer.Action):
		return "rolled-back"
	}
	return "undecided"
}

// names returns the short names of keys, and ? for a key that the program does not have.
func (l *exchangeLog) names(keys ...[]byte) (names string) {
	for _, key := range keys {
		i := slices.IndexFunc(l.keys, func(own []byte) bool { return bytes.Equal(own, key) })
		names += ("?" + allKeys)[i+1 : i+2]
	}
	return names
}
