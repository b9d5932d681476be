package steps

import (
	"bytes"
	"slices"
	"testing"
)

func TestExtremeKeysKeepTheirOrder(t *testing.T) {
	for _, edge := range []string{longKeys, nestedKeys, noWait} {
		r := &run{Interpreter: &Interpreter{}, program: Program{Steps: []Step{{Call: edge}, {Call: manyKeys}}}}
		keys := append(r.keys(allKeys), r.moreKeys(1)[0])
		if !slices.IsSortedFunc(keys, bytes.Compare) || len(slices.CompactFunc(keys, bytes.Equal)) != 5 {
			t.Errorf("%s: %.60q", edge, keys)
		}
	}
}

func TestALongValueThatHasChangedIsNotTakenForItsNumber(t *testing.T) {
	value := padded(7)
	if unpadded(value) != "7" || unpadded(value[:len(value)-1]) == "7" || unpadded(value+" ") == "7" {
		t.Fail()
	}
}
