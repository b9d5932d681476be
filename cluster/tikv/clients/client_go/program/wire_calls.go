package main

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/relay"
)

const (
	storeService = "/tikvpb.Tikv/"
	pdService    = "/pdpb.PD/"
)

var errEnded = status.Error(codes.Unavailable, "quorumquake has lost this request, because its transaction has ended")

// watchedCommands are the methods of a store whose messages the wire reads.
var watchedCommands = map[string]tikvrpc.CmdType{
	"KvGet": tikvrpc.CmdGet, "KvBatchGet": tikvrpc.CmdBatchGet, "KvScan": tikvrpc.CmdScan,
	"KvPessimisticLock": tikvrpc.CmdPessimisticLock, "KVPessimisticRollback": tikvrpc.CmdPessimisticRollback,
	"KvPrewrite": tikvrpc.CmdPrewrite, "KvFlush": tikvrpc.CmdFlush, "KvCommit": tikvrpc.CmdCommit,
	"KvBatchRollback": tikvrpc.CmdBatchRollback, "KvTxnHeartBeat": tikvrpc.CmdTxnHeartBeat,
	"KvCheckTxnStatus": tikvrpc.CmdCheckTxnStatus, "KvCheckSecondaryLocks": tikvrpc.CmdCheckSecondaryLocks,
	"KvCleanup": tikvrpc.CmdCleanup, "KvResolveLock": tikvrpc.CmdResolveLock,
	"RawGet": tikvrpc.CmdRawGet, "RawBatchGet": tikvrpc.CmdRawBatchGet, "RawScan": tikvrpc.CmdRawScan,
	"RawPut": tikvrpc.CmdRawPut, "RawBatchPut": tikvrpc.CmdRawBatchPut, "RawDelete": tikvrpc.CmdRawDelete,
	"RawBatchDelete": tikvrpc.CmdRawBatchDelete, "RawCompareAndSwap": tikvrpc.CmdRawCompareAndSwap,
}

// storeMethod is one of watchedCommands with the types of its messages.
type storeMethod struct {
	command         tikvrpc.CmdType
	request, answer reflect.Type
}

var methodByPath, methodByRequest = storeMethods()

func storeMethods() (map[string]*storeMethod, map[reflect.Type]*storeMethod) {
	byPath, byRequest := map[string]*storeMethod{}, map[reflect.Type]*storeMethod{}
	for name, command := range watchedCommands {
		declared, _ := reflect.TypeFor[tikvpb.TikvServer]().MethodByName(name)
		request, answer := declared.Type.In(1), declared.Type.Out(0)
		method := &storeMethod{command, request, answer}
		byPath[storeService+name], byRequest[request] = method, method
	}
	return byPath, byRequest
}

func unmarshalAs(pointer reflect.Type, frame []byte) (relay.Message, error) {
	message := reflect.New(pointer.Elem()).Interface().(relay.Message)
	return message, message.Unmarshal(frame)
}

func marshaled(message relay.Message) []byte {
	frame, _ := message.Marshal() // kvproto's messages have no required fields, so it cannot fail
	return frame
}

// handle passes one call of the driver on to its server.
func (w *wire) handle(ctx context.Context, server string, c *relay.Call) error {
	switch method := methodByPath[c.Method]; {
	case method != nil:
		return w.passUnary(ctx, server, c, method)
	case c.Method == storeService+"BatchCommands":
		return w.passBatches(ctx, server, c)
	case strings.HasPrefix(c.Method, pdService):
		return w.passToPD(ctx, c)
	}
	return c.Forward(ctx, c.Next, c.Answer)
}

func (w *wire) passUnary(ctx context.Context, store string, c *relay.Call, method *storeMethod) error {
	frame, err := c.Next()
	if err != nil {
		return err
	}
	body, err := unmarshalAs(method.request, frame)
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	answer, err := w.pass(ctx, store, body, func(ctx context.Context, body relay.Message) (relay.Message, bool, error) {
		frame, isSent, err := c.Ask(ctx, marshaled(body))
		if err != nil {
			return nil, isSent, err
		}
		answer, err := unmarshalAs(method.answer, frame)
		return answer, true, err
	})
	if err != nil {
		return err
	}
	return c.Answer(marshaled(answer))
}

// passToPD forwards a call or a stream, notes the timestamps in its answers, and replaces the addresses.
func (w *wire) passToPD(ctx context.Context, c *relay.Call) error {
	call := &pdCall{}
	next := func() ([]byte, error) {
		frame, err := c.Next()
		if err == nil {
			w.book.askPD(call)
		}
		return frame, err
	}
	err := c.Forward(ctx, next, func(frame []byte) error {
		var granted pdpb.TsoResponse
		if c.Method == pdService+"Tso" {
			_ = granted.Unmarshal(frame) // the library gets the same error
		}
		w.book.hearPD(call, &granted)
		frame, err := w.fronts.Redirect(c.Method, frame)
		if err != nil {
			return err
		}
		return c.Answer(frame)
	})
	w.book.endPD(call, err != nil && status.Code(err) != codes.Unimplemented)
	return err
}

// A storeCall sends a request to its store. If `isSent` is false, the request has certainly not left.
type storeCall func(ctx context.Context, body relay.Message) (answer relay.Message, isSent bool, err error)

// pass sends one watched request through the faults to its store, and returns what the driver gets.
func (w *wire) pass(ctx context.Context, store string, body relay.Message, call storeCall) (relay.Message, error) {
	method := methodByRequest[reflect.TypeOf(body)]
	req := &tikvrpc.Request{Type: method.command, Req: body}
	if header := body.(interface{ GetContext() *kvrpcpb.Context }).GetContext(); header != nil {
		req.Context = *header
	}
	e := w.book.arrive(store, req)
	if e == nil {
		return nil, w.tracer.attempt(ctx, req).noteUnsent(store, req, errEnded)
	}
	faulty := &faultyClient{Client: &lastHop{book: w.book, call: call, exchange: e}, tracer: w.tracer}
	resp, err := faulty.SendRequest(interceptor.WithRPCInterceptor(ctx, e.faults), store, req, 0)
	w.book.deliver(e, req, resp, err)
	if errors.Is(err, errNoAnswer) {
		return nil, status.Error(codes.Unavailable, err.Error())
	} else if err != nil {
		return nil, err
	}
	return resp.Resp.(relay.Message), nil
}

// lastHop sends one request after the faults have let it go. So it also sees late requests and lost answers.
type lastHop struct {
	tikv.Client // nil: the faults call only SendRequest
	book        *ledger
	call        storeCall
	exchange    *exchange
}

// SendRequest implements tikv.Client. The library's own deadline is in `ctx`.
func (h *lastHop) SendRequest(
	ctx context.Context, _ string, req *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	body := h.book.depart(h.exchange, req)
	if body == nil {
		return nil, errEnded
	}
	answer, isSent, err := h.call(ctx, body)
	if !isSent {
		h.book.void(h.exchange)
	}
	if err != nil {
		return nil, err
	}
	resp := &tikvrpc.Response{Resp: answer}
	h.book.hear(h.exchange, req, resp)
	return resp, nil
}
