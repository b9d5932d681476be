package feed

// Translates the events of TiKV's change feed into the messages of cluster/api/feed.py.

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tinylib/msgp/msgp"
)

const feedUnsupported = "unsupported" // the error that a new subscription would get again

// rowKinds has the values of RowKind in harness/records/feed.py.
var rowKinds = map[cdcpb.Event_LogType]string{
	cdcpb.Event_PREWRITE:    "prewrite",
	cdcpb.Event_COMMIT:      "commit",
	cdcpb.Event_ROLLBACK:    "rollback",
	cdcpb.Event_COMMITTED:   "committed",
	cdcpb.Event_INITIALIZED: "initialized",
}

// feedMessage is a FeedMessage. Only one of its fields is set.
type feedMessage struct {
	rows       []any // each has the fields of a FeedRow
	resolvedTS uint64
	failure    string
}

func (m feedMessage) encode() []byte {
	encoded, _ := msgp.AppendIntf(nil, []any{m.rows, m.resolvedTS, m.failure}) // it knows all these types
	return encoded
}

// feedDecoder decodes the answers to one request.
type feedDecoder struct {
	asked *cdcpb.ChangeDataRequest
	codec tikv.Codec
}

// messages returns what a batch says about our region and request, in order.
func (d feedDecoder) messages(batch *cdcpb.ChangeDataEvent) (all []feedMessage) {
	for _, event := range batch.Events {
		if !d.isOurs(event.RequestId, event.RegionId) {
			continue
		}
		switch content := event.Event.(type) {
		case *cdcpb.Event_Entries_:
			all = append(all, d.rows(content.Entries.GetEntries()))
		case *cdcpb.Event_Error:
			all = append(all, feedMessage{failure: feedErrorName(content.Error)})
		case *cdcpb.Event_ResolvedTs:
			all = append(all, feedMessage{resolvedTS: content.ResolvedTs})
		}
	}
	if resolved := batch.ResolvedTs; resolved != nil && d.isOurs(resolved.RequestId, resolved.Regions...) {
		all = append(all, feedMessage{resolvedTS: resolved.Ts})
	}
	isEmpty := func(m feedMessage) bool { return len(m.rows) == 0 && m.resolvedTS == 0 && m.failure == "" }
	return slices.DeleteFunc(all, isEmpty)
}

// isOurs also accepts the request 0, which TiKV gives to the resolved timestamps of a stream without multiplexing.
func (d feedDecoder) isOurs(request uint64, regions ...uint64) bool {
	return (request == 0 || request == d.asked.RequestId) && slices.Contains(regions, d.asked.RegionId)
}

// rows removes the keyspace's prefix from the keys. A row that it cannot translate ends the subscription.
func (d feedDecoder) rows(entries []*cdcpb.Event_Row) (message feedMessage) {
	for _, row := range entries {
		if row.Type == cdcpb.Event_UNKNOWN && len(row.Key) == 0 {
			continue // TiKV can send a blank row for a record that changes no value, such as a pessimistic lock
		}
		kind, isKnown := rowKinds[row.Type]
		if !isKnown {
			return feedMessage{failure: "unknown-row"}
		}
		var key []byte
		if row.Type != cdcpb.Event_INITIALIZED {
			var err error
			if key, err = d.codec.DecodeKey(row.Key); err != nil {
				return feedMessage{failure: "wrong-keyspace"}
			}
		}
		isDelete := row.OpType == cdcpb.Event_Row_DELETE
		fields := []any{kind, key, row.StartTs, row.CommitTs, isDelete, row.Value, row.OldValue}
		message.rows = append(message.rows, fields)
	}
	return message
}

func feedErrorName(err *cdcpb.Error) string {
	switch {
	case err.GetNotLeader() != nil:
		return "not-leader"
	case err.GetEpochNotMatch() != nil:
		return "epoch-not-match"
	case err.GetRegionNotFound() != nil: // also TiKV's name for all errors that the protocol lacks
		return "region-not-found"
	case err.GetServerIsBusy() != nil:
		return "server-is-busy"
	case err.GetCongested() != nil:
		return "congested"
	case err.GetDuplicateRequest() != nil:
		return "duplicate-request"
	case err.GetCompatibility() != nil, err.GetClusterIdMismatch() != nil:
		return feedUnsupported
	default:
		return "unknown-error"
	}
}
