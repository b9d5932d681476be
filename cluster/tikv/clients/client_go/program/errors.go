package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
)

// undetermined is an error of a commit that may have happened, or may happen later.
type undetermined struct{ error }

func (u *undetermined) Unwrap() error { return u.error }

// refused is an error of a request that a server has refused, and would refuse again. It has changed nothing.
type refused struct{ error }

func (r *refused) Unwrap() error { return r.error }

const maxMessage = 200 // bytes

// describe returns the word that an error has in cluster/api/errors.py, and its message.
//
// Whether an error is definite was decided before: only `undetermined` is not (txn.commit). So a wrong word here can
// mislead a reader, but never a checker. `met` is the lock that the last request has met, or nil.
func describe(err error, met *kvrpcpb.LockInfo) (word, message string) {
	message = oneLine(err)
	var unknown *undetermined
	var no *refused
	var tooOld *tikverr.ErrGCTooEarly
	var deadlock *tikverr.ErrDeadlock
	var conflict *tikverr.ErrWriteConflict
	switch {
	case errors.As(err, &unknown):
		return "undetermined", message
	case errors.As(err, &no):
		return "refused", message
	case strings.Contains(err.Error(), "DefaultNotFound"): // TiKV has a version, but not its long value
		return "lost-value", message
	case errors.As(err, &conflict) && conflict.WriteConflict != nil:
		return "write-conflict", fmt.Sprintf("transaction %d has written %s", conflict.ConflictTs, conflict.Key)
	case tikverr.IsErrKeyExist(err):
		return "key-exists", message
	case errors.As(err, &deadlock):
		return "aborted", "deadlock: " + message
	case met != nil: // whatever ended the wait
		return "lock-timeout", fmt.Sprintf("transaction %d holds the lock on %s", met.LockVersion, met.Key)
	case rolledBack.MatchString(message):
		return "rolled-back", message
	case errors.Is(err, context.Canceled), errors.Is(err, tikverr.ErrCannotSetNilValue),
		errors.As(err, &tooOld): // its timestamp is below the safe point of garbage collection
		return "aborted", message
	default:
		return "unavailable", message
	}
}

// oneLine returns the text of an error in one short line, which is never empty.
func oneLine(err error) string {
	message := strings.Join(strings.Fields(err.Error()), " ")
	if len(message) > maxMessage {
		message = strings.ToValidUTF8(message[:maxMessage], "") + "…"
	}
	return cmp.Or(message, fmt.Sprintf("%T", err))
}

// rolledBack is how TiKV says that another client has rolled back the transaction. These errors have no type.
var rolledBack = regexp.MustCompile("LockNotFound|not found|AlreadyRolledBack|SelfRolledBack")
