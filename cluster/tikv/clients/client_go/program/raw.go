package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
)

// The calls of opRaw, as RAW_CALLS in cluster/api/raw.py.
const (
	rawGet = iota
	rawBatchGet
	rawScan
	rawPut
	rawBatchPut
	rawDelete
	rawBatchDelete
	rawCompareAndSwap
)

// rawOnly forbids transactions: with API version 1 they must not share a cluster with raw keys.
var rawOnly bool

// rawOptions are clientOptions for RawKV.
var rawOptions []rawkv.ClientOpt

// connectRaw returns the connection for RawKV, and makes it if there is none.
func (c *client) connectRaw() (*rawkv.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.raw != nil {
		return c.raw, nil
	}
	security := config.GetGlobalConfig().Security
	options := append([]rawkv.ClientOpt{rawkv.WithSecurity(security)}, rawOptions...)
	raw, err := rawkv.NewClientWithOpts(context.Background(), c.addresses, options...)
	if err != nil {
		return nil, err
	}
	// rawkv does not reveal its RPC client, which has no connections yet. So an equal one replaces it.
	codec := raw.GetPDClient().(*tikv.CodecPDClient).GetCodec()
	rpc := tikv.NewRPCClient(tikv.WithSecurity(security), tikv.WithCodec(codec))
	c.faulty = &faultyClient{Client: rpc}
	rawkv.ClientProbe{Client: raw}.SetRPCClient(rawWitness{c.faulty})
	c.raw = raw.SetAtomicForCAS(true)
	return c.raw, nil
}

// callRaw makes the call with the number `limit`. Its `writes` have the keys and values, see RawStore in raw.py.
func (c *client) callRaw(ctx context.Context, r *request, answer *reply) error {
	var keys, values [][]byte
	for _, each := range r.writes {
		keys, values = append(keys, each.key), append(values, nil)
		if each.kind != writeDelete {
			values[len(values)-1] = each.value
		}
	}
	seen := &rawAttempts{byKey: map[string]int{}}
	disturbed := &witness{} // only the faults of single requests use it
	defer disturbed.report(answer, true)
	ctx = context.WithValue(interceptor.WithRPCInterceptor(ctx, disturbed), rawAttemptsKey{}, seen)
	raw, err := c.connectRaw()
	if err == nil {
		answer.values, err = callRawKV(ctx, raw, r.limit, keys, values)
	}
	if r.limit == rawCompareAndSwap {
		keys = keys[:1]
	}
	for i := 0; r.limit >= rawPut && i < len(keys); i++ { // rawkv has waited for all its requests
		answer.attempts = append(answer.attempts, seen.byKey[string(keys[i])])
	}
	return errors.Join(err, seen.hidden)
}

// callRawKV makes one call of RawKV, and returns what it has read as a flat list: key, value, key, value.
func callRawKV(ctx context.Context, raw *rawkv.Client, call int, keys, values [][]byte) (found [][]byte, err error) {
	switch call {
	case rawGet:
		values[0], err = raw.Get(ctx, keys[0])
	case rawBatchGet:
		values, err = raw.BatchGet(ctx, keys)
	case rawScan:
		keys, values, err = raw.Scan(ctx, keys[0], keys[1], rawkv.MaxRawKVScanLimit)
	case rawPut:
		return nil, raw.Put(ctx, keys[0], values[0])
	case rawBatchPut:
		return nil, raw.BatchPut(ctx, keys, values)
	case rawDelete:
		return nil, raw.Delete(ctx, keys[0])
	case rawBatchDelete:
		return nil, raw.BatchDelete(ctx, keys)
	case rawCompareAndSwap:
		previous, swapped, err := raw.CompareAndSwap(ctx, keys[0], values[0], values[1])
		if swapped || err != nil {
			return nil, err
		}
		return [][]byte{keys[0], previous}, nil
	}
	for i := 0; err == nil && i < len(keys); i++ {
		found = append(found, keys[i], values[i])
	}
	return found, err
}

// rawAttempts is what rawWitness has seen of one call. The context of the call carries it.
type rawAttempts struct {
	mu     sync.Mutex
	byKey  map[string]int // the requests that may have written each key
	hidden error          // an error inside the answer to a batch get or a scan, which rawkv takes for absent keys
}

type rawAttemptsKey struct{}

// rawWitness watches each attempt to send a request. It must be the outermost wrapper, and see what rawkv sees.
type rawWitness struct{ tikv.Client }

// SendRequest implements tikv.Client. rawkv sends nothing asynchronously.
func (w rawWitness) SendRequest(
	ctx context.Context, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	info := requestInfo(req)
	resp, err := w.Client.SendRequest(ctx, store, req, timeout)
	seen := ctx.Value(rawAttemptsKey{}).(*rawAttempts)
	seen.mu.Lock()
	defer seen.mu.Unlock()
	if info.Is("write") && (err != nil || mayHaveTakenEffect(resp)) {
		for _, key := range info.Keys {
			seen.byKey[string(key)]++
		}
	}
	if err == nil {
		for _, pair := range rawPairs(resp) {
			if pair.Error != nil {
				seen.hidden = errors.New(pair.Error.String())
			}
		}
	}
	return resp, err
}

func rawPairs(resp *tikvrpc.Response) []*kvrpcpb.KvPair {
	if scan, ok := resp.Resp.(*kvrpcpb.RawScanResponse); ok {
		return scan.GetKvs()
	}
	batch, _ := resp.Resp.(*kvrpcpb.RawBatchGetResponse)
	return batch.GetPairs()
}
