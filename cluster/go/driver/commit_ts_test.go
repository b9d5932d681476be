package driver

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"quorumquake.invalid/client-go/protocol"
)

// doubter is a store that leaves the outcome of the first prewrite open, and makes the retry fall back to two phases.
type doubter struct {
	committer
	status     *kvrpcpb.CheckTxnStatusResponse
	hasDoubted atomic.Bool
}

func (s *doubter) KvPrewrite(context.Context, *kvrpcpb.PrewriteRequest) (*kvrpcpb.PrewriteResponse, error) {
	if s.hasDoubted.Swap(true) {
		return &kvrpcpb.PrewriteResponse{}, nil
	}
	return &kvrpcpb.PrewriteResponse{RegionError: &errorpb.Error{StaleCommand: &errorpb.StaleCommand{}}}, nil
}

func (s *doubter) KvCheckTxnStatus(
	context.Context, *kvrpcpb.CheckTxnStatusRequest,
) (*kvrpcpb.CheckTxnStatusResponse, error) {
	return s.status, nil
}

func TestTheCommitRecordDatesARetryOfAnOpenOnePhaseCommit(t *testing.T) {
	committed := &kvrpcpb.CheckTxnStatusResponse{CommitVersion: 7}
	unreadable := &kvrpcpb.CheckTxnStatusResponse{Error: &kvrpcpb.KeyError{Abort: "no disk"}}
	for _, each := range []struct {
		name        string
		flags       int
		status      *kvrpcpb.CheckTxnStatusResponse
		word        string
		isCorrected bool
	}{
		{"the first attempt has committed", protocol.FlagOnePhase, committed, "", true},
		{"TiKV has lost the commit", protocol.FlagOnePhase, &kvrpcpb.CheckTxnStatusResponse{}, "", false},
		{"the record cannot be read", protocol.FlagOnePhase, unreadable, "undetermined", false},
		{"a two-phase prewrite never commits", 0, committed, "", false},
	} {
		t.Run(each.name, func(t *testing.T) {
			store := &doubter{answer: succeeds, status: each.status}
			answer := commitOf(beginAt(t, store, each.flags), 0)
			isCorrected := answer.CommitTS == 7 && answer.Mode == "1pc"
			if answer.Word != each.word || isCorrected != each.isCorrected || answer.CommitTS == 0 {
				t.Errorf("%+v", answer)
			}
		})
	}
}
