package steps

import "testing"

func TestAFindingShowsOnlyIfTheSameAnswersAreStillWrong(t *testing.T) {
	steps := []Step{{1, "put", "a", ""}, {1, "commit", "", "async"}, {0, "get", "a", ""}}
	run := func(commitTS, readTS uint64, committed int64, value string) []Outcome {
		return []Outcome{
			{Status: "ok", StartTS: 1},
			{Status: "ok", StartTS: 1, TS: commitTS, Ended: committed},
			{Status: "ok", TS: readTS, Began: 50, Values: [][2]string{{"a", value}}},
		}
	}
	found := run(5, 5, 40, "0") // the read misses a commit at its own timestamp
	for name, each := range map[string]struct {
		again []Outcome
		shows bool
	}{
		"later timestamps in the same order": {run(20, 30, 45, "0"), true},
		"the commit lies above the read":     {run(31, 30, 40, "0"), false},
		"the commit had not returned":        {run(20, 30, 60, "0"), false},
		"the read has the new value":         {run(20, 30, 40, "1"), false},
	} {
		if alike(steps, found, each.again, []int{3}) != each.shows {
			t.Errorf("%s: want %v", name, each.shows)
		}
	}
}
