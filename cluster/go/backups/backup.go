package backups

// Takes full and incremental backups.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"github.com/pingcap/kvproto/pkg/encryptionpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// sum is a store's checksum of a range.
type sum struct {
	keys
	Store string `json:"store"`
	CRC   uint64 `json:"crc"`
	Count uint64 `json:"count"`
	Bytes uint64 `json:"size"`
}

// backupPiece is a store's answer for a range: a file for each column family that has keys there.
type backupPiece struct {
	Keys  keys
	Files []*brpb.File
	store string
}

// backupFiles are the pieces of one backup, in order and without overlaps.
type backupFiles []backupPiece

// with adds a piece, and drops those that it overlaps: two leaders can answer for the same keys.
func (b backupFiles) with(piece backupPiece) backupFiles {
	b = append(slices.DeleteFunc(b, func(old backupPiece) bool { return old.Keys.overlaps(piece.Keys) }), piece)
	slices.SortFunc(b, func(x, y backupPiece) int { return bytes.Compare(x.Keys.Start, y.Keys.Start) })
	return b
}

func (b backupFiles) gapsIn(rest keys) (gaps []keys) {
	for _, each := range b {
		gaps = append(gaps, keys{rest.Start, each.Keys.Start})
		rest.Start = each.Keys.End
	}
	return slices.DeleteFunc(append(gaps, rest), keys.isEmpty)
}

// backUp saves the keys as of r.TS; with r.Since, only those that have changed since the last backup.
//
// It asks all stores for the ranges that are still missing, and each answers for the regions that it leads.
func (c *coordinator) backUp(ctx context.Context, r *request, answer *reply) error {
	var mutex sync.Mutex
	var saved backupFiles
	err := retry(ctx, func(ctx context.Context) error {
		stores, err := c.liveStores(ctx)
		if err != nil {
			return err
		}
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		save := func(piece backupPiece) {
			mutex.Lock()
			defer mutex.Unlock()
			if saved = saved.with(piece); len(saved.gapsIn(c.all())) == 0 {
				stop() // a frozen store would not answer
			}
		}
		gaps := saved.gapsIn(c.all())
		failures := make([]error, len(stores))
		var all sync.WaitGroup
		for i, each := range stores {
			all.Go(func() {
				for _, gap := range gaps {
					failures[i] = cmp.Or(c.backUpOn(ctx, each, gap, r, save), failures[i])
				}
			})
		}
		all.Wait()
		if gaps = saved.gapsIn(c.all()); len(gaps) > 0 {
			return cmp.Or(cmp.Or(failures...), fmt.Errorf("no store has saved the keys from %q on", gaps[0].Start))
		}
		return nil
	})
	if err != nil {
		return err
	}
	if r.Since == 0 {
		c.removeChain()
	}
	c.chain = append(c.chain, saved)
	for _, each := range saved {
		answer.Sums = append(answer.Sums, each.sum())
	}
	return nil
}

func (c *coordinator) backUpOn(ctx context.Context, at *store, gap keys, r *request, save func(backupPiece)) error {
	stream, err := brpb.NewBackupClient(at.conn).Backup(ctx, &brpb.BackupRequest{
		ClusterId: c.kv.GetClusterID(), StartKey: gap.Start, EndKey: gap.End, StartVersion: r.Since, EndVersion: r.TS,
		StorageBackend: c.storage(), CipherInfo: &brpb.CipherInfo{CipherType: encryptionpb.EncryptionMethod_PLAINTEXT},
		Context: &tikvrpc.NewRequest(tikvrpc.CmdEmpty, nil, kvrpcpb.Context{}).Context,
	})
	if err != nil {
		return err
	}
	var failure error
	for {
		got, err := stream.Recv()
		switch {
		case err == io.EOF:
			return failure
		case err != nil:
			return err
		case got.Error != nil:
			failure = cmp.Or(c.failureOf(ctx, nil, nil, got.Error.GetKvError()), errors.New(got.Error.String()))
		default:
			save(backupPiece{keys{got.StartKey, got.EndKey}, got.Files, at.address})
		}
	}
}

func (p backupPiece) sum() sum {
	total := sum{keys: p.Keys, Store: p.store}
	for _, file := range p.Files {
		total.CRC ^= file.Crc64Xor
		total.Count += file.TotalKvs
		total.Bytes += file.TotalBytes
	}
	return total
}

// removeChain frees the space of the older backups.
func (c *coordinator) removeChain() {
	for _, piece := range slices.Concat(c.chain...) {
		for _, file := range piece.Files {
			_ = os.Remove(filepath.Join(c.Folder, file.Name)) // the folder goes with the cluster anyway
		}
	}
	c.chain = nil
}
