package backups

import (
	"crypto/sha256"
	"encoding/binary"
	"math/rand"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/util/codec"
)

const universe = 12

func randomKeys(draw *rand.Rand) keys {
	start := draw.Intn(universe)
	return keys{[]byte{byte(start)}, []byte{byte(start + 1 + draw.Intn(universe-start))}}
}

func TestEachKeyHasItsHighestCheckpointInExactlyOneSpan(t *testing.T) {
	draw := rand.New(rand.NewSource(1))
	var p progress
	p.begin(keys{[]byte{0}, []byte{universe}}, 1)
	highest := slices.Repeat([]uint64{1}, universe)
	for turn := range 500 {
		announced := span{randomKeys(draw), uint64(turn/10 + draw.Intn(5)), "kv"}
		p.raise(announced)
		p.begin(keys{[]byte{0}, []byte{universe}}, 1) // a later task
		for key := announced.Start[0]; key < announced.End[0]; key++ {
			highest[key] = max(highest[key], announced.TS)
		}
		var found []uint64
		for _, each := range p.spans() {
			if int(each.Start[0]) != len(found) {
				t.Fatalf("a gap or an overlap in %v", p.spans())
			}
			found = append(found, slices.Repeat([]uint64{each.TS}, int(each.End[0]-each.Start[0]))...)
		}
		if !slices.Equal(found, highest) {
			t.Fatalf("got %v, want %v", found, highest)
		}
	}
}

func TestEachKeyIsInOnePieceOfABackupOrInOneGap(t *testing.T) {
	draw := rand.New(rand.NewSource(2))
	var saved backupFiles
	for range 500 {
		saved = saved.with(backupPiece{Keys: randomKeys(draw)})
		ranges := saved.gapsIn(keys{[]byte{0}, []byte{universe}})
		for _, each := range saved {
			ranges = append(ranges, each.Keys)
		}
		for key := range byte(universe) {
			if len(slices.DeleteFunc(slices.Clone(ranges), func(k keys) bool { return !k.has([]byte{key}) })) != 1 {
				t.Fatalf("the key %d in %v", key, ranges)
			}
		}
	}
}

func record(key string, ts uint64, value string) (data []byte) {
	for _, field := range [][]byte{binary.BigEndian.AppendUint64(codec.EncodeBytes(nil, []byte(key)), ^ts), []byte(value)} {
		data = append(binary.LittleEndian.AppendUint32(data, uint32(len(field))), field...)
	}
	return data
}

// flush stores these records of the write family, as a store does, and then lets spoil change their file.
func flush(t *testing.T, folder, name string, data []byte, spoil func([]byte) []byte) {
	hash := sha256.Sum256(data)
	info := &brpb.DataFileInfo{Cf: writeFamily, Type: brpb.FileType_Put, RangeLength: uint64(len(data)), Sha256: hash[:]}
	meta, _ := (&brpb.Metadata{FileGroups: []*brpb.DataFileGroup{{Path: name, DataFilesInfo: []*brpb.DataFileInfo{info}}}}).Marshal()
	os.MkdirAll(filepath.Join(folder, metaFolder), 0o755)
	os.WriteFile(filepath.Join(folder, name), spoil(data), 0o644)
	if err := os.WriteFile(filepath.Join(folder, metaFolder, name+".meta"), meta, 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyPutsAndDeletesAreReadAndEachFileOnce(t *testing.T) {
	log := logFiles{folder: t.TempDir()}
	data := slices.Concat(
		record("a", 9, "P\x07v\x02hiR"), record("b", 9, "P\x07"), record("c", 9, "D\x07"),
		record("d", 7, "R\x07v\x01p"), record("e", 9, "L\x07"),
	)
	flush(t, log.folder, "first", data, slices.Clone)
	os.WriteFile(filepath.Join(log.folder, metaFolder, "half.tmp1f"), []byte("unfinished"), 0o644)
	files, err := log.readNew()
	want := []logRow{
		{digestOf([]byte("a"), []byte("hi")), "put", 7, 9},
		{digestOf([]byte("b"), nil), "put", 7, 9},
		{digestOf([]byte("c"), nil), "delete", 7, 9},
	}
	if err != nil || len(files) != 1 || !reflect.DeepEqual(files[0].Rows, want) {
		t.Fatal(files, err)
	}
	if files, err = log.readNew(); err != nil || len(files) > 0 {
		t.Fatal(files, err)
	}
}

func TestOverwrittenMetadataIsReadAgainAndARestoreLosesItsPieces(t *testing.T) {
	log := logFiles{folder: t.TempDir()}
	flush(t, log.folder, "first", record("a", 9, "D\x07"), slices.Clone)
	log.readNew()
	flush(t, log.folder, "other", record("b", 9, "D\x07"), slices.Clone)
	os.Rename(filepath.Join(log.folder, metaFolder, "other.meta"), filepath.Join(log.folder, metaFolder, "first.meta"))
	files, err := log.readNew()
	want := []logFile{{Name: "first.meta", Rows: []logRow{{digestOf([]byte("b"), nil), "delete", 7, 9}}}}
	if err != nil || !reflect.DeepEqual(files, want) || len(log.pieces) != 1 || log.pieces[0].path != "other" {
		t.Fatal(files, log.pieces, err)
	}
}

func TestAShortOrChangedFileIsDamaged(t *testing.T) {
	log := logFiles{folder: t.TempDir()}
	flush(t, log.folder, "short", record("a", 9, "D\x07"), func(data []byte) []byte { return data[1:] })
	flush(t, log.folder, "changed", record("a", 9, "D\x07"), func([]byte) []byte { return record("b", 9, "D\x07") })
	files, err := log.readNew()
	if err != nil || len(files) != 2 || files[0].Damage == "" || files[1].Damage == "" {
		t.Fatal(files, err)
	}
}

func TestARestoreTakesTheLongValuesFromBeforeItsBackupAndTheDeletesApart(t *testing.T) {
	piece := func(path, family string, kind brpb.FileType, begin, from, to uint64) logPiece {
		return logPiece{&brpb.DataFileInfo{Cf: family, Type: kind, MinBeginTsInDefaultCf: begin, MinTs: from, MaxTs: to}, path, ""}
	}
	log := logFiles{pieces: []logPiece{
		piece("too old", writeFamily, brpb.FileType_Put, 1, 2, 10),
		piece("too old", "default", brpb.FileType_Put, 1, 1, 4),
		piece("deletes", writeFamily, brpb.FileType_Delete, 12, 12, 12),
		piece("values", "default", brpb.FileType_Put, 5, 5, 5),
		piece("commits", writeFamily, brpb.FileType_Put, 5, 11, 30),
		piece("too new", writeFamily, brpb.FileType_Put, 2, 21, 30),
	}}
	found, valuesSince := log.between(10, 20)
	paths := make([][]string, len(found))
	for i, batch := range found {
		for _, each := range batch {
			paths[i] = append(paths[i], each.path)
		}
	}
	if valuesSince != 5 || !reflect.DeepEqual(paths, [][]string{{"commits", "values"}, {"deletes"}}) {
		t.Fatal(paths, valuesSince)
	}
}

func TestATransactionThatHoldsItsLockIsNeitherDecidedNorAbsent(t *testing.T) {
	answer := reply{Outcomes: map[uint64]uint64{}}
	answer.noteFates([]uint64{1, 3, 5, 7}, 5, []*kvrpcpb.MvccWrite{
		{Type: kvrpcpb.Op_Rollback, StartTs: 3, CommitTs: 3}, {Type: kvrpcpb.Op_Del, StartTs: 1, CommitTs: 2},
	})
	if !reflect.DeepEqual(answer.Outcomes, map[uint64]uint64{1: 2, 3: 0}) || !slices.Equal(answer.Absent, []uint64{7}) {
		t.Fatal(answer)
	}
}

func TestAnotherProcessFindsTheBackupsAndTheLogInTheirFolder(t *testing.T) {
	folder := t.TempDir()
	piece := backupPiece{Keys: keys{[]byte("a"), []byte("c\xff")}, Files: []*brpb.File{{Name: "1_write.sst", Cf: writeFamily, Size_: 9}}}
	old := &coordinator{Folder: folder, chain: []backupFiles{{piece}}}
	if err := old.saveList(t.Context(), nil, nil); err != nil {
		t.Fatal(err)
	}
	flush(t, folder, "first", record("a", 9, "D\x07"), slices.Clone)
	fresh := &coordinator{Folder: folder, log: logFiles{folder: folder}}
	if err := fresh.loadList(t.Context(), nil, nil); err != nil || !reflect.DeepEqual(fresh.chain, old.chain) || len(fresh.log.pieces) != 1 {
		t.Fatal(err, fresh.chain, fresh.log.pieces)
	}
}
