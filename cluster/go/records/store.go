package records

// Reads one replica through TiKV's debug service, which goes straight to the store's RocksDB. There a lock is at
// "z" + the encoded key, and a write or a long value at the same bytes + the inverted timestamp.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/txnkv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/protocol"
)

const dataPrefix = "z"

// How far from an anomaly's timestamp a store is asked for records, if all records of the key are too large.
var scanWindows = []time.Duration{100 * time.Second, 10 * time.Second, time.Second, 100 * time.Millisecond}

type replicaRecords struct {
	Store             uint64        `json:"store"`
	Node              string        `json:"node"`
	Missing           string        `json:"missing"`
	Lock              *lockRecord   `json:"lock"`
	Writes            []writeRecord `json:"writes,omitempty"`
	OrphanValues      []orphanValue `json:"orphan_values,omitempty"`
	Cut               string        `json:"cut"`
	Region            *regionView   `json:"region"`
	State             string        `json:"state"`
	AppliedIndex      *uint64       `json:"applied_index"`
	AppliedIndexAfter *uint64       `json:"applied_index_after"`
	SafeTs            *uint64       `json:"safe_ts"`
	PositionMissing   string        `json:"position_missing"`
}

// replicaQuery is a key to read from one store, and the place for the result.
type replicaQuery struct {
	wantedKey
	dataKey []byte // as RocksDB has it
	region  uint64
	found   *replicaRecords
}

// debugStore is the debug service of one store, until the time of ctx is over.
type debugStore struct {
	ctx         context.Context
	service     debugpb.DebugClient
	answerBytes int
}

// readStore carries out the reads one after the other, so that the store has only one key in memory at a time.
func (q recordsQuery) readStore(kv *txnkv.Client, id uint64, reads []replicaQuery) {
	ctx, cancel := q.step()
	defer cancel()
	address, conn, err := dialStoreByID(ctx, kv, id)
	if err != nil {
		for _, read := range reads {
			read.found.Missing = "the store could not be found: " + protocol.OneLine(err)
		}
		return
	}
	defer conn.Close()
	store := debugStore{ctx, debugpb.NewDebugClient(conn), q.AnswerBytes}
	for _, read := range reads {
		read.found.Node = address
		store.read(read)
	}
}

func dialStoreByID(ctx context.Context, kv *txnkv.Client, id uint64) (string, *grpc.ClientConn, error) {
	store, err := kv.GetPDClient().GetStore(ctx, id)
	if err != nil {
		return "", nil, err
	}
	if store == nil {
		return "", nil, errors.New("PD has removed it")
	}
	conn, err := access.DialStore(store.Address)
	return store.Address, conn, err
}

// read fills in the records of a key, and the position of its replica before and after.
func (s debugStore) read(query replicaQuery) {
	found := query.found
	found.AppliedIndex = s.readRegion(query)
	s.readSafeTs(query) // before the records, so that they must have every commit up to it
	if err := s.readRecords(query); err != nil {
		found.Missing = whyUnanswered("ScanMvcc", err)
		return
	}
	found.AppliedIndexAfter = s.readRegion(query)
}

// readRegion fills in the replica's view of its region, and returns its applied index. It waits for a store that starts.
func (s debugStore) readRegion(query replicaQuery) *uint64 {
	info, err := s.service.RegionInfo(s.ctx, &debugpb.RegionInfoRequest{RegionId: query.region}, grpc.WaitForReady(true))
	if err != nil {
		query.found.PositionMissing = whyUnanswered("RegionInfo", err)
		return nil
	}
	if local := info.RegionLocalState; local.GetRegion() != nil {
		query.found.Region, query.found.State = viewOfRegion(local.Region), local.State.String()
	}
	if info.RaftApplyState == nil {
		query.found.PositionMissing = "the store has no applied index of the region"
		return nil
	}
	return &info.RaftApplyState.AppliedIndex
}

func (s debugStore) readSafeTs(query replicaQuery) {
	if query.found.PositionMissing != "" {
		return
	}
	progress, err := s.service.GetRegionReadProgress(s.ctx, &debugpb.GetRegionReadProgressRequest{RegionId: query.region})
	switch {
	case err != nil:
		query.found.PositionMissing = whyUnanswered("GetRegionReadProgress", err)
	case progress.RegionReadProgressExist:
		query.found.SafeTs = &progress.SafeTs
	default:
		query.found.PositionMissing = "the store has no safe timestamp of the region"
	}
}

// readRecords fills in the records of a key. If they are too large, it tries ever shorter spans of time.
func (s debugStore) readRecords(query replicaQuery) error {
	info, err := s.scan(query, query.dataKey, query.after(0))
	if err == nil {
		query.found.OrphanValues = query.orphansOf(info)
	}
	for _, window := range scanWindows {
		if status.Code(err) != codes.ResourceExhausted || len(query.Around) == 0 {
			break
		}
		if info, err = s.scanWindow(query, window); err == nil {
			query.found.Cut = fmt.Sprintf(
				"the key has more than %d bytes of records, so only the transactions within %g s of %d were read",
				s.answerBytes, window.Seconds(), query.Around[0])
		}
	}
	if err == nil {
		query.found.Lock, query.found.Writes = query.recordsOf(info)
	}
	return err
}

// scanWindow returns the lock of a key, and the transactions that began and ended near its first timestamp.
func (s debugStore) scanWindow(query replicaQuery, window time.Duration) (*kvrpcpb.MvccInfo, error) {
	centre, reach := query.Around[0], oracle.ComposeTS(window.Milliseconds(), 0)
	oldest := centre - min(reach, centre)
	info, err := s.scan(query, query.at(centre+reach), query.after(oldest))
	if err != nil {
		return nil, err
	}
	// The long value of an older transaction is outside of the window, and would seem to be lost.
	info.Writes = slices.DeleteFunc(info.Writes, func(write *kvrpcpb.MvccWrite) bool { return write.StartTs < oldest })
	locked, err := s.scan(query, query.dataKey, query.at(math.MaxUint64))
	info.Lock = locked.GetLock()
	return info, err
}

// at returns where RocksDB has the key's record with this timestamp. Older records follow it.
func (q replicaQuery) at(ts uint64) []byte {
	return binary.BigEndian.AppendUint64(bytes.Clone(q.dataKey), ^ts)
}

// after returns the end of a range that includes the key's record with this timestamp. No encoded key begins with
// another one, so the range has no other key.
func (q replicaQuery) after(ts uint64) []byte {
	return append(q.at(ts), 0)
}

// scan returns the records of the key between two bounds. Without an end, TiKV would go on to foreign keys.
func (s debugStore) scan(query replicaQuery, from, to []byte) (*kvrpcpb.MvccInfo, error) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	asked := &debugpb.ScanMvccRequest{FromKey: from, ToKey: to, Limit: 1}
	stream, err := s.service.ScanMvcc(ctx, asked, grpc.MaxCallRecvMsgSize(s.answerBytes))
	if err != nil {
		return nil, err
	}
	answer, err := stream.Recv()
	switch {
	case err == io.EOF:
		return &kvrpcpb.MvccInfo{}, nil
	case err != nil:
		return nil, err
	case !bytes.Equal(answer.Key, query.dataKey) || answer.Info == nil:
		return nil, errors.New("its answer is not about the requested key")
	}
	_, _ = stream.Recv() // await the end, or TiKV logs the cancellation as an error
	return answer.Info, nil
}

func whyUnanswered(call string, err error) string {
	switch status.Code(err) {
	case codes.Unimplemented:
		return "the store lacks the debug call " + call
	case codes.DeadlineExceeded:
		return "the store did not answer in time"
	default:
		return fmt.Sprintf("the store's debug call %s failed: %s", call, protocol.OneLine(err))
	}
}
