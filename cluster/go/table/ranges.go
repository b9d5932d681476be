package table

import "github.com/pingcap/kvproto/pkg/coprocessor"

const afterAll = "u" // follows all keys of tables

type keyRange struct{ start, end string }

// keyRanges ascend, and do not overlap.
type keyRanges []keyRange

// within returns the parts of the ranges from `start` to before `end`.
func (all keyRanges) within(start, end string) (found keyRanges) {
	for _, each := range all {
		if part := (keyRange{max(each.start, start), min(each.end, end)}); part.start < part.end {
			found = append(found, part)
		}
	}
	return found
}

// without returns the parts of the ranges outside of a span.
func (all keyRanges) without(span keyRange) keyRanges {
	return append(all.within("", span.start), all.within(span.end, afterAll)...)
}

// span returns the smallest range that has them all.
func (all keyRanges) span() keyRange { return keyRange{all[0].start, all[len(all)-1].end} }

func (all keyRanges) encoded() (ranges []*coprocessor.KeyRange) {
	for _, each := range all {
		ranges = append(ranges, &coprocessor.KeyRange{Start: []byte(each.start), End: []byte(each.end)})
	}
	return ranges
}
