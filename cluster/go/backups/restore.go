package backups

// Restores backups and the log into a fresh range, and ingests files.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"uuid"

	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	sst "github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/util/codec"
)

const (
	tagBytes       = 8 // one group of TiKV's encoding, so the same rule rewrites plain and encoded keys
	piecesPerApply = 64
	pairsPerBatch  = 1024
)

func withTag(key, tag []byte) []byte { return slices.Concat(tag, key[tagBytes:]) }

func tagged(k keys, tag []byte) keys { return keys{withTag(k.Start, tag), withTag(k.End, tag)} }

func (c *coordinator) untagged(key []byte) []byte { return withTag(key, c.Start[:tagBytes]) }

func (c *coordinator) ruleFor(tag []byte) *sst.RewriteRule {
	return &sst.RewriteRule{OldKeyPrefix: c.Start[:tagBytes], NewKeyPrefix: tag}
}

// restore fills the range of r.Tag from the last full backup and its increments, which reach to r.Since, and then from
// the log up to r.TS. Each step may be repeated, because the records keep their timestamps.
func (c *coordinator) restore(ctx context.Context, r *request, _ *reply) error {
	for _, piece := range slices.Concat(c.chain...) {
		if len(piece.Files) == 0 {
			continue
		}
		err := c.eachPart(ctx, tagged(piece.Keys, r.Tag), func(ctx context.Context, p part) error {
			metas, err := c.onEachReplica(ctx, p, c.downloader(p, piece.Files, r.Tag))
			if err == nil && len(metas) > 0 {
				_, err = c.ingest(ctx, p, metas, false)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return c.applyLog(ctx, r)
}

// upload gives one store some files, and returns their names.
type upload func(context.Context, sst.ImportSSTClient) ([]*sst.SSTMeta, error)

// onEachReplica uploads to learners too: a replica that lacks a file panics when it applies the ingest.
func (c *coordinator) onEachReplica(ctx context.Context, p part, give upload) (ofLeader []*sst.SSTMeta, _ error) {
	for _, peer := range p.region.Peers {
		at, err := c.storeOf(ctx, peer)
		if err != nil {
			return nil, err
		}
		metas, err := give(ctx, sst.NewImportSSTClient(at.conn))
		if err != nil {
			return nil, err
		}
		if peer.Id == p.peer.Id {
			ofLeader = metas
		}
	}
	return ofLeader, nil
}

// newMeta names a file for this epoch of the region. At any other epoch the leader refuses it.
func newMeta(p part) sst.SSTMeta {
	id := uuid.New()
	return sst.SSTMeta{Uuid: id[:], RegionId: p.region.Id, RegionEpoch: p.region.RegionEpoch}
}

func (c *coordinator) downloader(p part, files []*brpb.File, tag []byte) upload {
	common := newMeta(p) // the files differ in their column family, which is part of their names
	return func(ctx context.Context, store sst.ImportSSTClient) (metas []*sst.SSTMeta, _ error) {
		for _, file := range files {
			meta := common
			meta.CfName, meta.Length = file.Cf, file.Size_
			meta.Range, meta.EndKeyExclusive = &sst.Range{Start: p.Start, End: p.End}, true
			got, err := store.Download(ctx, &sst.DownloadRequest{
				Sst: meta, Name: file.Name, StorageBackend: c.storage(), RewriteRule: *c.ruleFor(tag),
				RequestType: sst.DownloadRequestType_Keyspace, // with this type, the range has plain keys
			})
			if err = cmp.Or(err, importFailure(got.GetError())); err != nil {
				return nil, err
			}
			if !got.IsEmpty {
				meta.Range, meta.EndKeyExclusive = &got.Range, false
				metas = append(metas, &meta)
			}
		}
		return metas, nil
	}
}

func importFailure(failure *sst.Error) error {
	if failure == nil {
		return nil
	}
	return errors.New(failure.String())
}

// ingest adds uploaded files to a region. After an error that is no refusal, they may still take effect.
//
// If the epoch has stayed, it sends the same files once more after an error, as BR does. With losesAnswer it also does
// so after a success: a store cannot tell that from an answer that was lost.
func (c *coordinator) ingest(ctx context.Context, p part, metas []*sst.SSTMeta, losesAnswer bool) (isRefused bool, _ error) {
	isRefused, failure := c.ingestOnce(ctx, p, metas)
	if failure == nil && !losesAnswer {
		return false, nil
	}
	now, err := c.firstPart(ctx, p.keys)
	if err != nil || now.region.Id != p.region.Id || now.region.RegionEpoch.String() != p.region.RegionEpoch.String() {
		return isRefused, failure
	}
	isRefusedAgain, err := c.ingestOnce(ctx, now, metas)
	if err == nil {
		return false, nil
	}
	return isRefused && isRefusedAgain, failure
}

func (c *coordinator) ingestOnce(ctx context.Context, p part, metas []*sst.SSTMeta) (isRefused bool, _ error) {
	got, err := sst.NewImportSSTClient(p.leader.conn).MultiIngest(ctx, &sst.MultiIngestRequest{Context: p.on(p.peer), Ssts: metas})
	return isRefusal(got.GetError()), callFailure(err, got.GetError(), "")
}

// isRefusal leaves out StaleCommand and RegionNotFound, which a store also answers for an entry that others commit.
func isRefusal(e *errorpb.Error) bool {
	return e.GetEpochNotMatch() != nil || e.GetNotLeader() != nil || e.GetServerIsBusy() != nil
}

func (c *coordinator) applyLog(ctx context.Context, r *request) error {
	batches, valuesSince := c.log.between(r.Since, r.TS)
	for _, batch := range batches {
		err := c.eachPart(ctx, tagged(c.all(), r.Tag), func(ctx context.Context, p part) error {
			ask := &sst.ApplyRequest{Context: p.on(p.peer), StorageBackend: c.storage()}
			for _, each := range batch {
				meta := &sst.KVMeta{
					Name: each.path, RangeOffset: each.RangeOffset, RangeLength: each.RangeLength, Length: each.Length,
					Cf: each.Cf, IsDelete: each.Type == brpb.FileType_Delete, Sha256: each.Sha256,
					StartKey: codec.EncodeBytes(nil, p.Start), EndKey: codec.EncodeBytes(nil, p.End),
					StartTs: valuesSince, RestoreTs: r.TS,
				}
				if each.Cf == writeFamily {
					meta.StartTs = r.Since + 1
				}
				ask.Metas, ask.RewriteRules = append(ask.Metas, meta), append(ask.RewriteRules, c.ruleFor(r.Tag))
			}
			got, err := sst.NewImportSSTClient(p.leader.conn).Apply(ctx, ask)
			return cmp.Or(err, importFailure(got.GetError()))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ingestPairs uploads and ingests r.Pairs once, at r.TS below r.Tag, as far as they lie in the region of the first.
// The reply counts these pairs.
func (c *coordinator) ingestPairs(ctx context.Context, r *request, answer *reply) error {
	answer.Refused = true
	p, err := c.firstPart(ctx, tagged(keys{r.Pairs[0].Key, c.End}, r.Tag))
	if err != nil {
		return err
	}
	var pairs []*sst.Pair
	for _, each := range r.Pairs {
		if key := withTag(each.Key, r.Tag); p.has(key) {
			pairs = append(pairs, &sst.Pair{Key: key, Value: each.Value})
		}
	}
	answer.Count = len(pairs)
	metas, err := c.onEachReplica(ctx, p, writer(p, pairs, r.TS, kvrpcpb.APIVersion_V1))
	if err == nil {
		answer.Refused, err = c.ingest(ctx, p, metas, r.LosesAnswer)
	}
	return err
}

// writer lets a store make files of sorted pairs that were committed at ts.
func writer(p part, pairs []*sst.Pair, ts uint64, version kvrpcpb.APIVersion) upload {
	meta := newMeta(p)
	meta.ApiVersion = version
	meta.Range = &sst.Range{Start: codec.EncodeBytes(nil, pairs[0].Key), End: codec.EncodeBytes(nil, pairs[len(pairs)-1].Key)}
	return func(ctx context.Context, store sst.ImportSSTClient) ([]*sst.SSTMeta, error) {
		stream, err := store.Write(ctx)
		if err != nil {
			return nil, err
		}
		// CloseAndRecv returns the reason of a failed Send.
		_ = stream.Send(&sst.WriteRequest{Chunk: &sst.WriteRequest_Meta{Meta: &meta}})
		for some := range slices.Chunk(pairs, pairsPerBatch) {
			_ = stream.Send(&sst.WriteRequest{Chunk: &sst.WriteRequest_Batch{Batch: &sst.WriteBatch{CommitTs: ts, Pairs: some}}})
		}
		got, err := stream.CloseAndRecv()
		return got.GetMetas(), cmp.Or(err, importFailure(got.GetError()))
	}
}
