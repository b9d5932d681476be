package backups

// Fills a new cluster with regions and data that get no requests. cluster/tikv/preload.py decides their keys.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"

	sst "github.com/pingcap/kvproto/pkg/import_sstpb"

	"quorumquake.invalid/client-go/access"
)

const regionsPerScan = 1024

// rows are the keys that begin with Prefix and end with a number from First on. With its value, each has Size bytes.
type rows struct {
	Prefix []byte `json:"prefix"`
	First  int    `json:"first"`
	Count  int    `json:"count"`
	Size   int    `json:"size"`
}

// census counts the regions from a key on.
type census struct {
	Regions int            `json:"regions"`
	Unready int            `json:"unready"` // they lack a leader, or a replica is missing or behind
	Leaders map[uint64]int `json:"leaders"` // by store
}

func (r rows) key(number int) []byte { return fmt.Appendf(bytes.Clone(r.Prefix), "%010d", number) }

// pair returns a row. Its value is incompressible, and the same at each attempt.
func (r rows) pair(number int) pair {
	key := r.key(number)
	value := make([]byte, r.Size-len(key))
	rand.NewChaCha8(sha256.Sum256(key)).Read(value)
	return pair{key, value}
}

// splitAndScatter lets a region begin at each of r.Borders, and then asks PD to spread all of these but the last.
func (c *coordinator) splitAndScatter(ctx context.Context, r *request, _ *reply) error {
	pd := c.kv.GetPDClient()
	if err := retry(ctx, func(context.Context) error { // a large batch may need longer than one attempt has
		if old := c.kv.GetRegionCache().TryLocateKey(r.Borders[0]); old != nil {
			c.kv.GetRegionCache().InvalidateCachedRegion(old.Region) // the last batch has split it
		}
		_, err := c.kv.SplitRegions(ctx, r.Borders, false, nil)
		return err
	}); err != nil {
		return err
	}
	return retry(ctx, func(ctx context.Context) error {
		found, err := pd.ScanRegions(ctx, r.Borders[0], nil, len(r.Borders))
		if err != nil {
			return err
		}
		var ids []uint64
		for i, each := range found {
			if each.Leader.GetStoreId() != 0 && len(each.PendingPeers) == 0 && bytes.Equal(each.Meta.StartKey, r.Borders[i]) {
				ids = append(ids, each.Meta.Id)
			}
		}
		if len(ids) < len(r.Borders) {
			return fmt.Errorf("only %d of %d new regions are ready", len(ids), len(r.Borders))
		}
		if len(ids) > 1 {
			_, _ = pd.ScatterRegions(ctx, ids[:len(ids)-1]) // PD's balancers move those that it refuses now
		}
		return nil
	})
}

// fill ingests r.Rows at r.TS. Unlike transactions, that leaves the stores no compactions to do during the run.
func (c *coordinator) fill(ctx context.Context, r *request, _ *reply) error {
	codec := access.CodecOf(c.kv)
	end := r.Rows.First + r.Rows.Count
	return c.eachPart(ctx, keys{r.Rows.key(r.Rows.First), r.Rows.key(end)}, func(ctx context.Context, p part) error {
		var pairs []*sst.Pair
		for number := r.Rows.First; number < end; number++ {
			if p.has(r.Rows.key(number)) {
				row := r.Rows.pair(number)
				pairs = append(pairs, &sst.Pair{Key: codec.EncodeKey(row.Key), Value: row.Value})
			}
		}
		if len(pairs) == 0 {
			return nil
		}
		metas, err := c.onEachReplica(ctx, p, writer(p, pairs, r.TS, codec.GetAPIVersion()))
		if err == nil {
			_, err = c.ingest(ctx, p, metas, false)
		}
		return err
	})
}

// count takes the census of the regions from r.Borders[0] on, each of which should have r.Replicas.
func (c *coordinator) count(ctx context.Context, r *request, answer *reply) error {
	answer.Census = &census{Leaders: map[uint64]int{}}
	for start := r.Borders[0]; len(start) > 0; {
		found, err := c.kv.GetPDClient().ScanRegions(ctx, start, nil, regionsPerScan)
		if err != nil || len(found) == 0 {
			return err
		}
		for _, each := range found {
			answer.Census.Regions++
			leader := each.Leader.GetStoreId()
			isWhole := len(each.Meta.Peers) >= r.Replicas && len(each.PendingPeers)+len(each.DownPeers) == 0
			if leader == 0 || !isWhole || !bytes.Equal(each.Meta.StartKey, start) {
				answer.Census.Unready++
			} else {
				answer.Census.Leaders[leader]++
			}
			start = each.Meta.EndKey
		}
	}
	return nil
}
