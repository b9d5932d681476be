package main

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
	_, placement := startCluster(t, false)
	for _, each := range []struct {
		name    string
		call    string
		keys    string
		answers []any
		want    string // the attempts, what the call has found, and whether it has failed
	}{
		{"answered", rawPut, "a", []any{put}, "[1] [] false"},
		{"lost", rawPut, "a", []any{nil, put}, "[2] [] false"},
		{"stale", rawPut, "a", []any{&kvrpcpb.RawPutResponse{RegionError: stale}, put}, "[2] [] false"},
		{"refused", rawPut, "a", []any{&kvrpcpb.RawPutResponse{RegionError: refusal}, put}, "[1] [] false"},
		{"an error", rawPut, "a", []any{&kvrpcpb.RawPutResponse{Error: "timeout"}}, "[1] [] true"},
		{"batch", rawBatchPut, "ab", []any{nil, &kvrpcpb.RawBatchPutResponse{}}, "[2 2] [] false"},
		{"delete", rawDelete, "a", []any{nil, &kvrpcpb.RawDeleteResponse{}}, "[2] [] false"},
		{"deletes", rawBatchDelete, "ab", []any{nil, &kvrpcpb.RawBatchDeleteResponse{}}, "[2 2] [] false"},
		{"swapped", rawCompareAndSwap, "a", []any{&kvrpcpb.RawCASResponse{Succeed: true}}, "[1] [] false"},
		{"not swapped", rawCompareAndSwap, "a", []any{notSwapped}, "[0] [2] false"},
		{"lost, then not swapped", rawCompareAndSwap, "a", []any{nil, notSwapped}, "[1] [2] false"},
		{"an error in a batch get", rawBatchGet, "a", []any{&kvrpcpb.RawBatchGetResponse{Pairs: broken}}, "[] [] true"},
	} {
		raw := rawkv.ClientProbe{Client: (&rawkv.Client{}).SetAtomicForCAS(true)}
		raw.SetRegionCache(tikv.NewRegionCache(placement))
		t.Cleanup(raw.GetRegionCache().Close)
		raw.SetRPCClient(rawWitness{&rawAnswers{left: each.answers}})
		asked, answer := &request{op: each.call, expected: []byte("0")}, &reply{}
		for i, key := range []byte(each.keys) {
			asked.keys, asked.values = append(asked.keys, []byte{key}), append(asked.values, []byte{'1' + byte(i)})
		}
		err := (&client{raw: raw.Client}).callRaw(context.Background(), asked, answer)
		if got := fmt.Sprintf("%v %s %t", answer.attempts, answer.values, err != nil); got != each.want {
			t.Errorf("%s: %s instead of %s (%v)", each.name, got, each.want, err)
		}
	}
}

func TestARawClientRefusesTransactions(t *testing.T) {
	rawOnly = true
	defer func() { rawOnly = false }()
	var no *refused
	if err := (&client{}).carryOut(context.Background(), &request{}, &reply{}); !errors.As(err, &no) {
		t.Error(err)
	}
}
