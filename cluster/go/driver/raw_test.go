package driver

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

// rawAnswers is an RPC client that gives these answers in turn; nil is one that is lost.
type rawAnswers struct {
	tikv.Client
	left []any
}

func (a *rawAnswers) SendRequest(context.Context, string, *tikvrpc.Request, time.Duration) (*tikvrpc.Response, error) {
	next := a.left[0]
	if len(a.left) > 1 {
		a.left = a.left[1:]
	}
	if next == nil {
		return nil, errors.New("lost")
	}
	return &tikvrpc.Response{Resp: next}, nil
}

func TestRawWritesCountTheAttemptsThatMayHaveWritten(t *testing.T) {
	stale := &errorpb.Error{StaleCommand: &errorpb.StaleCommand{}}
	refusal := &errorpb.Error{MaxTimestampNotSynced: &errorpb.MaxTimestampNotSynced{}}
	put, notSwapped := &kvrpcpb.RawPutResponse{}, &kvrpcpb.RawCASResponse{PreviousValue: []byte("2")}
	broken := []*kvrpcpb.KvPair{{Error: &kvrpcpb.KeyError{Abort: "broken"}}}
	_, placement := tikvtest.StartCluster(t, false)
	for _, each := range []struct {
		name    string
		call    string
		keys    string
		answers []any
		want    string // the attempts, what the call has found, and whether it has failed
	}{
		{"answered", protocol.RawPut, "a", []any{put}, "[1] [] false"},
		{"lost", protocol.RawPut, "a", []any{nil, put}, "[2] [] false"},
		{"stale", protocol.RawPut, "a", []any{&kvrpcpb.RawPutResponse{RegionError: stale}, put}, "[2] [] false"},
		{"refused", protocol.RawPut, "a", []any{&kvrpcpb.RawPutResponse{RegionError: refusal}, put}, "[1] [] false"},
		{"an error", protocol.RawPut, "a", []any{&kvrpcpb.RawPutResponse{Error: "timeout"}}, "[1] [] true"},
		{"batch", protocol.RawBatchPut, "ab", []any{nil, &kvrpcpb.RawBatchPutResponse{}}, "[2 2] [] false"},
		{"delete", protocol.RawDelete, "a", []any{nil, &kvrpcpb.RawDeleteResponse{}}, "[2] [] false"},
		{"deletes", protocol.RawBatchDelete, "ab", []any{nil, &kvrpcpb.RawBatchDeleteResponse{}}, "[2 2] [] false"},
		{"swapped", protocol.RawCompareAndSwap, "a", []any{&kvrpcpb.RawCASResponse{Succeed: true}}, "[1] [] false"},
		{"not swapped", protocol.RawCompareAndSwap, "a", []any{notSwapped}, "[0] [2] false"},
		{"lost, then not swapped", protocol.RawCompareAndSwap, "a", []any{nil, notSwapped}, "[1] [2] false"},
		{"an error in a batch get", protocol.RawBatchGet, "a", []any{&kvrpcpb.RawBatchGetResponse{Pairs: broken}}, "[] [] true"},
	} {
		raw := rawkv.ClientProbe{Client: (&rawkv.Client{}).SetAtomicForCAS(true)}
		raw.SetRegionCache(tikv.NewRegionCache(placement))
		t.Cleanup(raw.GetRegionCache().Close)
		raw.SetRPCClient(rawWitness{&rawAnswers{left: each.answers}})
		asked, answer := &protocol.Request{Op: each.call, Expected: []byte("0")}, &protocol.Reply{}
		for i, key := range []byte(each.keys) {
			asked.Keys, asked.Values = append(asked.Keys, []byte{key}), append(asked.Values, []byte{'1' + byte(i)})
		}
		err := (&client{raw: raw.Client}).callRaw(context.Background(), asked, answer)
		if got := fmt.Sprintf("%v %s %t", answer.Attempts, answer.Values, err != nil); got != each.want {
			t.Errorf("%s: %s instead of %s (%v)", each.name, got, each.want, err)
		}
	}
}

func TestARawClientRefusesTransactions(t *testing.T) {
	c := &client{shared: &shared{Access: access.Settings{Raw: true}}}
	var no *protocol.Refused
	if err := c.connected(timestamp)(context.Background(), &protocol.Request{}, &protocol.Reply{}); !errors.As(err, &no) {
		t.Error(err)
	}
}
