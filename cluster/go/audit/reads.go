package audit

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/rpc"
)

// keyValue has the value nil if the key is absent, or is to be deleted.
type keyValue struct{ key, value []byte }

// span is a range of keys with all that it holds, in ascending order. An empty end means that there is none.
type span struct {
	start, end []byte
	pairs      []keyValue
}

// findings are the data in one answer of a store.
type findings struct {
	reads, locked []keyValue
	scans         []span
}

const sliceBytes = 24 // in memory, without its elements

func sizeOf(pairs []keyValue) (size int) {
	for _, pair := range pairs {
		size += 2*sliceBytes + len(pair.key) + len(pair.value)
	}
	return size
}

func (f findings) size() int {
	size := sizeOf(f.reads) + sizeOf(f.locked)
	for _, each := range f.scans {
		size += 3*sliceBytes + len(each.start) + len(each.end) + sizeOf(each.pairs)
	}
	return size
}

// spans reports whether a scan has passed a key.
func (f findings) spans(key string) bool {
	return slices.ContainsFunc(f.scans, func(s span) bool {
		return string(s.start) <= key && (len(s.end) == 0 || key < string(s.end))
	})
}

// pairOf tells an empty value from an absent key, which protobuf does not.
func pairOf(key, value []byte, isAbsent bool) keyValue {
	if isAbsent {
		return keyValue{key, nil}
	} else if value == nil {
		return keyValue{key, []byte{}}
	}
	return keyValue{key, value}
}

// rawArguments returns the keys of a raw request, with the values that it writes.
func rawArguments(req *tikvrpc.Request) (asked []keyValue, isRaw bool) {
	switch r := req.Req.(type) {
	case *kvrpcpb.RawPutRequest:
		asked = append(asked, pairOf(r.Key, r.Value, false))
	case *kvrpcpb.RawCASRequest:
		asked = append(asked, pairOf(r.Key, r.Value, false))
	case *kvrpcpb.RawBatchPutRequest:
		for _, pair := range r.Pairs {
			asked = append(asked, pairOf(pair.Key, pair.Value, false))
		}
	case *kvrpcpb.RawGetRequest, *kvrpcpb.RawBatchGetRequest, *kvrpcpb.RawScanRequest, *kvrpcpb.RawDeleteRequest,
		*kvrpcpb.RawBatchDeleteRequest:
		for _, key := range rpc.InfoOf(req).Keys {
			asked = append(asked, keyValue{key: key})
		}
	default:
		return nil, false
	}
	return asked, true
}

// findingsOf returns the data in an answer that has no error of the region.
func findingsOf(req *tikvrpc.Request, resp *tikvrpc.Response) (f findings) {
	if a, ok := resp.Resp.(interface{ GetError() *kvrpcpb.KeyError }); ok && a.GetError() != nil {
		return f
	}
	if a, ok := resp.Resp.(interface{ GetError() string }); ok && a.GetError() != "" {
		return f
	}
	switch a := resp.Resp.(type) {
	case *kvrpcpb.GetResponse:
		f.reads = append(f.reads, pairOf(req.Get().Key, a.Value, a.NotFound))
		if len(a.Value) == 0 && !a.NotFound { // client-go has no empty values, and takes one for an absent key
			f.reads = append(f.reads, keyValue{key: req.Get().Key})
		}
	case *kvrpcpb.RawGetResponse:
		f.reads = append(f.reads, pairOf(req.RawGet().Key, a.Value, a.NotFound))
	case *kvrpcpb.RawCASResponse:
		f.reads = append(f.reads, pairOf(req.RawCompareAndSwap().Key, a.PreviousValue, a.PreviousNotExist))
	case *kvrpcpb.BatchGetResponse:
		f.reads = batchValues(req.BatchGet().Keys, a.Pairs)
	case *kvrpcpb.RawBatchGetResponse:
		f.reads = batchValues(req.RawBatchGet().Keys, a.Pairs)
	case *kvrpcpb.ScanResponse:
		f.scans = spansOf(req.Scan(), a.Pairs)
	case *kvrpcpb.RawScanResponse:
		f.scans = spansOf(req.RawScan(), a.Kvs)
	case *kvrpcpb.PessimisticLockResponse:
		f.locked = lockedValues(req.PessimisticLock(), a)
	}
	return f
}

// keyIn returns the key of a pair, which a locked one may have only in its lock. After other errors it may be empty.
func keyIn(pair *kvrpcpb.KvPair) []byte {
	if lock := pair.Error.GetLocked(); lock != nil {
		return lock.Key
	}
	return pair.Key
}

func batchValues(keys [][]byte, pairs []*kvrpcpb.KvPair) (found []keyValue) {
	isAnswered := map[string]bool{}
	for _, pair := range pairs {
		isAnswered[string(keyIn(pair))] = true
		if pair.Error == nil {
			found = append(found, pairOf(pair.Key, pair.Value, false))
		}
	}
	for _, key := range keys {
		if !isAnswered[string(key)] && !isAnswered[""] { // an error without a key may be that of any key
			found = append(found, keyValue{key: key})
		}
	}
	return found
}

func lockedValues(r *kvrpcpb.PessimisticLockRequest, a *kvrpcpb.PessimisticLockResponse) (found []keyValue) {
	for i, m := range r.Mutations {
		switch {
		case len(a.Errors) > 0:
		case i < len(a.Results) && r.ReturnValues:
			found = append(found, pairOf(m.Key, a.Results[i].Value, !a.Results[i].Existence))
		case i < len(a.Values) && i < len(a.NotFounds):
			found = append(found, pairOf(m.Key, a.Values[i], a.NotFounds[i]))
		case i < len(a.Values):
			found = append(found, pairOf(m.Key, a.Values[i], len(a.Values[i]) == 0))
		}
	}
	return found
}

type scanRequest interface {
	GetStartKey() []byte
	GetEndKey() []byte
	GetLimit() uint32
	GetReverse() bool
}

func keyAfter(key []byte) []byte { return append(slices.Clone(key), 0) }

// spansOf returns the ranges that a scan has read: up to its limit, and without the locked keys.
func spansOf(r scanRequest, pairs []*kvrpcpb.KvPair) (spans []span) {
	if r.GetLimit() == 0 || slices.ContainsFunc(pairs, func(pair *kvrpcpb.KvPair) bool { return len(keyIn(pair)) == 0 }) {
		return nil
	}
	rest := span{start: r.GetStartKey(), end: r.GetEndKey()}
	isFull := len(pairs) >= int(r.GetLimit())
	if r.GetReverse() {
		rest.start, rest.end = rest.end, rest.start
		pairs = slices.Clone(pairs)
		slices.Reverse(pairs)
		if isFull {
			rest.start = keyIn(pairs[0])
		}
	} else if isFull {
		rest.end = keyAfter(keyIn(pairs[len(pairs)-1]))
	}
	for _, pair := range pairs {
		if pair.Error == nil {
			rest.pairs = append(rest.pairs, pairOf(pair.Key, pair.Value, false))
		} else {
			spans = append(spans, span{rest.start, keyIn(pair), rest.pairs})
			rest = span{start: keyAfter(keyIn(pair)), end: rest.end}
		}
	}
	return append(spans, rest)
}
