package tap

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/audit"
	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/forward"
	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/trace"
)

const (
	batchMethod = "/tikvpb.Tikv/BatchCommands"
	pdService   = "/pdpb.PD/"
)

var errEnded = status.Error(codes.Unavailable, "quorumquake has lost this request, because its transaction has ended")

func unmarshalAs(pointer reflect.Type, frame []byte) (rpc.Message, error) {
	message := reflect.New(pointer.Elem()).Interface().(rpc.Message)
	return message, message.Unmarshal(frame)
}

func marshaled(message rpc.Message) []byte {
	frame, _ := message.Marshal() // kvproto's messages have no required fields, so it cannot fail
	return frame
}

// handle passes one call of the driver on to its server.
func (t *Tap) handle(ctx context.Context, server string, c *forward.Call) error {
	switch method := audit.MethodAt(c.Method); {
	case method != nil:
		return t.passUnary(ctx, server, c, method)
	case c.Method == batchMethod:
		return t.passBatches(ctx, server, c)
	case strings.HasPrefix(c.Method, pdService):
		return t.passToPD(ctx, c)
	}
	return c.Forward(ctx, c.Next, c.Answer)
}

func (t *Tap) passUnary(ctx context.Context, store string, c *forward.Call, method *audit.Method) error {
	frame, err := c.Next()
	if err != nil {
		return err
	}
	body, err := unmarshalAs(method.Request, frame)
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	answer, err := t.pass(ctx, store, body, func(ctx context.Context, body rpc.Message) (rpc.Message, bool, error) {
		frame, isSent, err := c.Ask(ctx, marshaled(body))
		if err != nil {
			return nil, isSent, err
		}
		answer, err := unmarshalAs(method.Answer, frame)
		return answer, true, err
	})
	if err != nil {
		return err
	}
	return c.Answer(marshaled(answer))
}

// passToPD forwards a call or a stream, notes the timestamps in its answers, and replaces the addresses.
func (t *Tap) passToPD(ctx context.Context, c *forward.Call) error {
	call := &audit.PDCall{}
	next := func() ([]byte, error) {
		frame, err := c.Next()
		if err == nil {
			t.book.AskPD(call)
		}
		return frame, err
	}
	err := c.Forward(ctx, next, func(frame []byte) error {
		var granted pdpb.TsoResponse
		if c.Method == pdService+"Tso" {
			_ = granted.Unmarshal(frame) // the library gets the same error
		}
		t.book.HearPD(call, &granted)
		frame, err := t.fronts.redirect(c.Method, frame)
		if err != nil {
			return err
		}
		return c.Answer(frame)
	})
	t.book.EndPD(call, err != nil && status.Code(err) != codes.Unimplemented)
	return err
}

// A storeCall sends a request to its store. If `isSent` is false, the request has certainly not left.
type storeCall func(ctx context.Context, body rpc.Message) (answer rpc.Message, isSent bool, err error)

// pass sends one watched request through the faults to its store, and returns what the driver gets.
func (t *Tap) pass(ctx context.Context, store string, body rpc.Message, call storeCall) (rpc.Message, error) {
	req := audit.RequestOf(body)
	e := t.book.Arrive(store, req)
	if e == nil {
		return nil, t.tracer.Attempt(ctx, req).NoteUnsent(store, req, errEnded)
	}
	faulty := faults.NewClient(&lastHop{book: t.book, call: call, exchange: e}, t.board, t.tracer)
	resp, err := faulty.SendFor(ctx, e.Faults, store, req, 0)
	t.book.Deliver(e, req, resp, err)
	if errors.Is(err, faults.ErrNoAnswer) {
		return nil, status.Error(codes.Unavailable, err.Error())
	} else if errors.Is(err, errEnded) {
		return nil, errEnded
	} else if err != nil {
		return nil, err
	}
	return resp.Resp.(rpc.Message), nil
}

// lastHop sends one request after the faults have let it go. So it also sees late requests and lost answers.
type lastHop struct {
	tikv.Client // nil: the faults call only SendRequest
	book        *audit.Ledger
	call        storeCall
	exchange    *audit.Exchange
}

// SendRequest implements tikv.Client. The library's own deadline is in `ctx`.
func (h *lastHop) SendRequest(
	ctx context.Context, _ string, req *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	body := h.book.Depart(h.exchange, req)
	if body == nil {
		return nil, trace.Unsent{Reason: errEnded}
	}
	answer, isSent, err := h.call(ctx, body)
	if !isSent {
		h.book.Void(h.exchange)
	}
	if err != nil {
		return nil, err
	}
	resp := &tikvrpc.Response{Resp: answer}
	h.book.Hear(h.exchange, req, resp)
	return resp, nil
}
