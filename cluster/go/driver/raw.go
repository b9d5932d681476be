package driver

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/trace"
	"quorumquake.invalid/client-go/witness"
)

// connectRaw returns the connection for RawKV, and makes it if there is none.
func (c *client) connectRaw() (*rawkv.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.raw != nil {
		return c.raw, nil
	}
	security := config.GetGlobalConfig().Security
	options := append([]rawkv.ClientOpt{rawkv.WithSecurity(security)}, c.Access.RawOptions()...)
	raw, err := rawkv.NewClientWithOpts(context.Background(), c.addresses, options...)
	if err != nil {
		return nil, err
	}
	// rawkv does not reveal its RPC client, which has no connections yet. So an equal one replaces it.
	codec := raw.GetPDClient().(*tikv.CodecPDClient).GetCodec()
	inner := tikv.NewRPCClient(tikv.WithSecurity(security), tikv.WithCodec(codec))
	c.faulty = faults.NewClient(inner, c.Faults, trace.NewTracer(c.Trace, false))
	rawkv.ClientProbe{Client: raw}.SetRPCClient(rawWitness{c.faulty})
	c.raw = raw.SetAtomicForCAS(true)
	return c.raw, nil
}

// callRaw makes a call of RawKV, and counts the attempts of a write.
func (c *client) callRaw(ctx context.Context, r *protocol.Request, answer *protocol.Reply) error {
	seen := &rawAttempts{byKey: map[string]int{}}
	disturbed := &witness.Witness{} // only the faults of single requests use it
	defer disturbed.Report(answer, true)
	ctx = context.WithValue(interceptor.WithRPCInterceptor(ctx, disturbed), rawAttemptsKey{}, seen)
	raw, err := c.connectRaw()
	if err == nil {
		err = callRawKV(ctx, raw, r, answer)
	}
	err = errors.Join(err, seen.hidden)
	if r.Op == protocol.RawGet || r.Op == protocol.RawBatchGet || r.Op == protocol.RawScan {
		return err
	}
	for _, key := range r.Keys { // rawkv has waited for all its requests
		answer.Attempts = append(answer.Attempts, seen.byKey[string(key)])
	}
	return err
}

// callRawKV makes one call of RawKV, and puts what it has read into the reply.
func callRawKV(ctx context.Context, raw *rawkv.Client, r *protocol.Request, answer *protocol.Reply) (err error) {
	var found []byte
	switch r.Op {
	case protocol.RawGet:
		found, err = raw.Get(ctx, r.Keys[0])
		answer.Values = [][]byte{found}
	case protocol.RawBatchGet:
		answer.Values, err = raw.BatchGet(ctx, r.Keys)
	case protocol.RawScan:
		answer.Keys, answer.Values, err = raw.Scan(ctx, r.Start, r.End, r.Limit)
	case protocol.RawPut:
		err = raw.Put(ctx, r.Keys[0], r.Values[0])
	case protocol.RawBatchPut:
		err = raw.BatchPut(ctx, r.Keys, r.Values)
	case protocol.RawDelete:
		err = raw.Delete(ctx, r.Keys[0])
	case protocol.RawBatchDelete:
		err = raw.BatchDelete(ctx, r.Keys)
	case protocol.RawCompareAndSwap:
		if found, answer.Swapped, err = raw.CompareAndSwap(ctx, r.Keys[0], r.Expected, r.Values[0]); !answer.Swapped {
			answer.Values = [][]byte{found}
		}
	default:
		err = protocol.Refuse(ctx, r, answer)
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
	info := rpc.InfoOf(req)
	resp, err := w.Client.SendRequest(ctx, store, req, timeout)
	seen := ctx.Value(rawAttemptsKey{}).(*rawAttempts)
	seen.mu.Lock()
	defer seen.mu.Unlock()
	if info.Is("write") && (err != nil || rpc.MayHaveTakenEffect(resp)) {
		for _, key := range info.Keys {
			seen.byKey[string(key)]++
		}
	}
	if err == nil {
		for _, failure := range rpc.KeyErrors(resp) {
			seen.hidden = errors.New(failure.String())
		}
	}
	return resp, err
}
