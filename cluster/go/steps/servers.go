package steps

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

const orderTimeout = 4 * time.Second

// order splits a region at a key, merges the regions of b and c, or moves the leader of a key. It waits until PD has
// seen the change.
func (r *run) order(step Step) error {
	if !r.ownCluster {
		return errors.New("only a cluster of our own may be changed")
	}
	key := r.key((step.Keys + "b")[0])
	if step.Call == "split" {
		return r.splitAt(key)
	}
	region, leader, err := r.regionOf(key)
	if err != nil {
		return err
	}
	operator := map[string]any{"name": "transfer-leader", "region_id": region.Id}
	for i, peer := range region.Peers {
		if peer.StoreId == leader {
			operator["to_store_id"] = region.Peers[(i+1)%len(region.Peers)].StoreId
		}
	}
	if step.Call == "merge" {
		next, _, err := r.regionOf(r.key('c'))
		if err != nil || next.Id == region.Id {
			return err
		}
		operator = map[string]any{"name": "merge-region", "source_region_id": region.Id, "target_region_id": next.Id}
	}
	if err = r.askPD(http.MethodPost, "", operator); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < orderTimeout; time.Sleep(20 * time.Millisecond) {
		now, leaderNow, err := r.regionOf(key)
		if err == nil && (now.Id != region.Id || (step.Call != "merge" && leaderNow != leader)) {
			return nil
		}
	}
	_ = r.askPD(http.MethodDelete, fmt.Sprint("/", region.Id), nil)
	return errors.New("PD has not carried it out in time")
}

// splitAt lets a region begin at the key.
func (r *run) splitAt(key []byte) error {
	region, _, err := r.regionOf(key)
	if err == nil && !bytes.Equal(region.StartKey, key) {
		_, err = r.client.SplitRegions(forever, [][]byte{key}, false, nil)
	}
	return err
}

// regionOf asks PD for the region of a key, and for the store that leads it.
func (r *run) regionOf(key []byte) (*metapb.Region, uint64, error) {
	for range 100 { // right after a split, PD may know only one half
		found, err := r.client.GetPDClient().GetRegion(forever, key)
		if err != nil {
			return nil, 0, err
		}
		if found != nil && found.Meta != nil {
			return found.Meta, found.Leader.GetStoreId(), nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil, 0, errors.New("PD knows no region of the key")
}

func (r *run) askPD(method, path string, operator any) error {
	body, _ := json.Marshal(operator)
	url := r.client.GetPDClient().GetLeaderURL() + "/pd/api/v1/operators" + path
	question, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	answer, err := (&http.Client{Timeout: orderTimeout}).Do(question)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusOK {
		return fmt.Errorf("PD refuses: %s", bytes.TrimSpace(text))
	}
	return nil
}
