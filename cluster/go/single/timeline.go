package single

import (
	"math"
	"slices"
)

// The first two are also in harness/records/fuzz/requests.py.
const (
	millisecondTS = 1000 // small timestamps in one millisecond
	skippedMS     = 10   // by a pause
	logicalBits   = 18
)

// stretch maps the small milliseconds from `first` up to `end` onto the real ones from `base`.
type stretch struct{ first, end, base uint64 }

func (s stretch) realEnd() uint64 { return s.base + s.end - s.first }

// timeline has the stretches of a program, the oldest first. The last one has the end 0 until a pause.
type timeline []stretch

func (t timeline) last() *stretch { return &t[len(t)-1] }

func (t timeline) isRunning() bool { return len(t) > 0 && t.last().end == 0 }

func (t timeline) pause(clock uint64) { t.last().end = clock/millisecondTS + skippedMS }

// real returns the timestamp that TiKV gets for a small one.
func (t timeline) real(small uint64) uint64 {
	if small == 0 || small == math.MaxUint64 {
		return small
	}
	ms := small / millisecondTS
	for _, s := range slices.Backward(t) {
		if ms >= s.first {
			return (s.base+ms-s.first)<<logicalBits + small%millisecondTS
		}
	}
	return 0
}

// small returns the highest small timestamp that is not later than a real one.
func (t timeline) small(real uint64) uint64 {
	if real == math.MaxUint64 {
		return real
	}
	ms, logical := real>>logicalBits, real%(1<<logicalBits)
	for _, s := range slices.Backward(t) {
		if s.end != 0 && ms >= s.realEnd() {
			return s.end*millisecondTS - 1
		}
		if ms >= s.base {
			return (s.first+ms-s.base)*millisecondTS + min(logical, millisecondTS-1)
		}
	}
	return 0
}
