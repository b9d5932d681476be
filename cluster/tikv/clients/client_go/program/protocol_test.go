package main

import (
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"
)

func TestRequestsAreReadByTheNamesOfTheirFields(t *testing.T) {
	k, v := []byte("k"), []byte("v")
	frame, _ := msgp.AppendIntf(nil, []any{
		map[string]any{"op": "raw-cas", "keys": []any{k}, "values": []any{v}, "expected": v, "unknown": []any{1}},
		map[string]any{"pessimistic": true, "fair": false, "commit": "async", "read_from": "leader"},
	})
	requests, err := decode(frame)
	wantEqual(t, err, nil)
	wantEqual(t, *requests[0], request{op: rawCompareAndSwap, keys: [][]byte{k}, values: [][]byte{v}, expected: v})
	wantEqual(t, *requests[1], request{flags: flagPessimistic | flagAsyncCommit})
	if _, err = decode(frame[:len(frame)-1]); err == nil {
		t.Error("a cut frame was accepted")
	}
}

func TestRepliesLeaveOutEmptyFields(t *testing.T) {
	for want, answer := range map[string]reply{
		`{"id":1,"swapped":true,"attempts":[2]}`: {id: 1, swapped: true, attempts: []int{2}},
		`{"values":[null]}`:                      {values: [][]byte{nil}},
		`{"keys":["aw=="],"values":[""]}`:        {keys: [][]byte{[]byte("k")}, values: [][]byte{nil}},
		`{"message":"key ?"}`:                    {message: "key \xff"},
		`{"committed_by":"one-phase"}`:           {mode: "1pc"},
	} {
		var text strings.Builder
		_, err := msgp.UnmarshalAsJSON(&text, answer.append(nil))
		wantEqual(t, []any{text.String(), err}, []any{want, nil})
	}
}
