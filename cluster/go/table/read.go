package table

// Splits a query over regions, and sends its requests until all ranges are read.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnlock"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
	"github.com/tikv/client-go/v2/util"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/trace"
	"quorumquake.invalid/client-go/witness"
)

// TiDB's defaults.
const (
	backoffMS      = 20_000
	requestTimeout = time.Minute
	batchedTasks   = 4 // beside the task of the request itself
	largestPage    = 50_000
)

// read is one query at one timestamp.
type read struct {
	query   Query
	ts      uint64
	flags   int // how to read: protocol.FlagFollower, protocol.FlagStale or none
	prefer  []tikv.StoreSelectorOption
	cache   *Cache
	regions *tikv.RegionCache
	helper  *txnsnapshot.ClientHelper
	backoff *tikv.Backoffer
	witness witness.Witness

	todo    keyRanges
	page    uint64
	metLock bool // in the task that comes next
	rows    int
	parts   []Part
}

// Select carries out the query in r.Query at r.TS. The reply has a record for each Part. A stale read prefers the
// replica that r.Route names.
func Select(ctx context.Context, c *txnkv.Client, cache *Cache, r *protocol.Request, answer *protocol.Reply) error {
	s := &read{ts: r.TS, flags: r.Flags, cache: cache, regions: c.GetRegionCache()}
	var route kvrpcpb.Context
	if errors.Join(json.Unmarshal(r.Query, &s.query), route.Unmarshal(r.Route)) != nil || outputs[s.query.Kind] == nil {
		return &protocol.Refused{Cause: fmt.Errorf("this is no query: %s", r.Query)}
	}
	if route.Peer != nil {
		s.prefer = []tikv.StoreSelectorOption{tikv.WithMatchStores([]uint64{route.Peer.StoreId})}
	}
	s.witness.Sender, s.witness.Leads = trace.SenderIn(ctx), witness.LeadsBy(s.regions)
	s.helper = txnsnapshot.NewClientHelper(c.KVStore, &util.TSSet{}, &util.TSSet{}, false)
	s.backoff = tikv.NewBackofferWithVars(interceptor.WithRPCInterceptor(ctx, &s.witness), backoffMS, nil)
	defer s.witness.Report(answer, true)
	if err := s.run(); err != nil {
		answer.MetLock = s.witness.MetLock()
		return err
	}
	for _, part := range s.parts {
		record, _ := json.Marshal(part) // it has only numbers and texts
		answer.Records = append(answer.Records, record)
		answer.Sources = append(answer.Sources, protocol.Source{Store: part.Store, ServedAs: part.ServedAs})
	}
	return nil
}

func (s *read) run() error {
	s.todo, s.page = s.query.keyRanges(), s.query.Page
	for len(s.todo) > 0 && (s.query.Limit == 0 || s.rows < s.query.Limit) {
		if err := s.step(); err != nil {
			return err
		}
	}
	return nil
}

// step sends one request, for the next region in the direction of the scan.
func (s *read) step() error {
	region, first, err := s.nextTask(s.todo)
	if err != nil {
		return err
	}
	page := s.page
	if s.query.Limit > 0 && uint64(s.query.Limit) < page {
		page = 0
	}
	e := newExchange(&s.query, s.cache, first, s.ts, page)
	others := s.addBatch(e, region)
	answer, from, err := s.send(e.request, region)
	if err != nil {
		return err
	}
	if answer.RegionError != nil { // client-go has dropped the region from its cache if that is outdated
		return s.backoff.Backoff(tikv.BoRegionMiss(), errors.New(answer.RegionError.String()))
	}
	if err := s.take(e, others, answer, from); err != nil || answer.Locked == nil {
		return err
	}
	return s.passLock(answer.Locked)
}

// take adds the parts of an answer: those of the batched tasks, and its own unless it has met a lock.
func (s *read) take(e *exchange, others []task, answer *coprocessor.Response, from protocol.Source) error {
	if err := s.acceptBatch(others, answer.BatchResponses, from); err != nil || answer.Locked != nil {
		return err
	}
	if answer.OtherError != "" {
		return refusal(answer.OtherError)
	}
	part, err := e.accept(answer)
	if err == nil {
		s.add(part, from)
		s.metLock, s.page = false, min(2*s.page, largestPage)
	}
	return err
}

// nextTask returns the first region with some of these ranges, or the last one for a descending scan.
func (s *read) nextTask(ranges keyRanges) (tikv.RegionVerID, task, error) {
	locate, key := s.regions.LocateKey, ranges.span().start
	if s.query.Desc {
		locate, key = s.regions.LocateEndKey, ranges.span().end
	}
	place, err := locate(s.backoff, []byte(key))
	if err != nil {
		return tikv.RegionVerID{}, task{}, err
	}
	end := afterAll
	if len(place.EndKey) > 0 {
		end = string(place.EndKey)
	}
	share := ranges.within(string(place.StartKey), end)
	if len(share) == 0 {
		return tikv.RegionVerID{}, task{}, fmt.Errorf("region %d lacks the key for which PD named it", place.Region.GetID())
	}
	return place.Region, task{place.Region.GetID(), share}, nil
}

// addBatch adds the tasks of further regions that the same store leads. The id of each is its index plus 1.
func (s *read) addBatch(e *exchange, region tikv.RegionVerID) (added []task) {
	if !s.query.Batch || s.metLock {
		return nil
	}
	first := s.leaderOf(region)
	for rest := s.todo.without(e.ranges.span()); first != nil && len(rest) > 0 && len(added) < batchedTasks; {
		other, next, err := s.nextTask(rest)
		if err != nil {
			break
		}
		rest = rest.without(next.ranges.span())
		if leader := s.leaderOf(other); leader != nil && leader.Peer.StoreId == first.Peer.StoreId {
			added = append(added, next)
			e.request.Tasks = append(e.request.Tasks, &coprocessor.StoreBatchTask{
				RegionId: next.region, RegionEpoch: leader.Meta.RegionEpoch, Peer: leader.Peer,
				Ranges: next.ranges.encoded(), TaskId: uint64(len(added)),
			})
		}
	}
	return added
}

// leaderOf returns the leader of a region according to the cache; nil if that is unknown.
func (s *read) leaderOf(region tikv.RegionVerID) *tikv.RPCContext {
	leader, _ := s.regions.GetTiKVRPCContext(s.backoff, region, kv.ReplicaReadLeader, 0)
	return leader
}

// acceptBatch takes the answers to batched tasks. A task without a result stays to be done, and is sent again.
func (s *read) acceptBatch(tasks []task, answers []*coprocessor.StoreBatchTaskResponse, from protocol.Source) error {
	for _, each := range answers {
		switch {
		case each.TaskId == 0 || each.TaskId > uint64(len(tasks)):
			return refusal(fmt.Sprintf("it answered the task %d, which the request lacks", each.TaskId))
		case each.RegionError != nil || each.Locked != nil:
			continue
		case each.OtherError != "":
			return refusal(each.OtherError)
		}
		part, err := partOf(&s.query, tasks[each.TaskId-1], each.Data)
		if err != nil {
			return err
		}
		part.Batched = true
		s.add(part, from)
	}
	return nil
}

func (s *read) add(part Part, from protocol.Source) {
	part.Store, part.ServedAs = from.Store, from.ServedAs
	s.parts = append(s.parts, part)
	s.rows += len(part.Rows) + len(part.Entries)
	s.todo = s.todo.without(part.covered)
}

// send lets client-go choose a replica and retry. It returns the answer, and the store that gave it.
func (s *read) send(
	body *coprocessor.Request, region tikv.RegionVerID,
) (_ *coprocessor.Response, from protocol.Source, _ error) {
	replicas, choice := kv.ReplicaReadLeader, rand.Uint32()
	if s.flags&protocol.FlagFollower != 0 {
		replicas = kv.ReplicaReadFollower
	}
	req := tikvrpc.NewReplicaReadRequest(tikvrpc.CmdCop, body, replicas, &choice)
	req.ReadReplicaScope = oracle.GlobalTxnScope
	if s.flags&protocol.FlagStale != 0 && s.metLock {
		req.DisableStaleReadMeetLock()
	} else if s.flags&protocol.FlagStale != 0 {
		req.EnableStaleWithMixedReplicaRead()
	}
	resp, _, _, err := s.helper.SendReqCtx(s.backoff, req, region, requestTimeout, tikvrpc.TiKV, "", s.prefer...)
	if err != nil {
		return nil, from, err
	}
	answer, ok := resp.Resp.(*coprocessor.Response)
	if !ok {
		return nil, from, errors.New("the store sent an empty answer")
	}
	if served := s.witness.TakeReads(); len(served) > 0 {
		from = served[len(served)-1]
	}
	return answer, from, nil
}

// passLock resolves a lock or learns that later requests may pass it. Otherwise it waits a little.
func (s *read) passLock(lock *kvrpcpb.LockInfo) error {
	s.metLock = true
	waitMS, err := s.helper.ResolveLocks(s.backoff, s.ts, []*txnlock.Lock{txnlock.NewLock(lock)})
	if err != nil || waitMS <= 0 {
		return err
	}
	return s.backoff.BackoffWithMaxSleepTxnLockFast(int(waitMS), errors.New("a key is locked"))
}
