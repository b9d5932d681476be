package stalls

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnlock"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/admin"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/waiting"
)

const renewalPause = 5 * time.Second // longer than a resolve, so that none still uses the old client after it

// resolver resolves locks with client-go. No other probe uses that client, and none waits until it has connected.
type resolver struct {
	settings   access.Settings
	client     atomic.Pointer[txnkv.Client]
	isRenewing atomic.Bool
}

// renew replaces the client in the background. After faults, an old client avoids some stores for up to a minute.
func (r *resolver) renew(pd []string) {
	if r.settings.Raw || len(pd) == 0 || r.isRenewing.Swap(true) {
		return
	}
	go func() {
		defer r.isRenewing.Store(false)
		if client, err := r.settings.Connect(pd); err == nil {
			if old := r.client.Swap(client); old != nil {
				time.Sleep(renewalPause)
				go old.Close()
			}
		}
	}()
}

// resolve returns in time, even if client-go does not. Without a client or PD's time, the lock counts as untried.
func (r *resolver) resolve(c call, ctx context.Context) reply {
	var lock kvrpcpb.LockInfo
	client := r.client.Load()
	if client == nil || lock.Unmarshal(c.Lock) != nil {
		r.renew(c.Members)
		return reply{Outcome: served, LockState: "untried"}
	}
	now, err := waiting.For(ctx, func() (uint64, error) { return client.GetTimestamp(ctx) })
	if err != nil {
		r.renew(c.Members)
		return reply{Outcome: served, LockState: "untried", Error: protocol.OneLine(err)}
	}
	resolve := func() (bool, error) { return admin.ResolveKey(ctx, client, txnlock.NewLock(&lock), now) }
	switch isAlive, err := waiting.For(ctx, resolve); {
	case err != nil:
		r.renew(c.Members)
		return reply{Outcome: served, LockState: "undecided", Error: protocol.OneLine(err)}
	case isAlive:
		return reply{Outcome: served, LockState: "alive"}
	}
	return reply{Outcome: served, LockState: "resolved"}
}
