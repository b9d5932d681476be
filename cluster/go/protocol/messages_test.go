package protocol

import (
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/tikvtest"
)

func TestRequestsAreReadByTheNamesOfTheirFields(t *testing.T) {
	k, v := []byte("k"), []byte("v")
	frame, _ := msgp.AppendIntf(nil, []any{
		map[string]any{"op": "raw-cas", "keys": []any{k}, "values": []any{v}, "expected": v, "unknown": []any{1}},
		map[string]any{"pessimistic": true, "fair": false, "commit": "async", "read_from": "leader"},
	})
	requests, err := decode(frame)
	tikvtest.WantEqual(t, err, nil)
	tikvtest.WantEqual(t, *requests[0], Request{Op: RawCompareAndSwap, Keys: [][]byte{k}, Values: [][]byte{v}, Expected: v})
	tikvtest.WantEqual(t, *requests[1], Request{Flags: FlagPessimistic | FlagAsyncCommit})
	if _, err = decode(frame[:len(frame)-1]); err == nil {
		t.Error("a cut frame was accepted")
	}
}

func TestRepliesLeaveOutEmptyFields(t *testing.T) {
	for want, answer := range map[string]Reply{
		`{"id":1,"swapped":true,"attempts":[2]}`: {ID: 1, Swapped: true, Attempts: []int{2}},
		`{"values":[null]}`:                      {Values: [][]byte{nil}},
		`{"keys":["aw=="],"values":[""]}`:        {Keys: [][]byte{[]byte("k")}, Values: [][]byte{nil}},
		`{"message":"key ?"}`:                    {Message: "key \xff"},
		`{"committed_by":"one-phase"}`:           {Mode: "1pc"},
	} {
		var text strings.Builder
		_, err := msgp.UnmarshalAsJSON(&text, answer.append(nil))
		tikvtest.WantEqual(t, []any{text.String(), err}, []any{want, nil})
	}
}
