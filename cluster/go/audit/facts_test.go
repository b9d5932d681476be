package audit

import (
	"encoding/json"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/tikvtest"
)

// examplesPath has the facts of all accusations in these tests. Python's tests judge them by the rules of the check.
const examplesPath = "testdata/accusations.jsonl"

var (
	update   = flag.Bool("update", false, "write "+examplesPath)
	examples []string
)

func TestMain(m *testing.M) {
	if flag.Parse(); !*update {
		examples = slices.Collect(strings.Lines(string(tikvtest.Surely(os.ReadFile(examplesPath)))))
	}
	if m.Run(); *update {
		slices.Sort(examples)
		if err := os.WriteFile(examplesPath, []byte(strings.Join(slices.Compact(examples), "")), 0o644); err != nil {
			panic(err)
		}
	}
}

// expectExample expects that the examples have these facts, as the harness receives them.
func expectExample(t *testing.T, kind string, facts any) {
	t.Helper()
	received, _, err := msgp.ReadIntfBytes(tikvtest.Surely(msgp.AppendIntf(nil, facts)))
	tikvtest.WantEqual(t, err, nil)
	line := string(tikvtest.Surely(json.Marshal([]any{kind, received}))) + "\n"
	if *update {
		examples = append(examples, line)
	} else if !slices.Contains(examples, line) {
		t.Errorf("%s lacks this line; run `go test ./audit -update`: %s", examplesPath, line)
	}
}

func TestLongValuesDifferInTheFactsAsTheyDo(t *testing.T) {
	long := strings.Repeat("v", 1<<20)
	one, other := valueFact([]byte(long+"1")).(string), valueFact([]byte(long+"2")).(string)
	if one == other || len(one) > 3*shownBytes {
		t.Errorf("%.200s and %.200s", one, other)
	}
}
