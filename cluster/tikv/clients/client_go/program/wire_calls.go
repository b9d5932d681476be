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
	reopenPause  = 50 * time.Millisecond // a front always accepts, so a library would reopen a broken stream without rest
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
	path                     string
	command                  tikvrpc.CmdType
	request, answer, inBatch reflect.Type // inBatch wraps the answer in BatchCommands
}

var methodByPath, methodByRequest = storeMethods()

func storeMethods() (map[string]*storeMethod, map[reflect.Type]*storeMethod) {
	wrappers := map[reflect.Type]reflect.Type{}
	for _, each := range new(tikvpb.BatchCommandsResponse_Response).XXX_OneofWrappers() {
		wrapper := reflect.TypeOf(each).Elem()
		wrappers[wrapper.Field(0).Type] = wrapper
	}
	byPath, byRequest := map[string]*storeMethod{}, map[reflect.Type]*storeMethod{}
	for name, command := range watchedCommands {
		declared, _ := reflect.TypeFor[tikvpb.TikvServer]().MethodByName(name)
		request, answer := declared.Type.In(1), declared.Type.Out(0)
		method := &storeMethod{storeService + name, command, request, answer, wrappers[answer]}
		byPath[method.path], byRequest[request] = method, method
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
	answer, err := w.pass(ctx, store, c, body)
	if err != nil {
		return err
	}
	return c.Answer(marshaled(answer))
}

// passBatches takes the watched requests out of a stream of batches, and sends each as a call of its own. A stream has
// no error for a single request, so a request without an answer breaks it.
func (w *wire) passBatches(caller context.Context, store string, c *relay.Call) error {
	ctx, breakStream := context.WithCancelCause(caller)
	defer breakStream(nil)
	passOne := func(id uint64, body relay.Message) {
		answer, err := w.pass(ctx, store, c, body)
		if err == nil {
			err = c.Answer(batchOf(id, methodByRequest[reflect.TypeOf(body)], answer))
		}
		if err != nil {
			breakStream(err)
		}
	}
	err := c.Forward(ctx, func() ([]byte, error) { return nextUnwatched(c, passOne) }, c.Answer)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	sleep(ctx, reopenPause)
	return err
}

// nextUnwatched returns the next batch of requests that the wire does not read. It starts `passOne` for all others.
func nextUnwatched(c *relay.Call, passOne func(uint64, relay.Message)) ([]byte, error) {
	var rest tikvpb.BatchCommandsRequest
	for len(rest.Requests) == 0 {
		frame, err := c.Next()
		if err != nil {
			return nil, err
		}
		var batch tikvpb.BatchCommandsRequest
		if err := batch.Unmarshal(frame); err != nil {
			return nil, err
		}
		for i := range min(len(batch.Requests), len(batch.RequestIds)) {
			if body := watchedBody(batch.Requests[i]); body != nil {
				go passOne(batch.RequestIds[i], body)
			} else {
				rest.Requests = append(rest.Requests, batch.Requests[i])
				rest.RequestIds = append(rest.RequestIds, batch.RequestIds[i])
			}
		}
	}
	return rest.Marshal()
}

func watchedBody(each *tikvpb.BatchCommandsRequest_Request) relay.Message {
	if each.Cmd != nil {
		if body := reflect.ValueOf(each.Cmd).Elem().Field(0); methodByRequest[body.Type()] != nil {
			return body.Interface().(relay.Message)
		}
	}
	return nil
}

func batchOf(id uint64, method *storeMethod, answer relay.Message) []byte {
	wrapper := reflect.New(method.inBatch)
	wrapper.Elem().Field(0).Set(reflect.ValueOf(answer))
	only := &tikvpb.BatchCommandsResponse_Response{}
	reflect.ValueOf(&only.Cmd).Elem().Set(wrapper)
	return marshaled(&tikvpb.BatchCommandsResponse{
		Responses: []*tikvpb.BatchCommandsResponse_Response{only}, RequestIds: []uint64{id},
	})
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

// storeCaller makes unary calls to one store, as relay.Call does.
type storeCaller interface {
	Ask(ctx context.Context, method string, frame []byte) (answer []byte, isSent bool, err error)
}

// pass sends one watched request through the faults to its store, and returns what the driver gets.
func (w *wire) pass(ctx context.Context, store string, c storeCaller, body relay.Message) (relay.Message, error) {
	method := methodByRequest[reflect.TypeOf(body)]
	req := &tikvrpc.Request{Type: method.command, Req: body}
	if header := body.(interface{ GetContext() *kvrpcpb.Context }).GetContext(); header != nil {
		req.Context = *header
	}
	e := w.book.arrive(store, req)
	if e == nil {
		return nil, errEnded
	}
	var sender tikv.Client = &lastHop{book: w.book, caller: c, method: method, exchange: e}
	if !w.hasNoFaults.Load() {
		sender = &faultyClient{Client: sender}
	}
	resp, err := sender.SendRequest(interceptor.WithRPCInterceptor(ctx, e.faults), store, req, 0)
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
	caller      storeCaller
	method      *storeMethod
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
	frame, isSent, err := h.caller.Ask(ctx, h.method.path, marshaled(body))
	if !isSent {
		h.book.void(h.exchange)
	}
	if err != nil {
		return nil, err
	}
	answer, err := unmarshalAs(h.method.answer, frame)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	resp := &tikvrpc.Response{Resp: answer}
	h.book.hear(h.exchange, req, resp)
	return resp, nil
}
