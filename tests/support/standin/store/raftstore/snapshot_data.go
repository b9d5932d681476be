//go:build standin

// build.sh adds this file to its copy of the library, where it replaces two functions.
//
// The library writes snapshots in TiKV's format, and cannot read them if they have a lock beside a long value, or the
// record of a rollback. Here a snapshot is one file with the entries as they are.
package raftstore

import (
	"bytes"
	"encoding/gob"
	"math"
	"os"

	"github.com/pingcap/badger"
	"github.com/pingcap/badger/y"
)

type snapshotData struct {
	Versions []snapshotEntry // of each key, the newest first
	Locks    []snapshotEntry
}

type snapshotEntry struct {
	Key, Value, Meta []byte
	Version          uint64
}

func (b *snapBuilder) build() error {
	defer b.txn.Discard()
	defer b.dbIterator.Close()
	defer b.extraIterator.Close()
	var data snapshotData
	// Both iterators stand at the start of the region. The second one has rollbacks and keys that were only locked.
	if err := data.addVersions(b.dbIterator, b.endKey); err != nil {
		return err
	}
	if err := data.addVersions(b.extraIterator, b.extraEndKey); err != nil {
		return err
	}
	for locks := b.lockIterator; locks.Valid() && !b.reachEnd(locks.Key()); locks.Next() {
		data.Locks = append(data.Locks, snapshotEntry{Key: safeCopy(locks.Key()), Value: safeCopy(locks.Value())})
	}
	b.kvCount = len(data.Versions) + len(data.Locks)
	return gob.NewEncoder(b.lockCFWriter).Encode(data)
}

func (d *snapshotData) addVersions(from *badger.Iterator, end []byte) error {
	for ; from.Valid() && bytes.Compare(from.Item().Key(), end) < 0; from.Next() {
		item := from.Item()
		value, err := item.ValueCopy(nil)
		if err != nil {
			return err
		}
		d.Versions = append(d.Versions, snapshotEntry{item.KeyCopy(nil), value, safeCopy(item.UserMeta()), item.Version()})
	}
	return nil
}

// Apply adds what this store lacks. It may have older versions, if it had a replica of the region before.
func (s *Snap) Apply(opts ApplyOptions) (result ApplyResult, err error) {
	if err = s.validate(); err != nil {
		return result, err
	}
	content, err := os.ReadFile(s.CFFiles[lockCFIdx].Path)
	if err != nil {
		return result, err
	}
	var data snapshotData
	if err = gob.NewDecoder(bytes.NewReader(content)).Decode(&data); err != nil {
		return result, err
	}
	present := opts.DBBundle.DB.NewTransaction(false)
	defer present.Discard()
	present.SetReadTS(math.MaxUint64)
	// The database takes the versions of a key only one at a time, and the oldest first.
	for at := len(data.Versions) - 1; at >= 0; at-- {
		entry, batch := data.Versions[at], new(WriteBatch)
		if newest, err := present.Get(entry.Key); err == nil && newest.Version() >= entry.Version {
			continue
		}
		batch.SetWithUserMeta(y.KeyWithTs(entry.Key, entry.Version), entry.Value, entry.Meta)
		if err = batch.WriteToKV(opts.DBBundle); err != nil {
			return result, err
		}
	}
	locks := new(WriteBatch)
	for _, lock := range data.Locks {
		locks.SetLock(lock.Key, lock.Value)
	}
	return result, locks.WriteToKV(opts.DBBundle)
}
