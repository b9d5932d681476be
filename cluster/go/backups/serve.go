// Package backups coordinates TiKV's log backup, backups, restores and ingests, as BR and TiDB do. It judges nothing.
// The harness also uses it to preload a cluster, and to recover from the disasters of a drill.
//
// It reads one request in JSON from each line, carries them out at the same time, and writes each reply on a line.
// cluster/tikv/clients/client_go/backups.py is the other end.
package backups

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc64"
	"io"
	"sync"
	"time"

	"github.com/tikv/client-go/v2/txnkv"

	"quorumquake.invalid/client-go/access"
	"quorumquake.invalid/client-go/protocol"
)

const headBytes = 32

var crcTable = crc64.MakeTable(crc64.ECMA) // CRC-64/XZ, as in TiKV's checksums

// setup is the first line.
type setup struct {
	Task    string `json:"task"`
	Start   []byte `json:"start"` // of the keys to back up; it has at least tagBytes in common with End
	End     []byte `json:"end"`
	Storage string `json:"storage"` // the folder of the backups, as the stores see it
	Folder  string `json:"folder"`  // the same folder, as this program sees it
}

type request struct {
	ID      uint64     `json:"id"`
	Op      string     `json:"op"`
	LimitMS uint64     `json:"limit_ms"`
	TS      uint64     `json:"ts"`
	Since   uint64     `json:"since"`
	Tag     []byte     `json:"tag"` // replaces the first bytes of each key, which gives a fresh range
	Pairs   []pair     `json:"pairs"`
	Open    []openTxns `json:"open"`

	LosesAnswer bool `json:"loses_answer"` // of an ingest

	// Of a preload.
	Borders  [][]byte `json:"borders"`
	Rows     rows     `json:"rows"`
	Replicas int      `json:"replicas"`

	// Of safe timestamps.
	Stores []string `json:"stores"`
	Keys   [][]byte `json:"keys"`
}

type pair struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
}

// reply has what a request found before its error, if there is one.
type reply struct {
	ID       uint64            `json:"id"`
	Error    string            `json:"error,omitempty"`
	IsFinal  bool              `json:"is_final,omitempty"` // a server lacks the call, so a retry is useless
	TS       uint64            `json:"ts,omitempty"`
	Spans    []span            `json:"spans,omitempty"`
	Files    []logFile         `json:"files,omitempty"`
	Pause    string            `json:"pause,omitempty"`
	Count    int               `json:"count,omitempty"`
	Refused  bool              `json:"refused,omitempty"`
	Sums     []sum             `json:"sums,omitempty"`
	Views    []view            `json:"views,omitempty"`
	Outcomes map[uint64]uint64 `json:"outcomes,omitempty"`
	Absent   []uint64          `json:"absent,omitempty"`
	Census   *census           `json:"census,omitempty"`
	SafeTS   []uint64          `json:"safe_ts,omitempty"`
}

// digest stands for a value. Its CRC also covers the key, so that the checker can derive TiKV's checksums.
type digest struct {
	Key  []byte `json:"key"`
	Head []byte `json:"head,omitempty"`
	CRC  uint64 `json:"crc"`
	Size int    `json:"size"`
}

func digestOf(key, value []byte) digest {
	crc := crc64.Update(crc64.Checksum(key, crcTable), crcTable, value)
	return digest{key, value[:min(len(value), headBytes)], crc, len(value)}
}

type coordinator struct {
	setup
	*cluster
	progress   progress
	subscribed sync.Map // the addresses of the stores
	log        logFiles
	chain      []backupFiles // the last full backup, and its increments; one request at a time uses them
}

var operations = map[string]func(*coordinator, context.Context, *request, *reply) error{
	"timestamp": (*coordinator).timestamp,
	"snapshot":  (*coordinator).snapshot,
	"settle":    (*coordinator).settle,
	"resolve":   (*coordinator).resolveExpired,
	"start":     (*coordinator).startTask,
	"advance":   (*coordinator).advance,
	"announce":  (*coordinator).announce,
	"remove":    (*coordinator).removeTask,
	"resume":    (*coordinator).resume,
	"hold":      (*coordinator).hold,
	"backup":    (*coordinator).backUp,
	"checksum":  (*coordinator).checksum,
	"restore":   (*coordinator).restore,
	"ingest":    (*coordinator).ingestPairs,
	"replicas":  (*coordinator).readReplicas,
	"split":     (*coordinator).splitAndScatter,
	"fill":      (*coordinator).fill,
	"count":     (*coordinator).count,
	"safe-ts":   (*coordinator).safeTimestamps,
	"flashback": (*coordinator).flashBack,
	"save":      (*coordinator).saveList,
	"load":      (*coordinator).loadList,
}

// Serve answers requests until the input ends. An error is a failure of the harness.
func Serve(in io.Reader, out io.Writer, pd []string, settings access.Settings) error {
	input, output := json.NewDecoder(in), json.NewEncoder(out)
	c := &coordinator{}
	if err := input.Decode(&c.setup); err != nil {
		return err
	}
	kv, err := txnkv.NewClient(pd, settings.TxnOptions()...)
	if err != nil {
		return err
	}
	c.cluster, c.log.folder = &cluster{kv: kv, stores: map[uint64]*store{}}, c.Folder
	var writing sync.Mutex
	for {
		var r request
		if err := input.Decode(&r); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		operation := operations[r.Op]
		if operation == nil {
			return fmt.Errorf("the request %q is unknown", r.Op)
		}
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(r.LimitMS)*time.Millisecond)
			defer cancel()
			answer := reply{ID: r.ID}
			if err := operation(c, ctx, &r, &answer); err != nil {
				answer.Error, answer.IsFinal = protocol.OneLine(err), isUnsupported(err)
			}
			writing.Lock()
			defer writing.Unlock()
			_ = output.Encode(answer) // if the harness is gone, the input ends too
		}()
	}
}

func (c *coordinator) timestamp(ctx context.Context, _ *request, answer *reply) (err error) {
	answer.TS, err = c.kv.GetTimestamp(ctx)
	return err
}
