package steps

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv/client-go/v2/tikvrpc"
)

// The steps that give all calls of a program extreme arguments (EDGES in harness/records/fuzz/steps.py).
const (
	longKeys   = "long-keys"
	nestedKeys = "nested-keys"
	longValues = "long-values"
	manyKeys   = "many-keys"
	noWait     = "no-wait"
	deadlines  = "short-deadlines"
	fallback   = "low-max-commit-ts"
)

const keyPadding = 3_400 // with the prefix and TiKV's encoding, a key stays below the 4 KB that old releases allow

// TiKV keeps a value of more than 255 bytes apart from its version, and client-go sends 16 KB in a request.
var valueSizes = []int{256, 255, 17_000}

// client-go gives async commit up for more than 256 keys, or more than 4 KB of them.
var extraKeys = []int{300, 30}

func isEdge(step Step) bool {
	return slices.Contains([]string{longKeys, nestedKeys, longValues, manyKeys, noWait, deadlines, fallback}, step.Call)
}

func (p Program) has(edge string) bool { return slices.Contains(p.Steps, Step{Call: edge}) }

// keyEnd returns the last part of a key. With nested keys, b is the very next key after a, and d begins with c.
func (p Program) keyEnd(name byte) (end string) {
	if p.has(longKeys) {
		end = strings.Repeat("k", keyPadding)
	}
	if p.has(nestedKeys) {
		return end + []string{"a", "a\x00", "c", "c" + strings.Repeat("\xff", 9)}[name-'a']
	}
	return end + string(name)
}

// value returns what the step with this number writes; 0 stands for the initial values.
func (p Program) value(number int) string {
	if p.has(longValues) {
		return padded(number)
	}
	return strconv.Itoa(number)
}

func padded(number int) string {
	return fmt.Sprintf("%-*d", valueSizes[number%len(valueSizes)], number)
}

// unpadded returns the number in a long value. Any other value stays, so the model reports one that has changed.
func unpadded(value string) string {
	if number, err := strconv.Atoi(strings.TrimRight(value, " ")); err == nil && number >= 0 && value == padded(number) {
		return strconv.Itoa(number)
	}
	return value
}

// moreKeys returns the keys that a transaction adds to its commit and its batch gets. They follow d, and are its own.
func (r *run) moreKeys(txn int) (keys [][]byte) {
	if r.program.has(manyKeys) {
		last := r.key('d')
		folder := last[:bytes.LastIndexByte(last, '/')]
		for i := range extraKeys[txn%len(extraKeys)] {
			keys = append(keys, fmt.Appendf(nil, "%s/z%d/%d", folder, txn, i))
		}
	}
	return keys
}

// sharpener returns a function that changes the arguments which client-go itself chooses for a transaction.
func (r *run) sharpener(txn int) func(*tikvrpc.Request, RequestInfo) {
	// Only one request gets a deadline: after each that passes, client-go waits longer, until it seems stuck.
	hurried := []string{"decision", "prewrite", "lock", "read"}[txn%4]
	isHurried := r.program.has(deadlines)
	return func(req *tikvrpc.Request, info RequestInfo) {
		if req.MaxExecutionDurationMs == 1 { // client-go uses the same request for the next attempt
			req.MaxExecutionDurationMs = 0
		}
		if isHurried && info.Name == hurried {
			req.MaxExecutionDurationMs = 1
			isHurried = false
		}
		// As if the store of c had seen a much later read: it alone falls back to a commit in two phases.
		if r.program.has(fallback) && req.Type == tikvrpc.CmdPrewrite && info.hasAll(r.keys("c")) {
			req.Prewrite().MaxCommitTs = info.StartTS
		}
	}
}
