package main

import (
	"io"
	"strings"
	"testing"
)

const valid = `{"index":0,"time":10,"process":3,"type":"invoke","f":"txn","value":[["r",1,null],["append",1,5]]}
{"index":1,"time":20,"process":3,"type":"ok","f":"txn","value":[["r",1,[2,31]],["append",1,5]],"node":"n1","ext":{"a":[1]}}
{"index":2,"time":20,"process":"nemesis","type":"info","f":"kill","value":{"b":0.5}}
`

func isRead(text string) bool {
	all := newEntries(encoders["list-append"](json), json)
	return all.readAll(strings.NewReader(text), 0, io.Discard) == nil && all.chunk.end == int64(len(text))
}

func TestAValidHistoryIsRead(t *testing.T) {
	for _, text := range []string{valid, strings.TrimSuffix(valid, "\n"), strings.ReplaceAll(valid, ",", " , ")} {
		if !isRead(text) {
			t.Error(text)
		}
	}
}

// Python would refuse each of these, or give it another meaning than its text suggests.
func TestOneWrongTokenIsRefused(t *testing.T) {
	numbers := []string{"", "020", "-0", "-1", "+20", "20.0", "2e1", "0x14", "2 0", "20,", "9223372036854775808",
		"99999999999999999999999", `"20"`, "null", "true", "[20]", "NaN"}
	strange := []string{"", `"\u0041"`, "\"\x01\"", "\"\xff\"", "\"\xed\xa0\x80\"", `"a`, `a"`, "'a'", "true", "1.5", "{}", "[]",
		"01", "-0", "4611686018427387904", "1 2", "1,", ",1", "nul", "nulls"}
	for old, wrong := range map[string][]string{
		`"index":1`:      {`"index":01`, `"index":2`, `"index":null`, `"index":"1"`, `"index":1.0`, `"Index":1`, `index:1`, `"index"1`},
		`20,"process":3`: numbers,
		`3,"type":"ok"`:  {"03", "-3", "4", "3.0", `"3"`, "null", `"other"`, "nemesis"},
		`"ok"`:           {`"OK"`, `"ok `, "ok", "null", `"fail" "`, `"invoke"`, `"\u006fk"`},
		`31`:             strange,
		`[2,31]`:         {"[2,31", "2,31]", "[2 31]", "[2,,31]", "[2,31,]", "[,2]", "[2,[31]]", "{2,31}", "5", `"a"`},
		`"r",1,[`:        {`"r",2,[`, `"r",1.0,[`, `"r",true,[`, `"R",1,[`, `"w",1,[`, `"r",1,1,[`, `"r",[`, `r,1,[`},
		`10,"process"`:   {"21"},
		`"node":"n1"`:    {`"node":"n1","node":"n1"`, `"time":20`, `"type":"ok"`, `"process":3`},
		`"n1"`:           {"1", "[]", "{}", "n1", `"n1`, "\"\n\""},
		`{"a":[1]}`:      {"[]", `"a"`, `{"a":}`, `{"a":[1}`, `{"a":[1]`, `{a:[1]}`, `{"a":[01]}`, `{"a":1e999}`, `{"a":"\ud800"}`, `{"a":"\x"}`, `{"a":.5}`, `{"a":5.}`, `{"a",1}`},
		`"ext":`:         {`"node":`, `"f":`, `"more":`, `"value":`},
		`"info"`:         {`"ok"`, `"invoke"`},
		`"nemesis"`:      {`"Nemesis"`, `"nemesis `, "-1"},
		"0.5}}":          {"0.5}", "0.5}}}", "0.5}},", "0.5}} {}", "0.5}}\r", "0.5}}\n\n", "0.5}}\x00"},
	} {
		rest := old
		if at := strings.IndexByte(old, ','); at > 0 && old[0] <= '9' && old[0] >= '0' { // only the number is replaced
			rest = old[:at]
		}
		for _, each := range wrong {
			text := strings.Replace(valid, old, each+strings.TrimPrefix(old, rest), 1)
			if text == valid {
				t.Errorf("%q is not in the history", old)
			}
			if isRead(text) {
				t.Errorf("%q instead of %q was accepted", each, rest)
			}
		}
	}
}
