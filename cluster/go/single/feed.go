package single

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	ticdcVersion   = "8.5.0" // TiKV chooses the features of the protocol by it
	queuedBatches  = 1024    // if the queue is full, gRPC's flow control makes TiKV wait
	freshResolved  = 2       // TiKV may have computed the first one before the drain began
	enoughResolved = 10      // if so many have not reached the awaited timestamp, the feed has stalled
)

// scanDelays are the times after which abandonScan ends a subscription. A scan of a few keys takes about a millisecond.
var scanDelays = []time.Duration{300 * time.Microsecond, 0, 200 * time.Microsecond, time.Millisecond}

var firstScan = goal{isLast: func(row *cdcpb.Event_Row) bool { return row.Type == cdcpb.Event_INITIALIZED }}

// arrival is a batch of the feed, or the error that ended its stream.
type arrival struct {
	batch *cdcpb.ChangeDataEvent
	err   error
	at    time.Time
}

// subscription is the change feed of one region.
type subscription struct {
	cancel        context.CancelFunc
	stream        cdcpb.ChangeData_EventFeedClient
	request       *cdcpb.ChangeDataRequest
	arrivals      chan arrival
	unread        []feedEvent // the rest of a batch
	isInitialized bool
	failure       string // the error that has ended it
}

// feedEvent has a row, a resolved timestamp or the kind of an error.
type feedEvent struct {
	row      *cdcpb.Event_Row
	resolved uint64
	failure  string
	at       time.Time
}

// goal says where a drain ends. An error ends each drain.
type goal struct {
	isLast   func(*cdcpb.Event_Row) bool
	resolved uint64 // a small timestamp, if awaitsTS
	awaitsTS bool
}

func (l *lane) subscribe(a ask) (message, error) {
	id := fmt.Sprint(a.Request["id"])
	if previous := l.feeds[id]; previous != nil {
		previous.cancel()
	}
	s, err := l.open(a)
	if err != nil {
		return nil, err
	}
	l.feeds[id] = s
	return l.read(s, firstScan)
}

// abandonScan opens pairs of subscriptions, and ends the first of each during its scan: once by closing its stream, and
// then by TiCDC's request. The store must still end the scan of the second one, if only by an error. The very last one
// stays open, so that later subscribers share the state in which that has left the region.
func (l *lane) abandonScan(a ask) error {
	for round := range scanDelays {
		first, err := l.open(a)
		if err != nil {
			return err
		}
		second, err := l.open(a)
		if err != nil {
			return err
		}
		time.Sleep(scanDelays[(round+int(number(a.Request, "id")))%len(scanDelays)])
		if round == 0 {
			first.cancel()
		} else if err = l.deregister(first); err != nil {
			return err
		}
		if _, err = l.read(second, firstScan); err != nil || round == len(scanDelays)-1 {
			return err
		}
		if err = l.deregister(second); err != nil {
			return err
		}
	}
	return nil
}

// deregister ends a subscription, and waits for the error by which the store confirms that.
func (l *lane) deregister(s *subscription) error {
	defer s.cancel()
	s.request.Request = &cdcpb.ChangeDataRequest_Deregister_{Deregister: &cdcpb.ChangeDataRequest_Deregister{}}
	_ = s.stream.Send(s.request)
	_, err := l.read(s, goal{isLast: func(*cdcpb.Event_Row) bool { return false }})
	return err
}

// open sends the request for a subscription, which ends with the program at the latest.
func (l *lane) open(a ask) (*subscription, error) {
	target, err := l.locate(l.border(a.At))
	if err != nil {
		return nil, err
	}
	conn, err := l.dial(target.address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(l.ctx)
	s := &subscription{cancel: cancel, arrivals: make(chan arrival, queuedBatches)}
	if s.stream, err = cdcpb.NewChangeDataClient(conn).EventFeed(ctx); err != nil {
		return nil, rpcFailure("TiKV", err)
	}
	start, end := l.border(cmp.Or(text(a.Request, "start_key"), firstKey)), l.border(cmp.Or(text(a.Request, "end_key"), endKey))
	if a.Request["from_region_start"] == true {
		start = target.StartKey
	}
	if a.Request["to_region_end"] == true {
		end = target.EndKey
	}
	s.request = &cdcpb.ChangeDataRequest{
		Header:       &cdcpb.Header{ClusterId: l.header.ClusterId, TicdcVersion: ticdcVersion},
		RegionId:     target.Id,
		RegionEpoch:  target.RegionEpoch,
		RequestId:    rand.Uint64(), // after a region's error, TiKV forgets this id on all its connections
		CheckpointTs: l.times.real(number(a.Request, "checkpoint_ts")),
		StartKey:     start,
		EndKey:       end,
		ExtraOp:      kvrpcpb.ExtraOp_ReadOldValue,
		FilterLoop:   a.Request["filter_loop"] == true,
		Request:      &cdcpb.ChangeDataRequest_Register_{Register: &cdcpb.ChangeDataRequest_Register{}},
	}
	// Recv reports an error of Send. TiKV deregisters when the stream of requests ends, so there is no CloseSend.
	_ = s.stream.Send(s.request)
	go s.receive(ctx)
	return s, nil
}

func (s *subscription) receive(ctx context.Context) {
	for {
		batch, err := s.stream.Recv()
		select {
		case s.arrivals <- arrival{batch, err, time.Now()}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

func (l *lane) drain(request message) (message, error) {
	id := fmt.Sprint(request["id"])
	s := l.feeds[id]
	if s == nil {
		return nil, errors.New("the subscription is not open")
	}
	if request["close"] == true {
		defer s.cancel()
		delete(l.feeds, id)
	}
	marker := l.times.real(number(request, "marker"))
	until := goal{
		isLast:   func(row *cdcpb.Event_Row) bool { return marker != 0 && row.StartTs == marker },
		resolved: number(request, "resolved"),
		awaitsTS: request["resolved"] != nil,
	}
	if marker == 0 && !until.awaitsTS && request["ended"] != true {
		return nil, nil
	}
	return l.read(s, until)
}

// read returns the events up to the goal, or those that came before the feed stalled.
func (l *lane) read(s *subscription, until goal) (message, error) {
	var events []message
	began, fresh, isReached := time.Now(), 0, false
	for !isReached && s.failure == "" {
		limit := l.stall
		if until.awaitsTS && fresh < enoughResolved {
			limit *= 3
		}
		if !s.isInitialized {
			limit *= 2 // as for any request
		}
		event, hasCome, err := s.next(began.Add(limit))
		if err != nil {
			return nil, err
		}
		if !hasCome && !s.isInitialized {
			return nil, errUnanswered
		}
		if !hasCome {
			return withEvents(message{"stalled": true}, events), nil
		}
		switch {
		case event.failure != "":
			s.failure = event.failure
		case event.row != nil:
			s.isInitialized = s.isInitialized || event.row.Type == cdcpb.Event_INITIALIZED
			events, isReached = append(events, l.txn().describe(event.row)), until.isLast(event.row)
		case s.isInitialized:
			if last := len(events) - 1; last >= 0 && events[last]["resolved"] != nil {
				events = events[:last]
			}
			if event.at.After(began) {
				fresh++
			}
			resolved := l.times.small(event.resolved)
			events = append(events, message{"resolved": resolved})
			isReached = until.awaitsTS && resolved >= until.resolved && fresh >= freshResolved
		}
	}
	if s.failure != "" {
		events = append(events, message{"error": s.failure})
	}
	return withEvents(message{}, events), nil
}

func withEvents(answer message, events []message) message {
	if len(events) > 0 {
		answer["events"] = events
	}
	return answer
}

// next returns the next event that has arrived by the deadline.
func (s *subscription) next(deadline time.Time) (event feedEvent, hasCome bool, err error) {
	for len(s.unread) == 0 {
		var next arrival
		select {
		case next = <-s.arrivals:
		case <-time.After(time.Until(deadline)):
			if len(s.arrivals) == 0 {
				return event, false, nil
			}
			next = <-s.arrivals
		}
		if status.Code(next.err) == codes.Unimplemented {
			return event, false, rpcFailure("TiKV", next.err)
		}
		s.unread = next.events()
	}
	event, s.unread = s.unread[0], s.unread[1:]
	return event, true, nil
}

func (a arrival) events() (all []feedEvent) {
	if a.err != nil {
		return []feedEvent{{failure: "disconnected"}}
	}
	for _, event := range a.batch.Events {
		for _, row := range event.GetEntries().GetEntries() {
			// TiKV can send a blank row for a record that changes no value, such as a pessimistic lock.
			if row.Type != cdcpb.Event_UNKNOWN || len(row.Key) > 0 {
				all = append(all, feedEvent{row: row})
			}
		}
		if failure := event.GetError(); failure != nil {
			all = append(all, feedEvent{failure: firstField(failure)})
		}
	}
	if resolved := a.batch.ResolvedTs; resolved != nil {
		all = append(all, feedEvent{resolved: resolved.Ts, at: a.at})
	}
	return all
}
