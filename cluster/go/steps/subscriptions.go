package steps

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	feedPatience = 10 * time.Second // after the closing read; it decides only how much is judged
	feedPause    = 200 * time.Millisecond
)

// FeedEvent is a row of the change feed, or a resolved timestamp.
type FeedEvent struct {
	Kind     string `json:"kind"`
	StartTS  uint64 `json:"start_ts,omitempty"`
	TS       uint64 `json:"ts,omitempty"`
	IsDelete bool   `json:"is_delete,omitempty"`
	Value    string `json:"value,omitempty"`
	OldValue string `json:"old_value,omitempty"`
}

// FeedStream is what one store has sent about one key.
type FeedStream struct {
	Checkpoint uint64      `json:"checkpoint"`
	Region     uint64      `json:"region"`
	Store      uint64      `json:"store"`
	Events     []FeedEvent `json:"events,omitempty"`
}

// summary returns the rows without their timestamps, and the highest resolved timestamp that counts.
func (s FeedStream) summary() (rows []string, resolved uint64) {
	isInitialized := false
	for _, event := range s.Events {
		isInitialized = isInitialized || event.Kind == "initialized"
		if event.Kind != "resolved" {
			isLate := event.TS > 0 && event.TS <= resolved
			rows = append(rows, fmt.Sprintf("%s %q old=%q late=%t", event.Kind, event.Value, event.OldValue, isLate))
		} else if isInitialized {
			resolved = max(resolved, event.TS)
		}
	}
	return rows, resolved
}

// subscription follows one key from the beginning of its program. After an error it begins anew.
// It does not use the package feed, because the program of a finding has only this package.
type subscription struct {
	*run
	step    int
	name    byte
	close   context.CancelFunc
	scanned context.CancelFunc // lets the next step start
	streams []FeedStream       // the mutex of the run guards this and the failure
	failure error
}

// subscribe follows a key in the background. It returns when the store has scanned the key, or takes too long.
func (r *run) subscribe(step int, name byte) {
	ctx, end := context.WithCancel(forever)
	scanning, scanned := context.WithTimeout(ctx, patience)
	s := &subscription{run: r, step: step, name: name, close: end, scanned: scanned}
	r.subscriptions = append(r.subscriptions, s)
	go func() {
		for ; ctx.Err() == nil; time.Sleep(feedPause) {
			err := s.follow(ctx)
			r.mu.Lock()
			s.failure = err
			r.mu.Unlock()
		}
	}()
	<-scanning.Done()
}

// follow records what the key's leader sends, and returns the error that ends this stream.
func (s *subscription) follow(ctx context.Context) error {
	key := s.key(s.name)
	region, leader, err := s.regionOf(key)
	if err != nil {
		return err
	}
	store, err := s.client.GetPDClient().GetStore(ctx, leader)
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient("passthrough:///"+store.GetAddress(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	feed, err := cdcpb.NewChangeDataClient(conn).EventFeed(ctx)
	if err != nil {
		return err
	}
	asked := &cdcpb.ChangeDataRequest{
		Header:       &cdcpb.Header{ClusterId: s.client.GetClusterID(), TicdcVersion: "8.5.0"},
		RegionId:     region.Id,
		RegionEpoch:  region.RegionEpoch,
		RequestId:    rand.Uint64(),
		CheckpointTs: s.prepared,
		ExtraOp:      kvrpcpb.ExtraOp_ReadOldValue,
		Request:      &cdcpb.ChangeDataRequest_Register_{Register: &cdcpb.ChangeDataRequest_Register{}},
	}
	codec := s.client.GetPDClient().(*tikv.CodecPDClient).GetCodec()
	asked.StartKey, asked.EndKey = codec.EncodeRegionRange(key, append(s.key(s.name), 0))
	s.mu.Lock()
	s.streams = append(s.streams, FeedStream{Checkpoint: s.prepared, Region: region.Id, Store: leader})
	s.mu.Unlock()
	for err = feed.Send(asked); err == nil; {
		var batch *cdcpb.ChangeDataEvent
		if batch, err = feed.Recv(); err == nil {
			err = s.record(batch, codec.EncodeKey(key))
		}
	}
	return err
}

// record adds the events about a key to the newest stream, and returns the error that TiKV has sent.
func (s *subscription) record(batch *cdcpb.ChangeDataEvent, key []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	stream := &s.streams[len(s.streams)-1]
	for _, event := range batch.Events {
		if failure := event.GetError(); failure != nil {
			return errors.New(failure.String())
		}
		for _, row := range event.GetEntries().GetEntries() {
			if row.Type == cdcpb.Event_INITIALIZED {
				s.scanned()
			} else if !bytes.Equal(row.Key, key) || row.Type == cdcpb.Event_UNKNOWN {
				continue // an old release sends the whole region
			}
			stream.Events = append(stream.Events, FeedEvent{
				strings.ToLower(row.Type.String()), row.StartTs, row.CommitTs, row.OpType == cdcpb.Event_Row_DELETE,
				unpadded(string(row.Value)), unpadded(string(row.OldValue)),
			})
		}
	}
	if slices.Contains(batch.ResolvedTs.GetRegions(), stream.Region) {
		stream.Events = append(stream.Events, FeedEvent{Kind: "resolved", TS: batch.ResolvedTs.Ts})
	}
	return nil
}

// publish puts the streams into the outcome of the step, and returns whether the newest one has reached `ts`.
func (s *subscription) publish(ts uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &s.outcomes[s.step]
	out.Streams = slices.Clone(s.streams)
	if len(s.streams) > 0 {
		if _, resolved := s.streams[len(s.streams)-1].summary(); ts > 0 && resolved >= ts {
			out.Status, out.Error = "ok", ""
			return true
		}
	}
	out.Status, out.Error = "info", s.describe(errors.Join(errors.New("the feed did not reach the last read"), s.failure))
	return false
}

// awaitFeed waits until all subscriptions have reached `ts`. Its reads resolve the expired locks that hold them back.
func (r *run) awaitFeed(ts uint64) {
	ctx, cancel := context.WithTimeout(forever, feedPatience)
	defer cancel()
	keys := r.keys(allKeys)
	for number := range r.txns {
		keys = append(keys, r.moreKeys(number)...)
	}
	for _, s := range r.subscriptions {
		for !s.publish(ts) && ctx.Err() == nil {
			time.Sleep(feedPause)
			if now, err := r.client.GetTimestamp(ctx); err == nil {
				_, _ = r.client.GetSnapshot(now).BatchGet(ctx, keys)
			}
		}
	}
}

func (r *run) unsubscribe() {
	for _, s := range r.subscriptions {
		s.close()
	}
}
