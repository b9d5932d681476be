package single

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

const (
	dataPrefix      = "z"                                     // of the keys in RocksDB
	txnSafePointKey = "/tidb/store/gcworker/saved_safe_point" // in etcd; PD 9 refuses a safe point above its value
)

var safePointGauge = regexp.MustCompile(`(?m)^tikv_gcworker_autogc_safe_point (\S+)$`)

// set changes settings in all stores.
func (l *lane) set(settings message) error {
	if len(settings) == 0 {
		return nil
	}
	return l.retry(func() error { // a store may just be starting
		return l.forStores(func(store *metapb.Store) error {
			_, err := askHTTP(statusAddress(store), "/config", settings)
			return err
		})
	})
}

func (l *lane) forStores(do func(*metapb.Store) error) error {
	stores, err := l.stores()
	for _, store := range stores {
		if err = do(store); err != nil {
			break
		}
	}
	return err
}

// event changes the cluster between two stretches.
func (l *lane) event(a ask) (message, error) {
	if l.times.isRunning() {
		return nil, fmt.Errorf("%s needs a pause before it", a.Call)
	}
	l.forgetRegions()
	defer l.forgetRegions()
	switch a.Call {
	case "split":
		l.splits = append(l.splits, text(a.Request, "key"))
		return nil, l.splitAt(l.txn().key(text(a.Request, "key")))
	case "merge":
		return nil, l.merge()
	case "change-leader":
		return nil, l.changeLeader()
	case "compact":
		return nil, l.forStores(func(store *metapb.Store) error { return l.compact(store, a.Request["bottommost"] == true) })
	case "safe-point":
		return nil, l.raiseSafePoint(l.times.real(number(a.Request, "safe_point")))
	default: // the caller restarts the store
		target, err := l.locate(l.border(a.At))
		if err != nil {
			return nil, err
		}
		return message{"store": target.address}, nil
	}
}

// splitAt lets a region begin at a full key, and waits until PD knows both halves.
func (l *lane) splitAt(key []byte) error {
	border := encoded(key)
	return l.retry(func() error {
		right, err := l.locate(border)
		if err != nil {
			return err
		}
		if bytes.Equal(right.StartKey, border) {
			_, err = l.locate(border[:len(border)-1])
			return err
		}
		request := &kvrpcpb.SplitRegionRequest{SplitKeys: [][]byte{key}}
		if err = l.send(border, "SplitRegion", request, &kvrpcpb.SplitRegionResponse{}); err != nil {
			return err
		}
		return errors.New("PD has not seen the split")
	})
}

// order gives PD the operator that `next` returns, until it returns none.
func (l *lane) order(next func() (message, error)) error {
	var accepted time.Time
	return l.retry(func() error {
		operator, err := next()
		if operator == nil || err != nil {
			return err
		}
		if time.Since(accepted) > time.Second { // PD drops an operator if the region changes meanwhile
			if _, err = askHTTP(l.leader, "/pd/api/v1/operators", operator); err != nil {
				return err
			}
			accepted = time.Now()
		}
		return fmt.Errorf("PD has not carried out %s in time", operator["name"])
	})
}

// merge joins all regions of the program.
func (l *lane) merge() error {
	for _, key := range l.splits {
		err := l.order(func() (message, error) {
			border := l.border(key)
			right, err := l.locate(border)
			if err != nil || !bytes.Equal(right.StartKey, border) {
				return nil, err
			}
			left, err := l.locate(border[:len(border)-1])
			if err != nil {
				return nil, err
			}
			return message{"name": "merge-region", "source_region_id": left.Id, "target_region_id": right.Id}, nil
		})
		if err != nil {
			return err
		}
	}
	l.splits = nil
	return nil
}

// changeLeader moves all leaders to the store that follows the leader of the first region.
func (l *lane) changeLeader() error {
	first, err := l.locate(l.border(firstKey))
	if err != nil {
		return err
	}
	if len(first.Peers) < 2 {
		return errors.New("the region has no other replica")
	}
	leads := slices.IndexFunc(first.Peers, func(peer *metapb.Peer) bool { return peer.Id == first.leader.Id })
	store := first.Peers[(leads+1)%len(first.Peers)].StoreId
	var borders [][]byte
	for _, key := range l.regionKeys() {
		borders = append(borders, l.border(key))
	}
	if l.usesRaw {
		borders = append(borders, l.rawBorder(firstKey))
	}
	for _, border := range borders {
		err = l.order(func() (message, error) {
			moved, err := l.locate(border)
			if err != nil || moved.leader.StoreId == store {
				return nil, err
			}
			return message{"name": "transfer-leader", "region_id": moved.Id, "to_store_id": store}, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// compact compacts the program's keys in one store. RocksDB first flushes the memtables that have some of them.
func (l *lane) compact(store *metapb.Store, bottommost bool) error {
	conn, err := l.dial(store.Address)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(l.ctx, l.patience)
	defer cancel()
	ranges := [][2][]byte{{l.border(""), l.border("\xff")}}
	if l.usesRaw {
		ranges = append(ranges, [2][]byte{l.rawBorder(""), l.rawBorder("\xff")})
	}
	request := &debugpb.CompactRequest{Db: debugpb.DB_KV, Threads: 1}
	if bottommost {
		request.BottommostLevelCompaction = debugpb.BottommostLevelCompaction_Force
	}
	for _, borders := range ranges {
		request.FromKey, request.ToKey = append([]byte(dataPrefix), borders[0]...), append([]byte(dataPrefix), borders[1]...)
		for _, request.Cf = range []string{"write", "default", "lock"} { // compacting `write` deletes long values
			if _, err = debugpb.NewDebugClient(conn).Compact(ctx, request); err != nil {
				return rpcFailure("TiKV", err)
			}
		}
	}
	return nil
}

// raiseSafePoint sets the cluster's safe point, which TiKV follows also in a keyspace, and waits for all stores.
func (l *lane) raiseSafePoint(ts uint64) error {
	current, err := askPD(&l.cluster, pdpb.PDClient.GetGCSafePoint, &pdpb.GetGCSafePointRequest{Header: l.header})
	if err != nil {
		return err
	}
	if current.SafePoint < ts {
		entry := message{"key": []byte(txnSafePointKey), "value": fmt.Append(nil, ts)}
		if _, err = askHTTP(l.leader, "/v3/kv/put", entry); err != nil {
			return err
		}
		update := &pdpb.UpdateGCSafePointRequest{Header: l.header, SafePoint: ts}
		if _, err = askPD(&l.cluster, pdpb.PDClient.UpdateGCSafePoint, update); err != nil {
			return err
		}
	}
	deadline := time.Now().Add(l.patience)
	return l.forStores(func(store *metapb.Store) error {
		for ; time.Now().Before(deadline); time.Sleep(time.Second) {
			metrics, err := askHTTP(statusAddress(store), "/metrics", nil)
			if err != nil {
				return err
			}
			if gauge := safePointGauge.FindSubmatch(metrics); gauge != nil {
				if known, _ := strconv.ParseFloat(string(gauge[1]), 64); known >= float64(ts) {
					return nil
				}
			}
		}
		return errors.New("a store has not taken the safe point in time")
	})
}
