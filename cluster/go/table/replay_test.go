package table

// Replays answers that TiKV v8.5.8 gave in one run of `table`, as they were and with planted errors.
// tests/checkers/table/test_replays.py has the transfers of that run, and judges the parts that this test decodes.

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/tipb/go-tipb"

	"quorumquake.invalid/client-go/protocol"
	"quorumquake.invalid/client-go/tikvtest"
)

const partsPath = "testdata/parts.jsonl.gz"

var update = flag.Bool("update", false, "write "+partsPath)

// recorded is one request of a select, and its answer. `Select` is the id of the operation.
type recorded struct {
	Select          int
	Query           Query
	Region          uint64
	Store           string
	Request, Answer []byte
}

// decoded is a line of the file of parts. `Planted` is empty for an answer as it was.
type decoded struct {
	Planted string `json:"planted"`
	Select  int    `json:"select"`
	Parts   []Part `json:"parts"`
}

// plant changes an answer if it suits, and reports whether it did.
type plant func(e *exchange, answer *coprocessor.Response) bool

var plants = []struct {
	name   string
	change plant
}{
	{"stale hit", func(e *exchange, answer *coprocessor.Response) bool {
		if e.query.Kind != "index" || e.query.Limit > 0 || e.query.Ranges[0][0] > -2 || e.offered == nil ||
			answer.IsCacheHit || !movesOnlyWithin(e.offered.answer.Data, answer.Data) {
			return false
		}
		*answer = coprocessor.Response{IsCacheHit: true}
		return true
	}},
	{"hit without an offer", func(e *exchange, answer *coprocessor.Response) bool {
		answer.IsCacheHit = true
		return e.offered == nil
	}},
	{"page that claims the rest", func(e *exchange, answer *coprocessor.Response) bool {
		isPage := answer.Range != nil && e.query.Kind == "index" && e.query.Limit == 0
		answer.Range = nil
		return isPage
	}},
	{"page without progress", func(e *exchange, answer *coprocessor.Response) bool {
		if answer.Range == nil || e.query.Desc {
			return false
		}
		answer.Range.End = answer.Range.Start
		return true
	}},
	{"swapped tasks", func(e *exchange, answer *coprocessor.Response) bool {
		if len(answer.BatchResponses) == 0 || e.query.Kind != "rows" {
			return false
		}
		answer.Data, answer.BatchResponses[0].Data = answer.BatchResponses[0].Data, answer.Data
		return true
	}},
	{"changed note", inRows("rows", func(rows []byte) []byte { rows[len(rows)-1]++; return rows })},
	{"changed sum", inRows("sum", func(rows []byte) []byte { rows[len(rows)-1] ^= 1; return rows })},
	{"cut rows", inRows("lookup", func(rows []byte) []byte { return rows[:len(rows)-1] })},
	{"doubled rows", inRows("lookup", func(rows []byte) []byte { return append(rows, rows...) })},
}

// movesOnlyWithin reports whether two answers of the index differ, but have the same total.
func movesOnlyWithin(old, new []byte) bool {
	total := func(data []byte) (sum int64) {
		entries, _, _ := decodeAnswer(data, entryTypes)
		for _, each := range entries {
			sum += each[0]
		}
		return sum
	}
	return !bytes.Equal(old, new) && total(old) == total(new)
}

// inRows changes the first chunk of datums in an answer to this kind of query, and drops all else.
func inRows(kind string, change func([]byte) []byte) plant {
	return func(e *exchange, answer *coprocessor.Response) bool {
		var found tipb.SelectResponse
		if found.Unmarshal(answer.Data) != nil || e.query.Kind != kind || e.query.Chunks || len(found.Chunks) == 0 {
			return false
		}
		changed := tipb.SelectResponse{Chunks: []tipb.Chunk{{RowsData: change(slices.Clone(found.Chunks[0].RowsData))}}}
		answer.Data = tikvtest.Surely(changed.Marshal())
		return true
	}
}

func unzipped(path string) []byte {
	return tikvtest.Surely(io.ReadAll(tikvtest.Surely(gzip.NewReader(bytes.NewReader(tikvtest.Surely(os.ReadFile(path)))))))
}

func taskOf(region uint64, ranges []*coprocessor.KeyRange) task {
	return task{region, tikvtest.Mapped(ranges, func(r *coprocessor.KeyRange) keyRange {
		return keyRange{string(r.Start), string(r.End)}
	})}
}

// replay decodes the selects. With a plant, it ends with the first select that the plant has changed.
func replay(t *testing.T, change plant) (selects []decoded) {
	var cache Cache
	var s *read
	isPlanted := false
	for line := range bytes.Lines(unzipped("testdata/exchanges.jsonl.gz")) {
		var each recorded
		var request coprocessor.Request
		var answer, changed coprocessor.Response
		tikvtest.WantEqual(t, json.Unmarshal(line, &each), nil)
		tikvtest.WantEqual(t, []error{request.Unmarshal(each.Request), answer.Unmarshal(each.Answer)}, make([]error, 2))
		if len(selects) == 0 || selects[len(selects)-1].Select != each.Select {
			if isPlanted {
				break
			}
			s = &read{query: each.Query, ts: request.StartTs, cache: &cache}
			selects = append(selects, decoded{Select: each.Select})
		}
		e := newExchange(&s.query, &cache, taskOf(each.Region, request.Ranges), s.ts, request.PagingSize)
		e.request.Tasks = request.Tasks
		// Send what the store has understood. The record omits fields with default values, which tipb writes.
		var plan tipb.DAGRequest
		tikvtest.WantEqual(t, plan.Unmarshal(request.Data), nil)
		request.Data = tikvtest.Surely(plan.Marshal())
		tikvtest.WantEqual(t, tikvtest.Surely(e.request.Marshal()), tikvtest.Surely(request.Marshal()))
		if _ = changed.Unmarshal(each.Answer); change != nil && change(e, &changed) {
			answer, isPlanted = changed, true
		}
		others := tikvtest.Mapped(request.Tasks, func(o *coprocessor.StoreBatchTask) task { return taskOf(o.RegionId, o.Ranges) })
		tikvtest.WantEqual(t, s.take(e, others, &answer, protocol.Source{Store: each.Store, ServedAs: "leader"}), nil)
		selects[len(selects)-1].Parts = s.parts
	}
	tikvtest.WantEqual(t, isPlanted, change != nil)
	return selects
}

func TestRecordedAnswersDecodeToTheStoredParts(t *testing.T) {
	all := replay(t, nil)
	for _, each := range plants {
		t.Run(each.name, func(t *testing.T) {
			selects := replay(t, each.change)
			last := selects[len(selects)-1]
			last.Planted = each.name
			all = append(all, last)
		})
	}
	var lines, zipped bytes.Buffer
	for _, each := range all {
		tikvtest.WantEqual(t, json.NewEncoder(&lines).Encode(each), nil)
	}
	if *update {
		writer := gzip.NewWriter(&zipped)
		tikvtest.Surely(writer.Write(lines.Bytes()))
		tikvtest.WantEqual(t, writer.Close(), nil)
		tikvtest.WantEqual(t, os.WriteFile(partsPath, zipped.Bytes(), 0o644), nil)
	}
	if !bytes.Equal(lines.Bytes(), unzipped(partsPath)) {
		t.Errorf("the parts differ from %s; if they should, run `go test ./table -update`", partsPath)
	}
}

func TestNoDamageOfAnAnswerEndsTheProgram(t *testing.T) {
	damaged := 0
	for line := range bytes.Lines(unzipped("testdata/exchanges.jsonl.gz")) {
		var each recorded
		var answer coprocessor.Response
		tikvtest.WantEqual(t, json.Unmarshal(line, &each), nil)
		tikvtest.WantEqual(t, answer.Unmarshal(each.Answer), nil)
		for at := range min(len(answer.Data), 60) {
			answer.Data[at] ^= 0xff
			if _, _, err := decodeAnswer(answer.Data, outputs[each.Query.Kind]); err != nil {
				damaged++
			}
			answer.Data[at] ^= 0xff
		}
	}
	tikvtest.WantEqual(t, damaged > 1000, true)
}

func TestDecimalsOfSeveralWordsAndNegativeOnes(t *testing.T) {
	// The example in MySQL's decimal.c, without its fraction: 1234567890 and its negative.
	for want, datum := range map[int64]string{
		1234567890: "\x06\x0a\x00\x81\x0d\xfb\x38\xd2", -1234567890: "\x06\x0a\x00\x7e\xf2\x04\xc7\x2d",
	} {
		in := &input{rest: []byte(datum)}
		tikvtest.WantEqual(t, in.datums([]columnType{decimal}), []int64{want})
		tikvtest.WantEqual(t, len(in.rest), 0)
	}
}
