package records

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

func TestTheExcerptOfAHotKeyHasTheVersionsAroundATimestamp(t *testing.T) {
	info := &kvrpcpb.MvccInfo{}
	for ts := uint64(50_000); ts > 0; ts -= 10 {
		write := &kvrpcpb.MvccWrite{Type: kvrpcpb.Op_Lock, StartTs: ts - 1, CommitTs: ts}
		if ts%2000 == 0 {
			write.Type = kvrpcpb.Op_Put
		}
		if ts == 33_330 {
			write.StartTs = 21_005 // it committed long after its start
		}
		info.Writes = append(info.Writes, write)
	}
	_, writes := wantedKey{Around: []uint64{21_005}}.recordsOf(info)
	var kept []uint64
	all := 0
	for _, write := range writes {
		kept = append(kept, write.CommitTs)
		all += 1 + write.OmittedBefore
	}
	for _, ts := range []uint64{50_000, 33_330, 24_000, 22_000, 21_010, 21_000, 20_000, 18_000, 10} {
		if !slices.Contains(kept, ts) {
			t.Errorf("the write at %d is missing", ts)
		}
	}
	if len(kept) > usualWrites+4 || all != len(info.Writes) {
		t.Errorf("%d writes stand for %d", len(kept), all)
	}
}

func TestLongValuesAreJoinedWithTheirRecords(t *testing.T) {
	info := &kvrpcpb.MvccInfo{
		Lock: &kvrpcpb.MvccLock{StartTs: 9},
		Writes: []*kvrpcpb.MvccWrite{
			{Type: kvrpcpb.Op_Rollback, StartTs: 7, CommitTs: 7, ShortValue: []byte("p")},
			{StartTs: 5, CommitTs: 6},
			{StartTs: 3, CommitTs: 4},
		},
		Values: []*kvrpcpb.MvccValue{
			{StartTs: 9, Value: []byte("damaged")},
			{StartTs: 7, Value: []byte("left")},
			{StartTs: 5, Value: []byte("\x00\x00\x00\x02okpadding")},
		},
	}
	key := wantedKey{IsPadded: true}
	lock, writes := key.recordsOf(info)
	if string(lock.Value.Head) != "damaged" || string(writes[1].Value.Head) != "ok" || writes[1].Value.Size != 13 {
		t.Errorf("wrong values: %+v, %+v", lock.Value, writes[1].Value)
	}
	if !writes[0].IsProtected || writes[0].Value != nil || writes[2].Value != nil {
		t.Errorf("wrong writes: %+v", writes)
	}
	if orphans := key.orphansOf(info); len(orphans) != 1 || orphans[0].StartTs != 7 {
		t.Errorf("wrong orphans: %+v", orphans)
	}
}
