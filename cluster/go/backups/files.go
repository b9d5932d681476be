package backups

// Reads the files of the log backup. The task asks for no compression.

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"github.com/tikv/client-go/v2/util/codec"
)

const (
	metaFolder  = "v1/backupmeta"
	writeFamily = "write"
	tsBytes     = 8
)

// logFile is what one flush has stored.
type logFile struct {
	Name   string   `json:"name"`
	Rows   []logRow `json:"rows,omitempty"`
	Damage string   `json:"damage,omitempty"` // why a restore would refuse a part of it
}

// logRow is a commit record of the kind "put" or "delete", or a "value" that is too long for its record.
type logRow struct {
	digest
	Kind     string `json:"kind"`
	StartTS  uint64 `json:"start_ts"`
	CommitTS uint64 `json:"commit_ts"`
}

// logPiece has the records of one region and column family. It lies within the file at path.
type logPiece struct {
	*brpb.DataFileInfo
	path string
	meta string // the name of the file that lists it
}

type logFiles struct {
	folder string
	mutex  sync.Mutex
	seen   map[string]fs.FileInfo
	pieces []logPiece
}

// readNew returns each file once, and again if a flush has overwritten it. A store writes a flush's metadata last, and
// gives it its name when it is whole.
func (l *logFiles) readNew() (found []logFile, _ error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	entries, err := os.ReadDir(filepath.Join(l.folder, metaFolder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if l.seen == nil {
		l.seen = map[string]fs.FileInfo{}
	}
	for _, entry := range entries {
		name := entry.Name()
		if !strings.HasSuffix(name, ".meta") {
			continue
		}
		now, err := entry.Info()
		if err != nil {
			return found, err
		}
		before, isOld := l.seen[name]
		if isOld && os.SameFile(before, now) && before.ModTime().Equal(now.ModTime()) {
			continue
		}
		file, pieces, err := l.read(name)
		if err != nil {
			return found, fmt.Errorf("cannot read %s: %w", name, err)
		}
		if isOld { // BR would not find the earlier pieces either
			l.pieces = slices.DeleteFunc(l.pieces, func(each logPiece) bool { return each.meta == name })
		}
		l.seen[name] = now
		l.pieces = append(l.pieces, pieces...)
		found = append(found, file)
	}
	return found, nil
}

func (l *logFiles) read(name string) (file logFile, pieces []logPiece, _ error) {
	file.Name = name
	var meta brpb.Metadata
	encoded, err := os.ReadFile(filepath.Join(l.folder, metaFolder, name))
	if err = errors.Join(err, meta.Unmarshal(encoded)); err != nil {
		return file, nil, err
	}
	if len(meta.Files) > 0 {
		return file, nil, errors.New("it has the format of an older release")
	}
	for _, group := range meta.FileGroups {
		whole, err := os.ReadFile(filepath.Join(l.folder, group.Path))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return file, nil, err
		}
		for _, info := range group.DataFilesInfo {
			pieces = append(pieces, logPiece{info, group.Path, name})
			end := info.RangeOffset + info.RangeLength
			if end > uint64(len(whole)) {
				file.Damage = fmt.Sprintf("%s has only %d of %d bytes", group.Path, len(whole), end)
				continue
			}
			data := whole[info.RangeOffset:end]
			if hash := sha256.Sum256(data); !bytes.Equal(hash[:], info.Sha256) {
				file.Damage = fmt.Sprintf("%s has another SHA-256 from byte %d on", group.Path, info.RangeOffset)
			} else if info.Type == brpb.FileType_Put { // the deletes only undo aborted transactions
				rows, err := rowsIn(data, info.Cf)
				if err != nil {
					return file, nil, err
				}
				file.Rows = append(file.Rows, rows...)
			}
		}
	}
	return file, pieces, nil
}

func rowsIn(data []byte, family string) (rows []logRow, _ error) {
	next := func() (field []byte) {
		if len(data) >= 4 && int(binary.LittleEndian.Uint32(data)) <= len(data)-4 {
			end := 4 + binary.LittleEndian.Uint32(data)
			field, data = data[4:end], data[end:]
		}
		return field
	}
	for len(data) > 0 {
		rest, key, err := codec.DecodeBytes(next(), nil)
		value := next()
		if err != nil || len(rest) != tsBytes || len(value) == 0 {
			return nil, errors.New("a record has an unknown format")
		}
		ts := ^binary.BigEndian.Uint64(rest)
		if family != writeFamily {
			rows = append(rows, logRow{digestOf(key, value), "value", ts, 0})
		} else if kind := map[byte]string{'P': "put", 'D': "delete"}[value[0]]; kind != "" {
			start, size := binary.Uvarint(value[1:])
			rows = append(rows, logRow{digestOf(key, shortValue(value[1+max(size, 0):])), kind, start, ts})
		}
	}
	return rows, nil
}

// shortValue returns the value within the optional fields of a commit record. It is always the first of them.
func shortValue(fields []byte) []byte {
	if len(fields) < 2 || fields[0] != 'v' {
		return nil
	}
	return fields[2:min(2+int(fields[1]), len(fields))]
}

// between returns the pieces with the commits above since and up to ts, in batches for one request each. The long
// values of these commits are older, and begin at valuesSince.
//
// The deletes come last, and share no batch with puts: a store applies only the newest record of each key in a request,
// so the removal of a rollback record would displace an older commit.
func (l *logFiles) between(since, ts uint64) (batches [][]logPiece, valuesSince uint64) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	var found []logPiece
	valuesSince = since
	for _, each := range l.pieces {
		if each.Cf == writeFamily && each.MaxTs > since && each.MinTs <= ts {
			found = append(found, each)
			valuesSince = min(valuesSince, each.MinBeginTsInDefaultCf)
		}
	}
	for _, each := range l.pieces {
		if each.Cf != writeFamily && each.MaxTs >= valuesSince && each.MinTs <= ts {
			found = append(found, each)
		}
	}
	for _, kind := range []brpb.FileType{brpb.FileType_Put, brpb.FileType_Delete} {
		ofKind := slices.DeleteFunc(slices.Clone(found), func(each logPiece) bool { return each.Type != kind })
		batches = slices.AppendSeq(batches, slices.Chunk(ofKind, piecesPerApply))
	}
	return batches, valuesSince
}
