package single

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errUnanswered means that the store may hang, or keeps refusing. Its text is also in harness/records/fuzz/requests.py.
var errUnanswered = errors.New("no answer from TiKV in time")

// regionError is TiKV's refusal to serve a region.
type regionError struct{ cause *errorpb.Error }

func (e regionError) Error() string { return "the region has an error: " + firstField(e.cause) }

// lockOutcome is the end of a lock request that ran in the background.
type lockOutcome struct {
	answer *kvrpcpb.PessimisticLockResponse
	err    error
}

// signatures has the types of the request and the answer of each unary method of TiKV that takes a context.
var signatures = func() map[string][2]reflect.Type {
	all, client := map[string][2]reflect.Type{}, reflect.TypeFor[tikvpb.TikvClient]()
	for method := range client.Methods() {
		if method.Type.Out(0).Kind() != reflect.Pointer {
			continue
		}
		request, answer := method.Type.In(1).Elem(), method.Type.Out(0).Elem()
		if _, hasContext := request.FieldByName("Context"); hasContext {
			all[method.Name] = [2]reflect.Type{request, answer}
		}
	}
	return all
}()

// callTiKV translates a request, sends it, and translates the answer.
func (l *lane) callTiKV(a ask) (message, error) {
	types, isKnown := signatures[a.Call]
	if !isKnown {
		return nil, fmt.Errorf("there is no call %q", a.Call)
	}
	terms, border := l.txn(), l.border(a.At)
	if strings.HasPrefix(a.Call, "Raw") {
		terms.prefix, border = l.rawPrefix, l.rawBorder(a.At)
		if err := l.awaitRaw(); err != nil {
			return nil, err
		}
	}
	request, answer := reflect.New(types[0]).Interface(), reflect.New(types[1]).Interface()
	if err := terms.fill(request, a.Request); err != nil {
		return nil, err
	}
	if prepare, isPrepare := request.(*kvrpcpb.PrepareFlashbackToVersionRequest); isPrepare {
		l.flashback = prepare
	}
	if err := l.send(border, a.Call, request, answer); err != nil {
		return nil, err
	}
	if finished, isFinish := answer.(*kvrpcpb.FlashbackToVersionResponse); isFinish && finished.Error == "" {
		l.flashback = nil
	}
	return terms.describe(answer), nil
}

// border returns a transactional key of the program as regions have it.
func (l *lane) border(key string) []byte { return encoded(l.txn().key(key)) }

func (l *lane) rawBorder(key string) []byte {
	full := slices.Concat(l.rawPrefix, []byte(key))
	if l.keyspace == "" {
		return full
	}
	return encoded(full)
}

// send sends a request to the leader of the region that has the border.
func (l *lane) send(border []byte, method string, request, answer any) error {
	conn, err := l.address(border, request)
	if err == nil {
		err = invoke(context.Background(), conn, method, request, answer)
	}
	if err != nil {
		l.forgetRegions()
	}
	return err
}

// address completes the context of a request, and returns the connection to its store.
func (l *lane) address(border []byte, request any) (*grpc.ClientConn, error) {
	target, err := l.locate(border)
	if err != nil {
		return nil, err
	}
	fields := reflect.ValueOf(request).Elem()
	slot := fields.Field(fieldsOf(fields.Type())["context"].index).Addr().Interface().(**kvrpcpb.Context)
	if *slot == nil {
		*slot = &kvrpcpb.Context{}
	}
	c := *slot
	c.RegionId, c.RegionEpoch, c.Peer = target.Id, target.RegionEpoch, target.leader
	// Only TiDB's timestamps may be ahead of PD. The kvproto of an older checkout of client-go lacks this field.
	if origin := reflect.ValueOf(c).Elem().FieldByName("RequestOrigin"); origin.IsValid() {
		origin.SetInt(1) // RequestOriginTiDB
	}
	if l.keyspace != "" {
		c.ApiVersion, c.KeyspaceId = kvrpcpb.APIVersion_V2, l.keyspaceID
	}
	return l.dial(target.address)
}

// invoke repeats a request only after a refusal that has changed nothing.
func invoke(ctx context.Context, conn *grpc.ClientConn, method string, request, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		reflect.ValueOf(answer).Elem().SetZero() // the codec would keep the refusal of an earlier try
		if err := conn.Invoke(ctx, "/tikvpb.Tikv/"+method, request, answer); status.Code(err) == codes.DeadlineExceeded {
			return errUnanswered
		} else if err != nil {
			return rpcFailure("TiKV", err)
		}
		regional, isRegional := answer.(interface{ GetRegionError() *errorpb.Error })
		if !isRegional || regional.GetRegionError() == nil {
			return nil
		}
		refusal := regional.GetRegionError()
		// A region learns of a phase of a flashback only after the store has answered it.
		lags := refusal.FlashbackInProgress != nil || refusal.FlashbackNotPrepared != nil
		if refusal.ServerIsBusy == nil && refusal.MaxTimestampNotSynced == nil && !lags {
			return regionError{refusal}
		}
		select {
		case <-ctx.Done():
			return errUnanswered
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// queue sends a lock request in the background, and returns as soon as it has an answer or waits in the store.
func (l *lane) queue(a ask) (message, error) {
	request, start := &kvrpcpb.PessimisticLockRequest{}, number(a.Request, "start_version")
	if l.waiting[start] != nil {
		return nil, errors.New("a request of this transaction is waiting already")
	}
	if err := l.txn().fill(request, a.Request); err != nil {
		return nil, err
	}
	conn, err := l.address(l.border(a.At), request)
	if err != nil {
		return nil, err
	}
	ctx, done := l.ctx, make(chan lockOutcome, 1)
	go func() {
		answer := &kvrpcpb.PessimisticLockResponse{}
		done <- lockOutcome{answer, invoke(ctx, conn, "KvPessimisticLock", request, answer)}
	}()
	isOurs := func(entry *deadlock.WaitForEntry) bool { return entry.Txn == request.StartVersion }
	for delay := 500 * time.Microsecond; ; delay = min(2*delay, 20*time.Millisecond) {
		select {
		case outcome := <-done:
			return l.lockAnswer(outcome)
		case <-time.After(delay):
		}
		waits := &kvrpcpb.GetLockWaitInfoResponse{}
		if err = invoke(ctx, conn, "GetLockWaitInfo", &kvrpcpb.GetLockWaitInfoRequest{}, waits); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(waits.Entries, isOurs) {
			l.waiting[start] = done
			return message{"waiting": true}, nil
		}
	}
}

func (l *lane) wake(start uint64) (message, error) {
	done := l.waiting[start]
	if done == nil {
		return nil, errors.New("no request of this transaction is waiting")
	}
	delete(l.waiting, start)
	return l.lockAnswer(<-done)
}

func (l *lane) lockAnswer(outcome lockOutcome) (message, error) {
	if outcome.err != nil {
		l.forgetRegions()
		return nil, outcome.err
	}
	return l.txn().describe(outcome.answer), nil
}
