package steps

import (
	"bytes"
	"errors"
	"reflect"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// sentRequest is a copy of a request, with the store that got it.
type sentRequest struct {
	store string
	req   *tikvrpc.Request
}

// copyOf returns a deep copy of a request, because client-go changes the original for its next attempt.
func copyOf(req *tikvrpc.Request) *tikvrpc.Request {
	type message interface {
		Marshal() ([]byte, error)
		Unmarshal([]byte) error
	}
	body := reflect.New(reflect.TypeOf(req.Req).Elem()).Interface().(message)
	encoded, _ := req.Req.(message).Marshal() // generated code, which fails only for foreign bytes
	_ = body.Unmarshal(encoded)
	return tikvrpc.NewRequest(req.Type, body, req.Context)
}

// isAccepted reports whether a store has carried a request out, without an error for its region or any key.
func isAccepted(resp *tikvrpc.Response) bool {
	if regionError, err := resp.GetRegionError(); err != nil || regionError != nil {
		return false
	}
	switch r := resp.Resp.(type) {
	case interface{ GetErrors() []*kvrpcpb.KeyError }:
		return len(r.GetErrors()) == 0
	case interface{ GetError() *kvrpcpb.KeyError }:
		return r.GetError() == nil
	}
	return false
}

// remember keeps a request for the step `repeat`, if the store has accepted it.
//
// A late copy of such a request is what a store sees if the first attempt timed out and the second succeeded. A copy of
// a refused request could commit a transaction that client-go, which saw no timeout, has rightly reported as failed.
func (f *faults) remember(store string, req *tikvrpc.Request, resp *tikvrpc.Response) {
	if isAccepted(resp) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.accepted = append(f.accepted, sentRequest{store, copyOf(req)})
	}
}

// repeat sends a transaction's accepted requests of one kind again; with a key, only those that have it. The store may
// refuse them. It returns an error if no request reached its region.
func (w *wire) repeat(f *faults, request string, keys [][]byte) error {
	f.mu.Lock()
	accepted := slices.Clone(f.accepted)
	f.mu.Unlock()
	failure := errors.New("no such request reached its region again")
	for _, sent := range accepted {
		info := requestNames.Decode(sent.req)
		if !info.Is(request) || !info.hasAll(keys) {
			continue
		}
		if resp, err := w.sendCounted(forever, sent.store, copyOf(sent.req), tikv.ReadTimeoutShort, false); err == nil {
			if regionError, _ := resp.GetRegionError(); regionError == nil {
				failure = nil
			}
		}
	}
	return failure
}

// hasAll reports whether the request names each of these keys.
func (r RequestInfo) hasAll(keys [][]byte) bool {
	for _, key := range keys {
		if !slices.ContainsFunc(r.Keys, func(named []byte) bool { return bytes.Equal(named, key) }) {
			return false
		}
	}
	return true
}
