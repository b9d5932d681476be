package steps

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

func TestExtremeKeysKeepTheirOrder(t *testing.T) {
	for _, edge := range []string{longKeys, nestedKeys, noWait} {
		r := &run{Interpreter: &Interpreter{}, program: Program{Steps: []Step{{Call: edge}, {Call: manyKeys}}}}
		keys := append(r.keys(allKeys), r.moreKeys(1)[0])
		if !slices.IsSortedFunc(keys, bytes.Compare) || len(slices.CompactFunc(keys, bytes.Equal)) != 5 {
			t.Errorf("%s: %.60q", edge, keys)
		}
	}
}

func TestALongValueThatHasChangedIsNotTakenForItsNumber(t *testing.T) {
	value := padded(7)
	if unpadded(value) != "7" || unpadded(value[:len(value)-1]) == "7" || unpadded(value+" ") == "7" {
		t.Fail()
	}
}

func TestARetryHasNoShortDeadlineButStillFallsBack(t *testing.T) {
	r := &run{Interpreter: &Interpreter{}, program: Program{Steps: []Step{{Call: deadlines}, {Call: fallback}}}}
	sharpen := r.sharpener(1)
	prewrite := &kvrpcpb.PrewriteRequest{StartVersion: 5, MaxCommitTs: 99, Mutations: []*kvrpcpb.Mutation{{Key: r.key('c')}}}
	req := tikvrpc.NewRequest(tikvrpc.CmdPrewrite, prewrite)
	for _, want := range []uint64{1, 0} {
		if sharpen(req, requestNames.Decode(req)); req.MaxExecutionDurationMs != want || prewrite.MaxCommitTs != 5 {
			t.Error(req.MaxExecutionDurationMs, prewrite)
		}
	}
}
