package single

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

var terms = translator{[]byte("p/"), twoStretches()}

func TestARequestGetsRealKeysValuesAndTimestamps(t *testing.T) {
	request := &kvrpcpb.PrewriteRequest{}
	err := terms.fill(request, parse(`{"context": {"resolved_locks": [5], "isolation_level": "RC"}, "lock_ttl": 100,
		"mutations": [{"op": "Insert", "key": "a", "value": "v+"}], "secondaries": ["b"], "start_version": 1001,
		"max_commit_ts": 18446744073709551615, "for_update_ts_constraints": [{"index": 1, "expected_for_update_ts": 7}]}`))
	expect(t, err, nil)
	long := []byte("v+" + strings.Repeat(".", 298))
	expect(t, request, &kvrpcpb.PrewriteRequest{
		Context:      &kvrpcpb.Context{ResolvedLocks: []uint64{terms.times.real(5)}, IsolationLevel: kvrpcpb.IsolationLevel_RC},
		LockTtl:      100,
		Mutations:    []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_Insert, Key: []byte("p/a"), Value: long}},
		Secondaries:  [][]byte{[]byte("p/b")},
		StartVersion: terms.times.real(1001),
		MaxCommitTs:  1<<64 - 1,
		ForUpdateTsConstraints: []*kvrpcpb.PrewriteRequest_ForUpdateTSConstraint{
			{Index: 1, ExpectedForUpdateTs: terms.times.real(7)},
		},
	})
}

func TestABadRequestIsAnErrorThatNamesTheField(t *testing.T) {
	for given, name := range map[string]string{
		`{"lock_time": 1}`:                 "lock_time",
		`{"lock_ttl": -1}`:                 "lock_ttl",
		`{"primary_lock": ["a"]}`:          "primary_lock",
		`{"mutations": [{"op": "Twist"}]}`: "op",
		`{"try_one_pc": null}`:             "try_one_pc",
	} {
		expectError(t, terms.fill(&kvrpcpb.PrewriteRequest{}, parse(given)), name)
	}
}

func TestAnAnswerLosesDefaultsAndStatisticsButNoPlaces(t *testing.T) {
	ts := terms.times.real(12_001)
	answer := &kvrpcpb.PessimisticLockResponse{
		Errors: []*kvrpcpb.KeyError{
			{Locked: &kvrpcpb.LockInfo{Key: []byte("p/a"), PrimaryLock: []byte("q"), LockVersion: ts, MinCommitTs: 9, LockTtl: 9}},
			{Deadlock: &kvrpcpb.Deadlock{DeadlockKeyHash: 77}, Abort: fmt.Sprint("at ", ts)},
		},
		Values:        [][]byte{nil, padded("v+"), padded("v+")[:299], {0}},
		Results:       []*kvrpcpb.PessimisticLockKeyResult{{}, {Type: kvrpcpb.PessimisticLockKeyResultType_LockResultFailed}},
		ExecDetailsV2: &kvrpcpb.ExecDetailsV2{},
	}
	expectJSON(t, terms.describe(answer), `{"errors": [
		{"locked": {"key": "a", "primary_lock": "?71", "lock_version": 12001, "lock_ttl": 9}},
		{"deadlock": {}, "abort": "at 12001"}],
		"values": ["", "v+", "?762b`+strings.Repeat("2e", 297)+`", "?00"], "results": [{}, {"type": "LockResultFailed"}]}`)
}

func TestAnUnknownFieldKeepsOnlyWhatIsTheSameOnEachCluster(t *testing.T) {
	ts := string(binary.AppendUvarint(nil, terms.times.real(12_001)))
	for wire, want := range map[string]string{
		"\x62\x05\x0a\x03p/a":         `{"#12": {"#1": "a"}}`, // master's txn_lock_not_found
		"\x6a\x07\x0a\x03p/a\x20\x02": `{"#13": {"#1": "a", "#4": true}}`,
		"\x62\x03p/a\x62\x03p/b":      `{"#12": ["a", "b"]}`,
		"\x78" + ts:                   `{"#15": 12001}`,
		"\x78\x07":                    `{"#15": true}`, // it may be a statistic
		"\x78" + ts[:8] + "\x7f":      `{"#15": true}`, // or a hash
		"\x7912345678\x751234":        `{"#14": true, "#15": true}`,
		"\x62\x05\x0a\x03q/a":         `{"#12": true}`,
		"\x62\x02\x0a\x7f":            `{"#12": true}`,
		"\x62\x00":                    `{"#12": true}`,
		"\xa2\x06\x05\x0a\x03p/a":     `{}`, // debug_info
	} {
		failure := &kvrpcpb.KeyError{}
		expect(t, failure.Unmarshal([]byte(wire)), nil)
		expectJSON(t, terms.describe(&kvrpcpb.CommitResponse{Error: failure}), `{"error": `+want+`}`)
	}
}

// A newer kvproto may add a timestamp whose name does not show that.
func TestEachNumberIsATimestampOrKnownToBeNone(t *testing.T) {
	const others = " lock_ttl advise_lock_ttl ttl ttls txn_size txn_file_chunks generation total_kvs versions_to_last_change "
	seen := map[reflect.Type]bool{}
	var visit func(kind reflect.Type)
	visit = func(kind reflect.Type) {
		seen[kind] = true
		for name, f := range fieldsOf(kind) {
			part := kind.Field(f.index).Type
			for part.Kind() == reflect.Pointer || part.Kind() == reflect.Slice {
				part = part.Elem()
			}
			switch {
			case f.isDropped || name == "context" || name == "region_error":
			case part.Kind() == reflect.Struct && !seen[part]:
				visit(part)
			case part.Kind() == reflect.Uint64 && f.isTimestamp == strings.Contains(others, " "+name+" "):
				t.Errorf("is %s of %s a timestamp?", name, kind)
			}
		}
	}
	for method, types := range signatures {
		if strings.HasPrefix(types[0].String(), "kvrpcpb.") && strings.Contains("Kv KV Ra Mv Br", method[:2]) && method != "KvGC" {
			visit(types[0])
			visit(types[1])
		}
	}
	expect(t, seen[reflect.TypeFor[kvrpcpb.MvccWrite]()], true)
}

func TestKeysAreEncodedInGroups(t *testing.T) {
	expect(t, string(encoded([]byte("abc"))), "abc\x00\x00\x00\x00\x00\xfa")
	expect(t, string(encoded([]byte("12345678"))), "12345678\xff\x00\x00\x00\x00\x00\x00\x00\x00\xf7")
}
