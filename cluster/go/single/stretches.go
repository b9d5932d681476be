package single

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

const (
	longestLead = 15 * time.Second
	reserveMS   = 6000                   // by which the floor may add to the lead; TiKV refuses timestamps that are a minute ahead
	gapMS       = 200                    // between two stretches; it exceeds the longest TTL
	clockMargin = 300 * time.Millisecond // PD advances its time in steps, which come late on a busy machine
	rawRegion   = "raw"                  // with API version 1, the region of the raw keys begins here
	probeSuffix = "\x00"                 // makes a key that no program writes
)

// begin ends the previous program, and begins the first stretch of the next.
func (l *lane) begin(request message) (message, error) {
	prefix := text(request, "prefix")
	if prefix == "" {
		return nil, errors.New("begin needs a prefix")
	}
	l.endProgram()
	if l.rawSpace == nil {
		if err := l.findSpaces(); err != nil {
			return nil, err
		}
	}
	l.txnPrefix, l.rawPrefix = slices.Concat(l.txnSpace, []byte(prefix)), slices.Concat(l.rawSpace, []byte(prefix))
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.waiting, l.feeds = map[uint64]chan lockOutcome{}, map[string]*subscription{}
	if request["fresh"] == true {
		if err := l.splitAt(l.txnPrefix); err != nil {
			return nil, err
		}
	}
	return l.beginStretch(0, number(request, "floor_ms"), number(request, "extra_lead_ms"))
}

// findSpaces determines where the transactional keys and the raw keys lie.
func (l *lane) findSpaces() error {
	if l.keyspace == "" {
		// A raw write ends the change feeds of its region.
		err := l.splitAt([]byte(rawRegion))
		if err == nil {
			l.rawSpace = []byte(rawRegion + "/")
		}
		return err
	}
	return l.retry(func() (err error) {
		if l.keyspaceID, err = l.loadKeyspace(l.keyspace); err == nil {
			id := []byte{byte(l.keyspaceID >> 16), byte(l.keyspaceID >> 8), byte(l.keyspaceID)}
			l.txnSpace, l.rawSpace = append([]byte{'x'}, id...), append([]byte{'r'}, id...)
		}
		return err
	})
}

// endProgram cancels the feeds and waits, and finishes a flashback, which would block its region forever.
func (l *lane) endProgram() {
	if l.cancel != nil {
		l.cancel()
	}
	if prepared := l.flashback; prepared != nil {
		finish := &kvrpcpb.FlashbackToVersionRequest{
			Version:  prepared.Version,
			StartKey: prepared.StartKey,
			EndKey:   prepared.EndKey,
			StartTs:  prepared.StartTs,
			CommitTs: prepared.StartTs + 1,
		}
		// If the region stays blocked, the next probe reports that.
		_ = l.retry(func() error {
			border := encoded(finish.StartKey)
			err := l.send(border, "KvPrepareFlashbackToVersion", prepared, &kvrpcpb.PrepareFlashbackToVersionResponse{})
			if err != nil {
				return err
			}
			return l.send(border, "KvFlashbackToVersion", finish, &kvrpcpb.FlashbackToVersionResponse{})
		})
	}
	l.program = program{}
}

func (l *lane) pause(request message) error {
	if !l.times.isRunning() {
		return errors.New("the program has paused already")
	}
	clock := number(request, "clock")
	if clock/millisecondTS+skippedMS <= l.times.last().first {
		return errors.New("the clock of the pause is before its stretch")
	}
	l.times.pause(clock)
	for end := l.times.last().realEnd(); request["pass"] == true; {
		now, err := l.nowMS()
		if err != nil || now >= end {
			return err
		}
		time.Sleep(milliseconds(end - now + 10))
	}
	return nil
}

func (l *lane) resume(request message) (message, error) {
	if l.times.isRunning() {
		return nil, errors.New("resume needs a pause before it")
	}
	previous := l.times.last()
	return l.beginStretch(previous.end, max(number(request, "floor_ms"), previous.realEnd()+gapMS), number(request, "extra_lead_ms"))
}

// beginStretch waits until the regions serve, and lets the small millisecond `first` be at the floor or later.
func (l *lane) beginStretch(first, floorMS, extraLeadMS uint64) (message, error) {
	var base uint64
	l.rawServes = false
	err := l.retry(func() error {
		asked, leadMS := time.Now(), uint64(l.lead.Milliseconds())
		now, err := l.nowMS()
		if err != nil {
			return err
		}
		base = max(floorMS, now+leadMS+extraLeadMS)
		if furthest := now + leadMS + max(extraLeadMS, reserveMS); base > furthest {
			time.Sleep(milliseconds(base - furthest))
		}
		l.behindAt = asked.Add(milliseconds(base-now) - clockMargin)
		for _, key := range l.regionKeys() {
			if err = l.probe(key+probeSuffix, now<<logicalBits, base<<logicalBits); err != nil {
				return err
			}
		}
		if time.Until(l.behindAt) < (l.lead-clockMargin)/2 {
			return errors.New("the store answers too slowly")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	l.times = append(l.times, stretch{first: first, base: base})
	return message{"base_ms": base}, nil
}

// regionKeys returns a key of each transactional region of the program, in order.
func (l *lane) regionKeys() []string {
	return slices.Sorted(slices.Values(append([]string{firstKey}, l.splits...)))
}

// probe verifies that the region of a key accepts async commits, and raises its store's max_ts to `first`.
func (l *lane) probe(short string, now, first uint64) error {
	key, border := l.txn().key(short), l.border(short)
	target, err := l.locate(border)
	if err != nil {
		return err
	}
	if !target.isSynced {
		// This writes nothing. With one-phase commit in place of async commit, it would fail an assertion of TiKV.
		check := &kvrpcpb.PrewriteRequest{
			Mutations:      []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_CheckNotExists, Key: key}},
			PrimaryLock:    key,
			StartVersion:   now,
			UseAsyncCommit: true,
		}
		err = l.send(border, "KvPrewrite", check, &kvrpcpb.PrewriteResponse{})
		target.isSynced = err == nil
	}
	read := &kvrpcpb.GetResponse{}
	if err == nil {
		err = l.send(border, "KvGet", &kvrpcpb.GetRequest{Key: key, Version: first}, read)
	}
	if read.Error != nil {
		return fmt.Errorf("TiKV refuses a read: %s", l.txn().describe(read.Error))
	}
	return err
}

// awaitRaw waits until the region of the raw keys serves, once in each stretch.
func (l *lane) awaitRaw() error {
	if l.rawServes {
		return nil
	}
	err := l.retry(func() error {
		read := &kvrpcpb.RawGetRequest{Key: slices.Concat(l.rawPrefix, []byte(firstKey))}
		return l.send(l.rawBorder(firstKey), "RawGet", read, &kvrpcpb.RawGetResponse{})
	})
	l.usesRaw, l.rawServes = true, err == nil
	return err
}

func milliseconds(count uint64) time.Duration { return time.Duration(count) * time.Millisecond }
