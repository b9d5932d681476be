package protocol

import (
	"context"
	"errors"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
)

func TestDescribeGivesTheWordsOfTheHarness(t *testing.T) {
	for want, err := range map[string]error{
		"undetermined": &Undetermined{Cause: errors.New("timeout")},
		"unavailable":  context.DeadlineExceeded,
		"rolled-back":  errors.New("txn 7 not found"),
		"aborted":      &tikverr.ErrGCTooEarly{},
		"lost-value":   tikverr.ExtractKeyErr(&kvrpcpb.KeyError{Abort: "Error(Mvcc(Error(DefaultNotFound { key: [97] })))"}),
	} {
		if word, _ := Describe(err, nil); word != want {
			t.Errorf("%v: %s", err, word)
		}
	}
	word, message := Describe(context.DeadlineExceeded, &kvrpcpb.LockInfo{LockVersion: 7, Key: []byte("a")})
	if word != "lock-timeout" || message != "transaction 7 holds the lock on a" {
		t.Error(word, message)
	}
}
