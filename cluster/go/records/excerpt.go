package records

// Reduces the records of a key, of which there may be thousands, to an excerpt of bounded size.

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"
	"sort"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

const (
	usualWrites    = 64 // an excerpt has more only if its timestamps need them
	nearVersions   = 2  // on each side of a timestamp, however many rollbacks and locks lie between
	mostOrphans    = 16
	valueHeadBytes = 96
	paddingHeader  = 4   // bytes; see harness/deep/padding.py
	protectedMark  = "p" // the value of a rollback that TiKV must not collapse
)

type storedValue struct {
	Head  []byte `json:"head"`
	Size  int    `json:"size"`
	Crc32 uint32 `json:"crc32"`
}

type lockRecord struct {
	Type    string       `json:"type"`
	StartTs uint64       `json:"start_ts"`
	Primary []byte       `json:"primary"`
	Value   *storedValue `json:"value"`
}

type writeRecord struct {
	Type          string       `json:"type"`
	StartTs       uint64       `json:"start_ts"`
	CommitTs      uint64       `json:"commit_ts"`
	Value         *storedValue `json:"value"`
	OmittedBefore int          `json:"omitted_before"`
	IsProtected   bool         `json:"is_protected"`
}

type orphanValue struct {
	StartTs uint64       `json:"start_ts"`
	Value   *storedValue `json:"value"`
}

// recordsOf returns the lock and an excerpt of the writes, each with its short or long value.
func (k wantedKey) recordsOf(info *kvrpcpb.MvccInfo) (lock *lockRecord, writes []writeRecord) {
	long := map[uint64][]byte{}
	for _, value := range info.Values {
		long[value.StartTs] = value.Value
	}
	valueOf := func(kind kvrpcpb.Op, startTs uint64, stored []byte) *storedValue {
		if len(stored) == 0 {
			stored = long[startTs]
		}
		if kind != kvrpcpb.Op_Put {
			return nil
		}
		return k.summaryOf(stored)
	}
	if held := info.Lock; held != nil {
		value := valueOf(held.Type, held.StartTs, held.ShortValue)
		lock = &lockRecord{held.Type.String(), held.StartTs, append([]byte{}, held.Primary...), value}
	}
	kept := writesToKeep(info.Writes, k.Around)
	for i, position := range kept {
		write := info.Writes[position]
		writes = append(writes, writeRecord{
			Type:        write.Type.String(),
			StartTs:     write.StartTs,
			CommitTs:    write.CommitTs,
			Value:       valueOf(write.Type, write.StartTs, write.ShortValue),
			IsProtected: write.Type == kvrpcpb.Op_Rollback && string(write.ShortValue) == protectedMark,
		})
		if i+1 < len(kept) {
			writes[i].OmittedBefore = kept[i+1] - position - 1
		}
	}
	return lock, writes
}

// writesToKeep returns positions in a list of writes that has the newest first: both ends, the records of transactions
// that began at one of the timestamps, the nearest versions, and as many further records near them as fit.
func writesToKeep(writes []*kvrpcpb.MvccWrite, around []uint64) []int {
	kept := map[int]bool{}
	keep := func(position int) {
		if position >= 0 && position < len(writes) {
			kept[position] = true
		}
	}
	var versions []int
	for position, write := range writes {
		if write.Type == kvrpcpb.Op_Put || write.Type == kvrpcpb.Op_Del {
			versions = append(versions, position)
		}
		if slices.Contains(around, write.StartTs) {
			keep(position)
		}
	}
	centres := []int{0}
	for _, ts := range around {
		centres = append(centres, sort.Search(len(writes), func(i int) bool { return writes[i].CommitTs <= ts }))
	}
	for _, centre := range centres {
		keep(centre)
		visible := sort.SearchInts(versions, centre)
		for _, position := range versions[max(visible-nearVersions, 0):min(visible+nearVersions, len(versions))] {
			keep(position)
		}
	}
	keep(len(writes) - 1)
	for distance := 1; len(kept) < min(usualWrites, len(writes)); distance++ {
		for _, centre := range centres {
			keep(centre - distance)
			keep(centre + distance)
		}
	}
	return slices.Sorted(maps.Keys(kept))
}

// orphansOf returns the long values to which no record refers: the newest ones, and those of the wanted timestamps.
func (k wantedKey) orphansOf(info *kvrpcpb.MvccInfo) (orphans []orphanValue) {
	isUsed := map[uint64]bool{info.Lock.GetStartTs(): true}
	for _, write := range info.Writes {
		if write.Type == kvrpcpb.Op_Put {
			isUsed[write.StartTs] = true
		}
	}
	for _, value := range info.Values {
		hasRoom := len(orphans) < mostOrphans || slices.Contains(k.Around, value.StartTs)
		if hasRoom && !isUsed[value.StartTs] && len(value.Value) > 0 {
			orphans = append(orphans, orphanValue{value.StartTs, k.summaryOf(value.Value)})
		}
	}
	return orphans
}

// summaryOf returns the head, size and checksum of a value; nil if there is none.
func (k wantedKey) summaryOf(stored []byte) *storedValue {
	if len(stored) == 0 {
		return nil
	}
	head := stored
	if k.IsPadded && len(stored) >= paddingHeader {
		if end := paddingHeader + int(binary.BigEndian.Uint32(stored)); end <= len(stored) {
			head = stored[paddingHeader:end]
		}
	}
	return &storedValue{slices.Clone(head[:min(len(head), valueHeadBytes)]), len(stored), crc32.ChecksumIEEE(stored)}
}
