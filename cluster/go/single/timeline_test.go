package single

import (
	"math"
	"testing"
)

// twoStretches paused at the clock 2500, and resumed 5 s after its beginning.
func twoStretches() timeline {
	times := timeline{{base: 1_800_000_000_000}}
	times.pause(2500)
	return append(times, stretch{first: times.last().end, base: 1_800_000_005_000})
}

func TestSmallTimestampsKeepTheirOrderAndComeBack(t *testing.T) {
	times, previous := twoStretches(), uint64(0)
	for small := uint64(1); small < 20_000; small++ {
		real := times.real(small)
		if real <= previous || times.small(real) != small {
			t.Fatalf("%d becomes %d after %d, and comes back as %d", small, real, previous, times.small(real))
		}
		previous = real
	}
	expect(t, times.real(11_999), uint64(1_800_000_000_011<<18+999))
	expect(t, times.real(12_007), uint64(1_800_000_005_000<<18+7))
}

func TestZeroAndTheHighestTimestampStay(t *testing.T) {
	for _, ts := range []uint64{0, math.MaxUint64} {
		expect(t, []uint64{twoStretches().real(ts), twoStretches().small(ts)}, []uint64{ts, ts})
	}
}

func TestOtherRealTimestampsAreRoundedDown(t *testing.T) {
	for real, small := range map[uint64]uint64{
		1_800_000_000_000<<18 - 1:    0,
		1_800_000_000_003<<18 + 4000: 3999,
		1_800_000_000_012 << 18:      11_999,
		1_800_000_005_000<<18 - 1:    11_999,
	} {
		expect(t, twoStretches().small(real), small)
	}
}
