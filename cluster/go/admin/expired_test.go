package admin

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

func TestTheFeedResolvesOnlyExpiredLocksOfItsRange(t *testing.T) {
	expired := kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: 1}
	pessimistic := kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: dayMS, LockType: kvrpcpb.Op_PessimisticLock}
	for name, each := range map[string]struct {
		store    lockedStore
		isGone   bool
		reported int
	}{
		"expired":     {lockedStore{lock: expired, removes: true}, true, 0},
		"outside":     {lockedStore{lock: kvrpcpb.LockInfo{Key: []byte("z"), LockTtl: 1}, removes: true}, false, 0},
		"young":       {lockedStore{lock: kvrpcpb.LockInfo{Key: []byte("s"), LockTtl: dayMS}, removes: true}, false, 1},
		"prolonged":   {lockedStore{lock: expired, primaryTTL: dayMS, removes: true}, false, 1},
		"survived":    {lockedStore{lock: expired}, false, 1},
		"refused":     {lockedStore{lock: expired, refusal: &kvrpcpb.KeyError{Abort: "no"}}, false, 1},
		"pessimistic": {lockedStore{lock: pessimistic}, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			store := &each.store
			var answer protocol.Reply
			r := &protocol.Request{Start: []byte("a"), End: []byte("z")}
			err := ResolveExpired(t.Context(), store.connect(t), r, &answer)
			tikvtest.WantEqual(t, []any{err, store.isGone, len(answer.Records)}, []any{nil, each.isGone, each.reported})
		})
	}
}
