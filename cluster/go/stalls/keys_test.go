package stalls

import (
	"math/rand/v2"
	"testing"
)

func TestARouteHasExactlyTheKeysOfItsRegion(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	some := func(most int) (drawn []byte) {
		for range random.IntN(most + 1) {
			drawn = append(drawn, "\x00\x00\x00x\xf8\xff"[random.IntN(6)])
		}
		return drawn
	}
	has := func(start, end, key []byte) bool {
		return string(start) <= string(key) && (len(end) == 0 || string(key) < string(end))
	}
	for _, k := range []keyspace{{}, {nil, true}, {[]byte("x\x00\x00\xff"), false}, {[]byte("r\x00\x00\x00"), true}} {
		for range 50_000 {
			stem := some(10)
			near := func() []byte { return append([]byte(string(stem)), some(2)...) }
			border := func() []byte { // whole or cut, and perhaps with more bytes
				whole := k.border(k.full(near()))
				return append(whole[:min(len(whole), random.IntN(30))], some(2)...)
			}
			from, to, key := border(), border(), near()
			start, end, hasKeys := k.clip(from, to)
			if len(key) > 0 && has(from, to, k.border(k.full(key))) != (hasKeys && has(start, end, key)) {
				t.Fatalf("%q..%q became %q..%q, which is wrong for %q", from, to, start, end, key)
			}
		}
	}
}
