package steps

import (
	"slices"
	"strings"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

const (
	oldRecords = 10    // TiKV steps over 8 records of a key, and then changes to a seek
	oldValue   = "old" // OLD in harness/records/fuzz/steps.py
)

func isHistory(step Step) bool {
	return slices.Contains([]string{"old-versions", "old-locks", "old-rollbacks"}, step.Call)
}

// writeHistory adds a run of records to the step's key. Afterwards the key has its initial value again.
func (r *run) writeHistory(step Step) error {
	key := r.key(step.Keys[0])
	for range oldRecords {
		if err := r.addRecord(step.Call, key); err != nil {
			return err
		}
	}
	if step.Call != "old-versions" {
		return nil
	}
	if strings.Contains(initialKeys, step.Keys) {
		return r.putAlone(key, r.program.value(0))
	}
	return r.commitAlone(func(t *transaction.KVTxn) error { return t.Delete(key) })
}

func (r *run) addRecord(call string, key []byte) error {
	switch call {
	case "old-versions":
		return r.putAlone(key, oldValue)
	case "old-locks":
		return r.commitAlone(func(t *transaction.KVTxn) error { return t.LockKeys(forever, &kv.LockCtx{}, key) })
	}
	// The check of a transaction that never wrote leaves a protected rollback. TiKV would collapse ordinary ones.
	ts, err := r.client.GetTimestamp(forever)
	if err == nil {
		_, err = r.client.GetLockResolver().GetTxnStatus(ts, ts, key)
	}
	return err
}

// putAlone commits one value in a transaction of its own.
func (r *run) putAlone(key []byte, value string) error {
	return r.commitAlone(func(t *transaction.KVTxn) error { return t.Set(key, []byte(value)) })
}

// commitAlone commits a change in a transaction that is not part of the program, and gets no faults.
func (r *run) commitAlone(change func(*transaction.KVTxn) error) error {
	t, err := r.client.Begin()
	if err != nil {
		return err
	}
	t.SetEnable1PC(true)
	if err = change(t); err != nil {
		return err
	}
	return t.Commit(forever)
}
