package stalls

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/util/codec"
)

const groupBytes = 8 // in an encoded key, a marker follows each group

// keyspace converts between a client's key, the full key of a request, and the encoded key of a region's border.
type keyspace struct {
	prefix []byte // empty with API version 1
	isRaw  bool
}

func (k keyspace) full(key []byte) []byte { return slices.Concat(k.prefix, key) }

// fullEnd converts the end of a range. An empty one is the end of the keyspace.
func (k keyspace) fullEnd(end []byte) []byte {
	if len(end) == 0 && len(k.prefix) > 0 {
		return kv.PrefixNextKey(k.prefix)
	}
	return k.full(end)
}

func (k keyspace) encodesKeys() bool { return !k.isRaw || len(k.prefix) > 0 }

// border encodes a full key. An empty one stays empty.
func (k keyspace) border(full []byte) []byte {
	if len(full) == 0 || !k.encodesKeys() {
		return full
	}
	return codec.EncodeBytes(nil, full)
}

// firstFrom returns the first full key at or after a border. A border can be any bytes, such as a key with a timestamp.
func (k keyspace) firstFrom(border []byte) []byte {
	if !k.encodesKeys() {
		return border
	}
	var key []byte
	for group := range slices.Chunk(border, groupBytes+1) {
		key = append(key, group[:min(len(group), groupBytes)]...)
	}
	reaches := func(length int) bool { return bytes.Compare(codec.EncodeBytes(nil, key[:length]), border) >= 0 }
	return key[:sort.Search(len(key), reaches)]
}

// clip returns the range of clients' keys between two borders, and whether it has any key.
func (k keyspace) clip(from, to []byte) (start, end []byte, hasKeys bool) {
	start, end = k.firstFrom(from), k.firstFrom(to)
	if bytes.Compare(start, k.prefix) < 0 {
		start = k.prefix
	}
	if !bytes.HasPrefix(start, k.prefix) || (len(to) > 0 && bytes.Compare(end, start) <= 0) {
		return nil, nil, false
	}
	if !bytes.HasPrefix(end, k.prefix) {
		end = k.prefix
	}
	return start[len(k.prefix):], end[len(k.prefix):], true
}
