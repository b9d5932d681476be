package stalls

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/protocol"
)

const (
	served      = "served"
	notLeader   = "not-leader"
	staleRoute  = "stale-route"
	locked      = "locked"
	refused     = "refused"
	unreachable = "unreachable"
	timeout     = "timeout"
	unsupported = "unsupported"
)

// ourMistake matches the errors that blame the arguments of a request. They have no type, and two spellings each.
var ourMistake = regexp.MustCompile(`(?i)api.?version|key.?(range.?)?mode|invalid.?max.?ts|resource.?group|` +
	`KeyTooLarge|max key size|mismatch cluster id|larger than max`)

type metLock struct {
	StartTS uint64 `json:"start_ts"`
	Details []byte `json:"details"` // a LockInfo with the keys of clients
}

func failure(outcome, text string) reply {
	if outcome == refused && ourMistake.MatchString(text) {
		outcome = unsupported
	}
	return reply{Outcome: outcome, Error: protocol.OneLine(errors.New(text))}
}

// ofCall judges the error of a gRPC call, which may be nil.
func ofCall(err error) reply {
	text := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.OK:
		return reply{Outcome: served}
	case codes.DeadlineExceeded:
		return failure(timeout, "no answer in time")
	case codes.Unimplemented, codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied:
		return failure(unsupported, err.Error())
	}
	switch code := status.Code(err); {
	case strings.Contains(text, "not leader"): // PD says this, and "not started", with the code of a lost connection
		return failure(notLeader, text)
	case code == codes.Canceled, code == codes.Unavailable && !strings.Contains(text, "not started"):
		return failure(unreachable, err.Error())
	}
	return failure(refused, err.Error())
}

func ofRegion(e *errorpb.Error) reply {
	switch {
	case e.NotLeader != nil:
		return reply{Outcome: notLeader, Error: "NotLeader", Leader: e.NotLeader.Leader.GetStoreId()}
	case e.RegionNotFound != nil:
		return failure(notLeader, "RegionNotFound")
	case e.EpochNotMatch != nil:
		return failure(staleRoute, "EpochNotMatch")
	case e.KeyNotInRegion != nil:
		return failure(staleRoute, "KeyNotInRegion")
	case e.StoreNotMatch != nil, e.MismatchPeerId != nil, strings.Contains(e.Message, "mismatch peer id"):
		return failure(staleRoute, e.String())
	}
	return failure(refused, e.String())
}

// ofStore judges the three kinds of errors that a store's answer can have. Each may be nil.
func (k keyspace) ofStore(err error, region *errorpb.Error, keys ...*kvrpcpb.KeyError) reply {
	if region != nil {
		return ofRegion(region)
	}
	for _, e := range keys {
		switch {
		case e == nil, e.Conflict != nil:
		case e.Locked != nil:
			return k.ofLock(*e.Locked)
		default:
			return failure(refused, e.String())
		}
	}
	return ofCall(err)
}

// rawAnswer is the answer to a request of RawKV, whose errors of keys are texts.
type rawAnswer interface {
	GetRegionError() *errorpb.Error
	GetError() string
}

func (k keyspace) ofRaw(answer rawAnswer, err error) reply {
	if answer.GetError() != "" {
		return failure(refused, answer.GetError())
	}
	return k.ofStore(err, answer.GetRegionError())
}

func (k keyspace) ofLock(lock kvrpcpb.LockInfo) reply {
	lock.Key, lock.PrimaryLock = bytes.TrimPrefix(lock.Key, k.prefix), bytes.TrimPrefix(lock.PrimaryLock, k.prefix)
	lock.Secondaries = nil       // the resolver reads them from the primary lock
	details, _ := lock.Marshal() // it has only bytes and numbers
	answer := failure(locked, fmt.Sprintf("the transaction %d has locked %+q", lock.LockVersion, lock.Key))
	answer.Lock = &metLock{lock.LockVersion, details}
	return answer
}
