package backups

// Reaches PD and single stores. All keys here are plain; the client of PD decodes the borders of regions.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnlock"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/waiting"
)

const (
	retryPause   = 250 * time.Millisecond
	attemptLimit = 8 * time.Second // then the region may have another leader
	resolveMS    = 2000
)

type cluster struct {
	kv     *txnkv.Client
	mutex  sync.Mutex
	stores map[uint64]*store
}

type store struct {
	conn    *grpc.ClientConn
	address string
}

// keys is the range start <= key < end. Its end is never empty.
type keys struct {
	Start []byte `json:"start"`
	End   []byte `json:"end"`
}

func (k keys) isEmpty() bool { return bytes.Compare(k.Start, k.End) >= 0 }

// clip returns the keys that lie between two borders. An empty end follows all keys.
func (k keys) clip(start, end []byte) keys {
	if bytes.Compare(start, k.Start) > 0 {
		k.Start = start
	}
	if len(end) > 0 && bytes.Compare(end, k.End) < 0 {
		k.End = end
	}
	return k
}

func (k keys) overlaps(other keys) bool { return !k.clip(other.Start, other.End).isEmpty() }

func (k keys) has(key []byte) bool { return k.overlaps(only(key)) }

func only(key []byte) keys { return keys{key, slices.Concat(key, []byte{0})} }

// part is the share of one region in a range.
type part struct {
	keys
	region *metapb.Region
	peer   *metapb.Peer // its leader
	leader *store
}

// on returns the context of a request for one replica.
func (p part) on(peer *metapb.Peer) *kvrpcpb.Context {
	target := kvrpcpb.Context{RegionId: p.region.Id, RegionEpoch: p.region.RegionEpoch, Peer: peer}
	return &tikvrpc.NewRequest(tikvrpc.CmdEmpty, nil, target).Context // this adds the origin: see access/origin.go
}

// liveStores asks PD for the stores, and connects to the new ones.
func (c *cluster) liveStores(ctx context.Context) (live []*store, _ error) {
	all, err := c.kv.GetPDClient().GetAllStores(ctx)
	if err != nil {
		return nil, err
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, each := range all {
		if each.State == metapb.StoreState_Tombstone {
			continue
		}
		if c.stores[each.Id] == nil {
			conn, err := access.DialEagerly(each.Address)
			if err != nil {
				return nil, err
			}
			c.stores[each.Id] = &store{conn, each.Address}
		}
		live = append(live, c.stores[each.Id])
	}
	return live, nil
}

func (c *cluster) storeOf(ctx context.Context, peer *metapb.Peer) (*store, error) {
	known := func() *store {
		c.mutex.Lock()
		defer c.mutex.Unlock()
		return c.stores[peer.GetStoreId()]
	}
	if found := known(); found != nil {
		return found, nil
	}
	_, err := c.liveStores(ctx)
	if found := known(); found != nil {
		return found, nil
	}
	return nil, cmp.Or(err, fmt.Errorf("PD knows no store %d", peer.GetStoreId()))
}

// firstPart returns the part with which a range begins.
func (c *cluster) firstPart(ctx context.Context, k keys) (part, error) {
	found, err := c.kv.GetPDClient().GetRegion(ctx, k.Start)
	if err != nil {
		return part{}, err
	}
	if found == nil || found.Meta == nil || found.Leader.GetStoreId() == 0 {
		return part{}, fmt.Errorf("PD knows no leader for the key %q", k.Start)
	}
	leader, err := c.storeOf(ctx, found.Leader)
	return part{k.clip(nil, found.Meta.EndKey), found.Meta, found.Leader, leader}, err
}

// eachPart calls work for the parts of a range, in order. After an error it asks PD for the region again.
func (c *cluster) eachPart(ctx context.Context, k keys, work func(context.Context, part) error) error {
	for !k.isEmpty() {
		err := retry(ctx, func(ctx context.Context) error {
			p, err := c.firstPart(ctx, k)
			if err == nil {
				err = work(ctx, p)
			}
			if err == nil {
				k.Start = p.End
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// retry repeats an attempt until it succeeds or the context ends. It returns the last error that came in time.
func retry(ctx context.Context, attempt func(context.Context) error) (failure error) {
	for {
		limited, cancel := context.WithTimeout(ctx, attemptLimit)
		err := attempt(limited)
		cancel()
		if err == nil || isUnsupported(err) {
			return err
		}
		if failure == nil || ctx.Err() == nil {
			failure = err
		}
		if waiting.Sleep(ctx, retryPause) != nil {
			return failure
		}
	}
}

func isUnsupported(err error) bool { return status.Code(err) == codes.Unimplemented }

// etcd returns the keys of PD's etcd, where the stores watch the task.
func (c *cluster) etcd() (etcdserverpb.KVClient, error) {
	conn, err := access.LeaderOfPD(c.kv)
	return etcdserverpb.NewKVClient(conn), err
}

// callFailure returns the first of the three errors that a call can have: of gRPC, of the region, or a text.
func callFailure(err error, region *errorpb.Error, text string) error {
	switch {
	case err != nil:
		return err
	case region != nil:
		return errors.New(region.String())
	case text != "":
		return errors.New(text)
	}
	return nil
}

// failureOf returns the error of a call. It resolves a lock, if that has expired, so that a later attempt can succeed.
func (c *cluster) failureOf(ctx context.Context, err error, region *errorpb.Error, key *kvrpcpb.KeyError) error {
	if err = callFailure(err, region, ""); err != nil || key == nil {
		return err
	}
	if key.Locked == nil {
		return errors.New(key.String())
	}
	backoff := tikv.NewBackofferWithVars(ctx, resolveMS, nil)
	_, err = c.kv.GetLockResolver().ResolveLocks(backoff, 0, []*txnlock.Lock{txnlock.NewLock(key.Locked)})
	return cmp.Or(err, fmt.Errorf("the transaction %d has locked %q", key.Locked.LockVersion, key.Locked.Key))
}

func (c *coordinator) all() keys { return keys{c.Start, c.End} }
