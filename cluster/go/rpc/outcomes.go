package rpc

import (
	"slices"
	"strings"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// IsServed reports whether a store has answered without an error of the region.
func IsServed(resp *tikvrpc.Response, err error) bool {
	if err != nil {
		return false
	}
	regionError, err := resp.GetRegionError()
	return err == nil && regionError == nil
}

// KeyErrors returns the errors of keys in an answer: its own, and those of its pairs.
func KeyErrors(resp *tikvrpc.Response) (failures []*kvrpcpb.KeyError) {
	var pairs []*kvrpcpb.KvPair
	switch a := resp.Resp.(type) {
	case interface{ GetErrors() []*kvrpcpb.KeyError }:
		return a.GetErrors()
	case interface{ GetPairs() []*kvrpcpb.KvPair }:
		pairs = a.GetPairs()
	case *kvrpcpb.RawScanResponse:
		pairs = a.GetKvs()
	}
	if a, ok := resp.Resp.(interface{ GetError() *kvrpcpb.KeyError }); ok {
		failures = append(failures, a.GetError())
	}
	for _, pair := range pairs {
		failures = append(failures, pair.Error)
	}
	return slices.DeleteFunc(failures, func(failure *kvrpcpb.KeyError) bool { return failure == nil })
}

// MayHaveTakenEffect reports whether the answer to a prewrite, a commit or a raw write leaves it possible that the
// request writes, or commits the transaction or a part of it.
func MayHaveTakenEffect(resp *tikvrpc.Response) bool {
	if region, _ := resp.GetRegionError(); region != nil {
		return !isRefusal(region)
	}
	switch r := resp.Resp.(type) {
	case *kvrpcpb.PrewriteResponse:
		// A prewrite with an error writes none of its keys. Without an error but also without a timestamp, TiKV has fallen
		// back: it has written ordinary locks, which only a commit of the primary key can commit.
		return len(r.Errors) == 0 && (r.MinCommitTs != 0 || r.OnePcCommitTs != 0)
	case *kvrpcpb.CommitResponse:
		return r.Error == nil
	case *kvrpcpb.RawCASResponse:
		return r.Succeed || r.Error != ""
	}
	return true
}

// isRefusal reports whether TiKV sends this error only before it proposes the write to the Raft group. After the
// others, for example StaleCommand and RegionNotFound, the write may still be in the log of the next leader.
func isRefusal(err *errorpb.Error) bool {
	busy := err.ServerIsBusy
	return err.NotLeader != nil || err.KeyNotInRegion != nil || err.EpochNotMatch != nil || err.StoreNotMatch != nil ||
		err.MaxTimestampNotSynced != nil || (busy != nil && !strings.Contains(busy.Reason, "deadline"))
}

// MayCommit reports whether these prewrites and commits can commit their transaction, now or later:
//
//   - A commit of the primary key commits it, and so does a one-phase prewrite.
//   - Async commit has committed it once all keys are prewritten, and the primary's prewrite lists the others. If one
//     key cannot have been prewritten, it cannot commit any more: client-go has stopped, and others roll it back.
//   - An ordinary prewrite alone never commits.
func MayCommit(commits []any) bool {
	prewritten := map[string]bool{}
	var all [][]byte
	for _, each := range commits {
		prewrite, ok := each.(*kvrpcpb.PrewriteRequest)
		if !ok || prewrite.TryOnePc {
			return true
		}
		if !prewrite.UseAsyncCommit {
			continue
		}
		for _, mutation := range prewrite.Mutations {
			prewritten[string(mutation.Key)] = true
		}
		if prewritten[string(prewrite.PrimaryLock)] && all == nil {
			all = append([][]byte{prewrite.PrimaryLock}, prewrite.Secondaries...)
		}
	}
	return all != nil && !slices.ContainsFunc(all, func(key []byte) bool { return !prewritten[string(key)] })
}
