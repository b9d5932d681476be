package main

import (
	"encoding/binary"

	"github.com/ngaut/unistore/lockstore"
	"github.com/ngaut/unistore/tikv/mvcc"
	"github.com/ngaut/unistore/tikv/raftstore"
	"github.com/ngaut/unistore/tikv/raftstore/raftlog"
	"github.com/pingcap/badger"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
)

// restoreLocks reads the locks back, which live in memory only: from the whole Raft log, since none of it is removed.
//
// The library has a function for it, which reads only a format of entries that the library no longer writes. It skips
// all others without an error, so every lock was lost, and with it the secondary keys of transactions that had committed
// only their primary one. Locks that came with a snapshot are in no log; those are still lost.
func restoreLocks(bundle *mvcc.DBBundle, raft *badger.DB) error {
	kv := bundle.DB.NewTransaction(false)
	defer kv.Discard()
	versions := map[uint64]uint64{} // of the regions that have split
	return raft.View(func(txn *badger.Txn) error {
		logs := txn.NewIterator(badger.DefaultIteratorOptions)
		defer logs.Close()
		// A region that splits off has a higher number than the one it comes from, so the order is that of the writes.
		prefix := []byte{raftstore.LocalPrefix, raftstore.RegionRaftPrefix}
		for logs.Seek(prefix); logs.ValidForPrefix(prefix); logs.Next() {
			key := logs.Item().Key()
			index, err := raftstore.RaftLogIndex(key)
			if err != nil {
				continue // the state of the region's log, not an entry
			}
			region := binary.BigEndian.Uint64(key[len(prefix):])
			applied, err := read(kv, raftstore.ApplyStateKey(region))
			if err != nil {
				return err
			}
			if applied == nil || index > binary.LittleEndian.Uint64(applied) {
				continue // the library applies it once it is committed
			}
			value, err := logs.Item().Value()
			if err != nil {
				return err
			}
			var entry eraftpb.Entry
			if err := entry.Unmarshal(value); err != nil {
				return err
			}
			if entry.EntryType != eraftpb.EntryType_EntryNormal || len(entry.Data) == 0 {
				continue
			}
			if entry.Data[0] != raftlog.CustomRaftLogFlag {
				version, err := versionAfter(entry.Data, kv)
				if err != nil {
					return err
				}
				versions[region] = max(versions[region], version)
				continue
			}
			// What was written for the region as it was before a split has been refused.
			if write := raftlog.NewCustom(entry.Data); write.Epoch().Ver() >= versions[region] {
				replay(write, bundle.LockStore)
			}
		}
		return nil
	})
}

// read returns nil if the key is absent.
func read(kv *badger.Txn, key []byte) ([]byte, error) {
	item, err := kv.Get(key)
	if err == badger.ErrKeyNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return item.Value()
}

// versionAfter returns the version that a command has given its region; 0 if it is no split, or one that was refused.
func versionAfter(command []byte, kv *badger.Txn) (uint64, error) {
	var request raft_cmdpb.RaftCmdRequest
	if err := request.Unmarshal(command); err != nil {
		return 0, err
	}
	splits := request.GetAdminRequest().GetSplits().GetRequests()
	if len(splits) == 0 {
		return 0, nil
	}
	created, err := read(kv, raftstore.RegionStateKey(splits[0].NewRegionId))
	if created == nil || err != nil {
		return 0, err
	}
	return request.Header.RegionEpoch.Version + uint64(len(splits)), nil
}

// replay does to the locks what the entry did when it was applied.
func replay(entry *raftlog.CustomRaftLog, locks *lockstore.MemStore) {
	switch entry.Type() {
	case raftlog.TypePrewrite, raftlog.TypePessimisticLock:
		entry.IterateLock(func(key, lock []byte) { locks.Put(key, lock) })
	case raftlog.TypeCommit:
		entry.IterateCommit(func(key, _ []byte, _ uint64) { locks.Delete(key) })
	case raftlog.TypeRolback:
		entry.IterateRollback(func(key []byte, _ uint64, deleteLock bool) {
			if deleteLock {
				locks.Delete(key)
			}
		})
	case raftlog.TypePessimisticRollback:
		entry.IteratePessimisticRollback(func(key []byte) { locks.Delete(key) })
	}
}
