package steps

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// choosyStore records the keys of prewrites. It refuses b, and does not lead the region of c.
type choosyStore struct {
	tikv.Client
	keys []string
}

func (s *choosyStore) SendRequest(_ context.Context, _ string, req *tikvrpc.Request, _ time.Duration) (*tikvrpc.Response, error) {
	key := string(keysOf(req)[0])
	s.keys = append(s.keys, key)
	answer := map[string]*kvrpcpb.PrewriteResponse{
		"a": {}, "b": {Errors: []*kvrpcpb.KeyError{{}}}, "c": {RegionError: &errorpb.Error{}}, "d": {},
	}
	return &tikvrpc.Response{Resp: answer[key]}, nil
}

func TestOnlyAcceptedRequestsAreRepeatedAsTheyWereSent(t *testing.T) {
	store := &choosyStore{}
	w := newWire(store)
	f := newFaults()
	w.follow(7, f)
	body := &kvrpcpb.PrewriteRequest{StartVersion: 7, Mutations: []*kvrpcpb.Mutation{{}}}
	for _, key := range []byte(allKeys) {
		body.Mutations[0].Key = []byte{key}
		_, _ = w.SendRequest(forever, "store", tikvrpc.NewRequest(tikvrpc.CmdPrewrite, body), time.Second)
	}
	for _, each := range []struct {
		request string
		keys    [][]byte
		want    []string
	}{{"prewrite", nil, []string{"a", "d"}}, {"prewrite", [][]byte{{'d'}}, []string{"d"}}, {"lock", nil, nil}} {
		store.keys = nil
		err := w.repeat(f, each.request, each.keys)
		if !slices.Equal(store.keys, each.want) || (err == nil) != (each.want != nil) {
			t.Errorf("%+v: sent %v, error %v", each, store.keys, err)
		}
	}
}
