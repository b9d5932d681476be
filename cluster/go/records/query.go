// Package records reads the MVCC records of some keys from each of their replicas. It makes only calls that read.
// harness/history/mvcc_records.py documents the fields of its answer.
package records

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/admin"
	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/waiting"
)

// recordsQuery is the input. Each step gets StepMs: to connect, to locate the keys, to read the stores, and
// to read the safe point.
type recordsQuery struct {
	Keys        []wantedKey `json:"keys"`
	StepMs      int64       `json:"step_ms"`
	AnswerBytes int         `json:"answer_bytes"` // the largest answer that is accepted from a store
}

type wantedKey struct {
	Key      []byte   `json:"key"`
	Around   []uint64 `json:"around"` // the most important timestamp first
	IsPadded bool     `json:"is_padded"`
}

type foundRecords struct {
	Keys      []keyRecords `json:"keys,omitempty"`
	SafePoint *uint64      `json:"safe_point"`
}

type keyRecords struct {
	Key      []byte            `json:"key"`
	Encoded  string            `json:"encoded"`
	Region   *regionView       `json:"region"`
	Replicas []*replicaRecords `json:"replicas,omitempty"`
	Missing  string            `json:"missing"`
}

type regionView struct {
	ID          uint64     `json:"id"`
	Version     uint64     `json:"version"`
	ConfVer     uint64     `json:"conf_ver"`
	Peers       []peerView `json:"peers,omitempty"`
	StartKey    string     `json:"start_key"`
	EndKey      string     `json:"end_key"`
	LeaderStore uint64     `json:"leader_store"`
}

type peerView struct {
	ID    uint64 `json:"id"`
	Store uint64 `json:"store"`
	Role  string `json:"role"`
}

// Answer reads one query, and writes its answer.
func Answer(in io.Reader, out io.Writer, pd []string, settings access.Settings) error {
	var query recordsQuery
	if err := json.NewDecoder(in).Decode(&query); err != nil {
		return err
	}
	kv, err := query.connect(pd, settings)
	if err != nil {
		return err
	}
	keys, readsByStore := query.locate(kv)
	var stores sync.WaitGroup
	for store, reads := range readsByStore {
		stores.Go(func() { query.readStore(kv, store, reads) })
	}
	stores.Wait()
	return json.NewEncoder(out).Encode(foundRecords{keys, query.safePoint(kv)})
}

func (q recordsQuery) step() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), time.Duration(q.StepMs)*time.Millisecond)
}

// connect gives up after one step. client-go itself would wait for PD for minutes.
func (q recordsQuery) connect(pd []string, settings access.Settings) (*txnkv.Client, error) {
	ctx, cancel := q.step()
	defer cancel()
	kv, err := waiting.For(ctx, func() (*txnkv.Client, error) { return txnkv.NewClient(pd, settings.TxnOptions()...) })
	if err != nil && ctx.Err() != nil {
		return nil, errors.New("PD did not answer in time")
	}
	return kv, err
}

// locate asks PD for the region of each key. It returns the keys, and by store the reads that fill in their replicas.
func (q recordsQuery) locate(kv *txnkv.Client) ([]keyRecords, map[uint64][]replicaQuery) {
	ctx, cancel := q.step()
	defer cancel()
	pd := kv.GetPDClient().(*tikv.CodecPDClient).Client // it leaves the bounds of regions encoded
	keys := make([]keyRecords, len(q.Keys))
	reads := map[uint64][]replicaQuery{}
	for i, wanted := range q.Keys {
		encoded := access.CodecOf(kv).EncodeRegionKey(wanted.Key)
		key := &keys[i]
		key.Key, key.Encoded = wanted.Key, fmt.Sprintf("%X", encoded)
		region, err := pd.GetRegion(ctx, encoded)
		if err != nil {
			key.Missing = "PD did not name the region: " + protocol.OneLine(err)
			continue
		}
		if region == nil || region.Meta == nil {
			key.Missing = "PD knows no region with this key"
			continue
		}
		key.Region = viewOfRegion(region.Meta)
		key.Region.LeaderStore = region.Leader.GetStoreId()
		for _, peer := range region.Meta.Peers {
			replica := &replicaRecords{Store: peer.StoreId, Node: fmt.Sprint("store ", peer.StoreId)}
			key.Replicas = append(key.Replicas, replica)
			read := replicaQuery{wanted, append([]byte(dataPrefix), encoded...), region.Meta.Id, replica}
			reads[peer.StoreId] = append(reads[peer.StoreId], read)
		}
	}
	return keys, reads
}

// safePoint returns nil if PD does not report it.
func (q recordsQuery) safePoint(kv *txnkv.Client) *uint64 {
	ctx, cancel := q.step()
	defer cancel()
	var answer protocol.Reply
	if admin.HighestSafePoint(ctx, kv, nil, &answer) != nil {
		return nil
	}
	return &answer.SafePoint
}

func viewOfRegion(region *metapb.Region) *regionView {
	view := &regionView{
		ID:       region.Id,
		Version:  region.RegionEpoch.GetVersion(),
		ConfVer:  region.RegionEpoch.GetConfVer(),
		StartKey: fmt.Sprintf("%X", region.StartKey),
		EndKey:   fmt.Sprintf("%X", region.EndKey),
	}
	for _, peer := range region.Peers {
		view.Peers = append(view.Peers, peerView{peer.Id, peer.StoreId, peer.Role.String()})
	}
	return view
}
