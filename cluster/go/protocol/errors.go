package protocol

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
)

// Undetermined is an error of a commit that may have happened, or may happen later.
type Undetermined struct{ Cause error }

func (u *Undetermined) Error() string { return u.Cause.Error() }
func (u *Undetermined) Unwrap() error { return u.Cause }

// Refused is an error of a request that a server has refused, and would refuse again. It has changed nothing.
type Refused struct{ Cause error }

func (r *Refused) Error() string { return r.Cause.Error() }
func (r *Refused) Unwrap() error { return r.Cause }

const maxMessage = 200 // bytes

// Describe returns the word that an error has in cluster/api/errors.py, and its message.
//
// Whether an error is definite was decided before: only Undetermined is not (driver/commit.go). So a wrong word
// here can mislead a reader, but never a checker. `met` is the lock that the last request has met, or nil.
func Describe(err error, met *kvrpcpb.LockInfo) (word, message string) {
	message = OneLine(err)
	conflict, isConflict := errors.AsType[*tikverr.ErrWriteConflict](err)
	switch {
	case errors.As(err, new(*Undetermined)):
		return "undetermined", message
	case errors.As(err, new(*Refused)):
		return "refused", message
	case strings.Contains(err.Error(), "DefaultNotFound"): // TiKV has a version, but not its long value
		return "lost-value", message
	case isConflict && conflict.WriteConflict != nil:
		return "write-conflict", fmt.Sprintf("transaction %d has written %s", conflict.ConflictTs, escaped(conflict.Key))
	case tikverr.IsErrKeyExist(err):
		return "key-exists", message
	case errors.As(err, new(*tikverr.ErrDeadlock)):
		return "aborted", "deadlock: " + message
	case met != nil: // whatever ended the wait
		return "lock-timeout", fmt.Sprintf("transaction %d holds the lock on %s", met.LockVersion, escaped(met.Key))
	case rolledBack.MatchString(message):
		return "rolled-back", message
	case errors.Is(err, context.Canceled), errors.Is(err, tikverr.ErrCannotSetNilValue),
		errors.As(err, new(*tikverr.ErrGCTooEarly)): // its timestamp is below the safe point of garbage collection
		return "aborted", message
	default:
		return "unavailable", message
	}
}

// OneLine returns the text of an error in one short line, which is never empty.
func OneLine(err error) string {
	message := strings.Join(strings.Fields(escaped([]byte(err.Error()))), " ")
	if len(message) > maxMessage {
		message = strings.ToValidUTF8(message[:maxMessage], "") + "…"
	}
	return cmp.Or(message, fmt.Sprintf("%T", err))
}

// escaped returns bytes as valid UTF-8, which msgpack demands of a text. The keys of a table are binary.
func escaped(data []byte) string {
	var text strings.Builder
	for len(data) > 0 {
		letter, size := utf8.DecodeRune(data)
		if letter == utf8.RuneError || unicode.IsControl(letter) && !unicode.IsSpace(letter) {
			fmt.Fprintf(&text, `\x%02x`, data[0])
			size = 1
		} else {
			text.WriteRune(letter)
		}
		data = data[size:]
	}
	return text.String()
}

// rolledBack is how TiKV says that another client has rolled back the transaction. These errors have no type.
var rolledBack = regexp.MustCompile("LockNotFound|not found|AlreadyRolledBack|SelfRolledBack")

// Refuse is the operation for a request that this program does not know.
func Refuse(_ context.Context, r *Request, _ *Reply) error {
	return &Refused{Cause: fmt.Errorf("the operation %q or its transaction is unknown", r.Op)}
}
