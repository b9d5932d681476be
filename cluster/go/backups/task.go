package backups

// The task of the log backup: its keys in etcd, and its checkpoint.

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	brpb "github.com/pingcap/kvproto/pkg/brpb"
	logbackup "github.com/pingcap/kvproto/pkg/logbackuppb"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/util/codec"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	pollLimit   = time.Second
	holdSeconds = 24 * 3600
)

func (c *coordinator) storage() *brpb.StorageBackend {
	return &brpb.StorageBackend{Backend: &brpb.StorageBackend_Local{Local: &brpb.Local{Path: c.Storage}}}
}

func (c *coordinator) taskKey(kind, rest string) string {
	return "/tidb/br-stream/" + kind + "/" + c.Task + rest
}

func (c *coordinator) below(ctx context.Context, prefix string) ([]*mvccpb.KeyValue, error) {
	etcd, err := c.etcd()
	if err != nil {
		return nil, err
	}
	start := []byte(prefix)
	got, err := etcd.Range(ctx, &etcdserverpb.RangeRequest{Key: start, RangeEnd: kv.PrefixNextKey(start)})
	return got.GetKvs(), err
}

// startTask backs up all commits above r.TS, unless the task exists.
func (c *coordinator) startTask(ctx context.Context, r *request, _ *reply) error {
	task := brpb.StreamBackupTaskInfo{Name: c.Task, Storage: c.storage(), StartTs: r.TS, EndTs: math.MaxUint64}
	info, err := task.Marshal()
	if err != nil {
		return err
	}
	c.progress.begin(c.all(), r.TS)
	return c.ifTaskIsAt(ctx, 0, putOf(c.taskKey("ranges", "/"+string(c.Start)), c.End), putOf(c.taskKey("info", ""), info))
}

func putOf(key string, value []byte) *etcdserverpb.RequestOp {
	put := &etcdserverpb.PutRequest{Key: []byte(key), Value: value}
	return &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put}}
}

// ifTaskIsAt makes changes if the task's info has this revision, which is 0 without a task. So a request that a stopped
// PD carries out late cannot hit the next task.
func (c *coordinator) ifTaskIsAt(ctx context.Context, revision int64, changes ...*etcdserverpb.RequestOp) error {
	etcd, err := c.etcd()
	if err != nil {
		return err
	}
	isAt := &etcdserverpb.Compare{
		Key:         []byte(c.taskKey("info", "")),
		Target:      etcdserverpb.Compare_MOD,
		TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: revision},
	}
	_, err = etcd.Txn(ctx, &etcdserverpb.TxnRequest{Compare: []*etcdserverpb.Compare{isAt}, Success: changes})
	return err
}

// removeTask deletes all keys of the task at once, as `br log stop` does. Its files stay.
func (c *coordinator) removeTask(ctx context.Context, _ *request, _ *reply) error {
	infos, err := c.below(ctx, c.taskKey("info", ""))
	if err != nil || len(infos) == 0 {
		return err
	}
	var deletes []*etcdserverpb.RequestOp
	for _, kind := range []string{"info", "ranges", "pause", "checkpoint", "storage-checkpoint", "last-error"} {
		start := []byte(c.taskKey(kind, ""))
		all := &etcdserverpb.DeleteRangeRequest{Key: start, RangeEnd: kv.PrefixNextKey(start)}
		deletes = append(deletes, &etcdserverpb.RequestOp{
			Request: &etcdserverpb.RequestOp_RequestDeleteRange{RequestDeleteRange: all},
		})
	}
	return c.ifTaskIsAt(ctx, infos[0].ModRevision, deletes...)
}

// advance returns the checkpoint of each range, and the files that are new since its last call.
//
// It reads the files last, so they have at least what the stores had written when they announced these checkpoints.
func (c *coordinator) advance(ctx context.Context, _ *request, answer *reply) (err error) {
	polling, cancel := context.WithTimeout(ctx, pollLimit)
	defer cancel()
	stores, _ := c.liveStores(polling) // the subscriptions go on without PD
	for _, each := range stores {
		if _, isOld := c.subscribed.LoadOrStore(each, true); !isOld {
			go c.subscribe(each)
		}
	}
	if err := c.poll(polling); err != nil {
		return err
	}
	spans := c.progress.spans()
	if answer.Files, err = c.log.readNew(); err == nil {
		answer.Spans = spans
	}
	return err
}

// subscribe follows the flushes of a store. Only they tell the checkpoint of a region that has changed since.
func (c *coordinator) subscribe(from *store) {
	for ; ; time.Sleep(time.Second) {
		ask := &logbackup.SubscribeFlushEventRequest{ClientId: c.Task}
		stream, err := logbackup.NewLogBackupClient(from.conn).SubscribeFlushEvent(context.Background(), ask)
		for err == nil {
			var got *logbackup.SubscribeFlushEventResponse
			got, err = stream.Recv()
			c.progress.raise(c.flushedIn(got.GetEvents(), from.address)...)
		}
	}
}

func (c *coordinator) flushedIn(events []*logbackup.FlushEvent, address string) (found []span) {
	plain := func(border []byte) ([]byte, bool) {
		_, key, err := codec.DecodeBytes(border, nil)
		return key, err == nil || len(border) == 0
	}
	for _, event := range events {
		start, hasStart := plain(event.StartKey)
		if end, hasEnd := plain(event.EndKey); hasStart && hasEnd {
			found = append(found, span{c.all().clip(start, end), event.Checkpoint, address})
		}
	}
	return found
}

// poll asks the leader of each region for its checkpoint at its current epoch, because a subscription can miss one.
//
// It fails only if a store lacks the call. Otherwise the checkpoint of such a store would look stalled.
func (c *coordinator) poll(ctx context.Context) error {
	for rest := c.all(); !rest.isEmpty(); {
		p, err := c.firstPart(ctx, rest)
		if err != nil {
			break
		}
		rest.Start = p.End
		regions := []*logbackup.RegionIdentity{{Id: p.region.Id, EpochVersion: p.region.RegionEpoch.GetVersion()}}
		ask := &logbackup.GetLastFlushTSOfRegionRequest{Regions: regions}
		got, err := logbackup.NewLogBackupClient(p.leader.conn).GetLastFlushTSOfRegion(ctx, ask)
		if isUnsupported(err) {
			return err
		}
		for _, each := range got.GetCheckpoints() {
			if each.Err == nil {
				c.progress.raise(span{p.keys, each.Checkpoint, p.leader.address})
			}
		}
	}
	return nil
}

// announce publishes r.TS as the task's checkpoint, from which a new leader scans. It returns why the task has paused.
func (c *coordinator) announce(ctx context.Context, r *request, answer *reply) error {
	etcd, err := c.etcd()
	if err != nil {
		return err
	}
	key, value := []byte(c.taskKey("checkpoint", "/central_global")), binary.BigEndian.AppendUint64(nil, r.TS)
	if _, err = etcd.Put(ctx, &etcdserverpb.PutRequest{Key: key, Value: value}); err != nil {
		return err
	}
	pauses, err := c.below(ctx, c.taskKey("pause", ""))
	if err != nil || len(pauses) == 0 {
		return err
	}
	failures, err := c.below(ctx, c.taskKey("last-error", "/"))
	for _, each := range failures {
		var failure brpb.StreamBackupError
		if failure.Unmarshal(each.Value) == nil {
			answer.Pause = failure.ErrorMessage
		}
	}
	if answer.Pause == "" { // a store writes its error after the pause
		answer.Pause = reasonIn(pauses[0].Value)
	}
	return err
}

// reasonIn returns the error in the value of a pause. Older releases write an empty value.
func reasonIn(pause []byte) string {
	var content struct{ Payload []byte }
	var failure brpb.StreamBackupError
	if json.Unmarshal(pause, &content) == nil && failure.Unmarshal(content.Payload) == nil && failure.ErrorMessage != "" {
		return failure.ErrorMessage
	}
	return "no store has reported an error"
}

// resume ends a pause, and then forgets its reasons.
func (c *coordinator) resume(ctx context.Context, _ *request, _ *reply) error {
	etcd, err := c.etcd()
	for _, prefix := range []string{c.taskKey("pause", ""), c.taskKey("last-error", "/")} {
		if start := []byte(prefix); err == nil {
			_, err = etcd.DeleteRange(ctx, &etcdserverpb.DeleteRangeRequest{Key: start, RangeEnd: kv.PrefixNextKey(start)})
		}
	}
	return err
}

// hold sets a service safe point at r.TS. It returns the lowest of that and the ones that the stores set for the task.
func (c *coordinator) hold(ctx context.Context, r *request, answer *reply) error {
	if _, err := c.kv.GetPDClient().UpdateServiceGCSafePoint(ctx, c.Task, holdSeconds, r.TS); err != nil {
		return err
	}
	// PD's answer is no help: it includes the safe point of the collector itself.
	services, err := c.below(ctx, fmt.Sprintf("/pd/%d/gc/safe_point/service/", c.kv.GetClusterID()))
	if err != nil {
		return err
	}
	answer.TS = r.TS
	for _, each := range services {
		var service struct {
			ID        string `json:"service_id"`
			SafePoint uint64 `json:"safe_point"`
		}
		if json.Unmarshal(each.Value, &service) == nil && strings.Contains(service.ID, c.Task) {
			answer.TS = min(answer.TS, service.SafePoint)
		}
	}
	return nil
}
