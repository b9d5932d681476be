package main

import (
	"os"
	"reflect"
	"unsafe"

	"github.com/ngaut/unistore/tikv/mvcc"
	"github.com/ngaut/unistore/tikv/raftstore/raftlog"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

// mistaken stores have a planted mistake, which shows only while other stores run too: they encode the commits in the
// Raft log in a new way, and read all commits as if they were encoded so. A commit that an older leader replicates
// becomes one of a transaction that only locked its keys: this replica loses the values.
var mistaken = os.Getenv("STANDIN_MISTAKE") != ""

const (
	formatByte = 2 // of an entry: the library leaves it 0
	newFormat  = 1
)

// writer marks the entries that a mistaken store proposes as newly encoded.
type writer struct {
	mvcc.DBWriter
}

func (w writer) Write(batch mvcc.WriteBatch) error {
	if mistaken {
		field := reflect.ValueOf(batch).Elem().FieldByName("builder") // private to the library
		builder := *(**raftlog.CustomBuilder)(unsafe.Pointer(field.UnsafeAddr()))
		builder.Build().Data[formatByte] = newFormat
	}
	return w.DBWriter.Write(batch)
}

// misread changes the entries of a message as a mistaken store understands them.
func misread(message *eraftpb.Message) {
	if !mistaken {
		return
	}
	for _, entry := range message.GetEntries() {
		if len(entry.Data) == 0 || entry.Data[0] != raftlog.CustomRaftLogFlag || entry.Data[formatByte] == newFormat {
			continue
		}
		if commit := raftlog.NewCustom(entry.Data); commit.Type() == raftlog.TypeCommit {
			entry.Data = withoutValues(commit)
		}
	}
}

func withoutValues(commit *raftlog.CustomRaftLog) []byte {
	changed := raftlog.NewBuilder(raftlog.CustomHeader{
		RegionID: commit.RegionID(),
		Epoch:    commit.Epoch(),
		PeerID:   commit.PeerID(),
		StoreID:  commit.StoreID(),
		Term:     commit.Term(),
	})
	changed.SetType(raftlog.TypeCommit)
	commit.IterateCommit(func(key, value []byte, commitTS uint64) {
		lock := mvcc.DecodeLock(value)
		lock.Op = uint8(kvrpcpb.Op_Lock)
		changed.AppendCommit(key, lock.MarshalBinary(), commitTS)
	})
	return changed.Build().Data
}
