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

// The operations of RawKV.
const (
	rawGet            = "raw-get"
	rawBatchGet       = "raw-batch-get"
	rawScan           = "raw-scan"
	rawPut            = "raw-put"
	rawBatchPut       = "raw-batch-put"
	rawDelete         = "raw-delete"
	rawBatchDelete    = "raw-batch-delete"
	rawCompareAndSwap = "raw-cas"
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
	c.faulty = &faultyClient{Client: rpc, tracer: newTracer(false)}
	rawkv.ClientProbe{Client: raw}.SetRPCClient(rawWitness{c.faulty})
	c.raw = raw.SetAtomicForCAS(true)
	return c.raw, nil
}

// callRaw makes a call of RawKV, and counts the attempts of a write.
func (c *client) callRaw(ctx context.Context, r *request, answer *reply) error {
	seen := &rawAttempts{byKey: map[string]int{}}
	disturbed := &witness{} // only the faults of single requests use it
	defer disturbed.report(answer, true)
	ctx = context.WithValue(interceptor.WithRPCInterceptor(ctx, disturbed), rawAttemptsKey{}, seen)
	raw, err := c.connectRaw()
	if err == nil {
		err = callRawKV(ctx, raw, r, answer)
	}
	err = errors.Join(err, seen.hidden)
	if r.op == rawGet || r.op == rawBatchGet || r.op == rawScan {
		return err
	}
	for _, key := range r.keys { // rawkv has waited for all its requests
		answer.attempts = append(answer.attempts, seen.byKey[string(key)])
	}
	return err
}

// callRawKV makes one call of RawKV, and puts what it has read into the reply.
func callRawKV(ctx context.Context, raw *rawkv.Client, r *request, answer *reply) (err error) {
	var found []byte
	switch r.op {
	case rawGet:
		found, err = raw.Get(ctx, r.keys[0])
		answer.values = [][]byte{found}
	case rawBatchGet:
		answer.values, err = raw.BatchGet(ctx, r.keys)
	case rawScan:
		answer.keys, answer.values, err = raw.Scan(ctx, r.start, r.end, r.limit)
	case rawPut:
		err = raw.Put(ctx, r.keys[0], r.values[0])
	case rawBatchPut:
		err = raw.BatchPut(ctx, r.keys, r.values)
	case rawDelete:
		err = raw.Delete(ctx, r.keys[0])
	case rawBatchDelete:
		err = raw.BatchDelete(ctx, r.keys)
	case rawCompareAndSwap:
		if found, answer.swapped, err = raw.CompareAndSwap(ctx, r.keys[0], r.expected, r.values[0]); !answer.swapped {
			answer.values = [][]byte{found}
		}
	default:
		err = refuse(ctx, r, answer)
	}
	return err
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
