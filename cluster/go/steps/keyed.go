package steps

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

const lockMemory = time.Minute // client-go sends a rollback moments after it has met the lock

// WithKeyedRollbacks lets a client remove the pessimistic locks of dead transactions from a TiKV before 7.6.
//
// client-go asks a store to roll back all such locks of a region, and names no key. An older store rolls back nothing
// and reports success, and client-go tries again for ever. So from the second such request on, this names the keys of
// the locks that the client has met. The first request stays as it is, so newer stores are tested as client-go uses them.
func WithKeyedRollbacks(inner tikv.Client) tikv.Client {
	return &keyedRollbacks{Client: inner, met: map[lockOwner]*metLocks{}}
}

type keyedRollbacks struct {
	tikv.Client
	mutex sync.Mutex
	met   map[lockOwner]*metLocks
}

// lockOwner is a transaction in one version of a region. After a split, a key may belong to another region.
type lockOwner struct{ startTS, region, version uint64 }

type metLocks struct {
	keys          [][]byte // of the last answer that reported locks of this owner
	wasRolledBack bool     // a store has acknowledged a rollback without keys
}

func ownerIn(req *tikvrpc.Request, startTS uint64) lockOwner {
	return lockOwner{startTS, req.RegionId, req.RegionEpoch.GetVersion()}
}

// SendRequest implements tikv.Client.
func (c *keyedRollbacks) SendRequest(
	ctx context.Context, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	if rollback, ok := req.Req.(*kvrpcpb.PessimisticRollbackRequest); ok && len(rollback.Keys) == 0 {
		return c.rollBack(ctx, store, *req, *rollback, timeout)
	}
	resp, err := c.Client.SendRequest(ctx, store, req, timeout)
	if err == nil {
		if answer, ok := resp.Resp.(interface{ GetErrors() []*kvrpcpb.KeyError }); ok {
			c.noteLocks(req, answer.GetErrors())
		}
	}
	return resp, err
}

// rollBack sends a copy of a rollback without keys, because client-go repeats the original after an error.
func (c *keyedRollbacks) rollBack(
	ctx context.Context, store string, req tikvrpc.Request, body kvrpcpb.PessimisticRollbackRequest, timeout time.Duration,
) (*tikvrpc.Response, error) {
	req.Req = &body
	c.mutex.Lock()
	locks := c.met[ownerIn(&req, body.StartVersion)]
	if locks != nil && locks.wasRolledBack {
		body.Keys = locks.keys
	}
	c.mutex.Unlock()
	resp, err := c.Client.SendRequest(ctx, store, &req, timeout)
	if locks != nil && err == nil {
		if regionError, _ := resp.GetRegionError(); regionError == nil {
			c.mutex.Lock()
			defer c.mutex.Unlock()
			locks.wasRolledBack = true
		}
	}
	return resp, err
}

// noteLocks remembers the pessimistic locks that a request has met.
func (c *keyedRollbacks) noteLocks(req *tikvrpc.Request, failures []*kvrpcpb.KeyError) {
	found := map[lockOwner][][]byte{}
	for _, failure := range failures {
		if lock := failure.GetLocked(); lock.GetLockType() == kvrpcpb.Op_PessimisticLock {
			owner := ownerIn(req, lock.LockVersion)
			found[owner] = append(found[owner], lock.Key)
		}
	}
	for owner, keys := range found {
		c.mutex.Lock()
		if c.met[owner] == nil {
			c.met[owner] = &metLocks{}
			time.AfterFunc(lockMemory, func() { c.forget(owner) })
		}
		c.met[owner].keys = keys
		c.mutex.Unlock()
	}
}

func (c *keyedRollbacks) forget(owner lockOwner) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	delete(c.met, owner)
}
