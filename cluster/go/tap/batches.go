package tap

import (
	"context"
	"io"
	"reflect"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/tikvpb"

	"quorumquake.invalid/client-go/audit"
	"quorumquake.invalid/client-go/faults"
	"quorumquake.invalid/client-go/forward"
	"quorumquake.invalid/client-go/rpc"
	"quorumquake.invalid/client-go/waiting"
)

const reopenPause = 50 * time.Millisecond // a front always accepts, so a library would reopen a broken stream without rest

type (
	batchedRequest = tikvpb.BatchCommandsRequest_Request
	batchedAnswer  = tikvpb.BatchCommandsResponse_Response
)

// batchStream is the stream of BatchCommands to a store, for one such stream of the driver.
type batchStream struct {
	call    *forward.Call
	ctx     context.Context // ends with the stream, and has its error
	frames  chan []byte
	waiting sync.Map // a chan *batchedAnswer by the id of each request
}

// passBatches passes each request of a stream on by itself. A stream has no error for a single request, so a request
// without an answer breaks the driver's stream. The stream to the store stays for the late requests.
func (t *Tap) passBatches(caller context.Context, store string, c *forward.Call) error {
	ctx, breakStream := context.WithCancelCause(caller)
	lasting, end := context.WithCancelCause(context.Background())
	s := &batchStream{call: c, ctx: lasting, frames: make(chan []byte)}
	go func() {
		end(c.Forward(lasting, s.nextFrame, s.receive))
		breakStream(context.Cause(lasting))
	}()
	go func() {
		err := s.eachRequest(func(id uint64, each *batchedRequest) {
			if err := t.passBatched(ctx, store, s, id, each); err != nil {
				breakStream(err)
			}
		})
		if err != io.EOF { // after its last request, the driver still waits for answers
			breakStream(err)
		}
	}()
	<-ctx.Done()
	time.AfterFunc(faults.LateBound, func() { end(nil) })
	if lasting.Err() != nil {
		_ = waiting.Sleep(caller, reopenPause)
	}
	return context.Cause(ctx)
}

// bodyIn returns the field that has the message of a batched request or answer.
func bodyIn(command any) reflect.Value { return reflect.ValueOf(command).Elem().Field(0) }

func (t *Tap) passBatched(
	ctx context.Context, store string, s *batchStream, id uint64, each *batchedRequest,
) (err error) {
	var answer *batchedAnswer
	call := func(ctx context.Context, body rpc.Message) (rpc.Message, bool, error) {
		bodyIn(each.Cmd).Set(reflect.ValueOf(body))
		got, isSent, err := s.ask(ctx, id, each)
		if err != nil {
			return nil, isSent, err
		} else if got.Cmd == nil || bodyIn(got.Cmd).Type() != audit.MethodOf(reflect.TypeOf(body)).Answer {
			return nil, true, io.ErrUnexpectedEOF // the store does not know the command
		}
		answer = got
		return bodyIn(got.Cmd).Interface().(rpc.Message), true, nil
	}
	if each.Cmd != nil && audit.MethodOf(bodyIn(each.Cmd).Type()) != nil {
		_, err = t.pass(ctx, store, bodyIn(each.Cmd).Interface().(rpc.Message), call)
	} else {
		answer, _, err = s.ask(ctx, id, each)
	}
	if err != nil {
		return err
	}
	batch := &tikvpb.BatchCommandsResponse{Responses: []*batchedAnswer{answer}, RequestIds: []uint64{id}}
	return s.call.Answer(marshaled(batch))
}

// eachRequest starts `pass` for each request of the driver, until its stream ends.
func (s *batchStream) eachRequest(pass func(id uint64, each *batchedRequest)) error {
	for {
		frame, err := s.call.Next()
		if err != nil {
			return err
		}
		var batch tikvpb.BatchCommandsRequest
		if err := batch.Unmarshal(frame); err != nil {
			return err
		}
		for i := range min(len(batch.Requests), len(batch.RequestIds)) {
			go pass(batch.RequestIds[i], batch.Requests[i])
		}
	}
}

// ask sends one request to the store, and waits for its answer.
func (s *batchStream) ask(
	ctx context.Context, id uint64, each *batchedRequest,
) (_ *batchedAnswer, isSent bool, _ error) {
	answers := make(chan *batchedAnswer, 1)
	s.waiting.Store(id, answers)
	defer s.waiting.Delete(id)
	frame := marshaled(&tikvpb.BatchCommandsRequest{Requests: []*batchedRequest{each}, RequestIds: []uint64{id}})
	for frames := s.frames; ; {
		select {
		case frames <- frame:
			frames, isSent = nil, true
		case answer := <-answers:
			return answer, true, nil
		case <-ctx.Done():
			return nil, isSent, context.Cause(ctx)
		case <-s.ctx.Done():
			return nil, isSent, context.Cause(s.ctx)
		}
	}
}

func (s *batchStream) nextFrame() ([]byte, error) {
	select {
	case frame := <-s.frames:
		return frame, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// receive gives the store's answers to the requests that wait for them.
func (s *batchStream) receive(frame []byte) error {
	var batch tikvpb.BatchCommandsResponse
	if err := batch.Unmarshal(frame); err != nil {
		return err
	}
	for i := range min(len(batch.Responses), len(batch.RequestIds)) {
		if answers, ok := s.waiting.LoadAndDelete(batch.RequestIds[i]); ok {
			answers.(chan *batchedAnswer) <- batch.Responses[i]
		}
	}
	if batch.HealthFeedback != nil {
		_ = s.call.Answer(marshaled(&tikvpb.BatchCommandsResponse{HealthFeedback: batch.HealthFeedback})) // it may be gone
	}
	return nil
}
