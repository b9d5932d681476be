// Program bare_append appends to lists and reads them through client-go, as the workload `append` does, but without a
// harness: no deadlines, no records, no retries. benchmarks/bench_client_go.py builds it and compares the throughput.
//
// It prints "begun", and at its end how many transactions succeeded and how many were tried per second.
package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
)

const (
	keysInUse     = 8
	length        = 4 // operations in one transaction, at most
	appendsPerKey = 32
)

var (
	mu    sync.Mutex // for the next four
	inUse []int
	next  []int // the next element of each list
	ok    atomic.Int64
	all   atomic.Int64
	run   = fmt.Sprintf("qq/bare/%d/", time.Now().UnixNano())
)

type microOp struct{ key, element int } // element 0: a read

func main() {
	log.ReplaceGlobals(zap.NewNop(), nil)
	number := func(at int) float64 { value, _ := strconv.ParseFloat(os.Args[at], 64); return value }
	addresses, clients := strings.Split(os.Args[1], ","), int(number(2))
	warmUp, seconds := number(3), number(4)
	readShares := os.Args[5:] // of each client
	for key := range keysInUse {
		inUse, next = append(inUse, key), append(next, 1)
	}
	connections := make([]*txnkv.Client, clients)
	for i := range connections {
		client, err := txnkv.NewClient(addresses)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		connections[i] = client
	}
	fmt.Println("begun")
	begin := time.Now().Add(time.Duration(warmUp * float64(time.Second)))
	end := begin.Add(time.Duration(seconds * float64(time.Second)))
	var done sync.WaitGroup
	for i, client := range connections {
		share, _ := strconv.ParseFloat(readShares[i], 64)
		done.Go(func() {
			for now := time.Now(); now.Before(end); now = time.Now() {
				succeeded := transact(client, draw(rand.Float64() < share), fmt.Sprintf(`%d.%d`, i, all.Load()))
				if now.After(begin) {
					all.Add(1)
					if succeeded {
						ok.Add(1)
					}
				}
			}
		})
	}
	done.Wait()
	fmt.Println(float64(ok.Load())/seconds, float64(all.Load())/seconds)
}

// draw returns the operations of a transaction.
func draw(onlyReads bool) (operations []microOp) {
	mu.Lock()
	defer mu.Unlock()
	if onlyReads {
		for count := 1 + rand.Intn(length); count > 0; count-- {
			operations = append(operations, microOp{inUse[rand.Intn(keysInUse)], 0})
		}
		return operations
	}
	for count := rand.Intn(length); count >= 0; count-- {
		slot := rand.Intn(keysInUse)
		operation := microOp{key: inUse[slot]}
		if count == 0 || rand.Intn(2) == 0 {
			operation.element = next[operation.key]
			next[operation.key]++
			if operation.element == appendsPerKey {
				inUse[slot] = len(next)
				next = append(next, 1)
			}
		}
		operations = append(operations, operation)
	}
	rand.Shuffle(len(operations), func(i, j int) { operations[i], operations[j] = operations[j], operations[i] })
	return operations
}

// transact carries out the operations in an optimistic transaction; a list is JSON: [[1,2,3],"writer"].
func transact(client *txnkv.Client, operations []microOp, writer string) bool {
	ctx := context.Background()
	txn, err := client.Begin()
	if err != nil {
		return false
	}
	wrote := false
	for _, operation := range operations {
		key := fmt.Appendf(nil, "%s%d/%d", run, operation.key%4, operation.key)
		entry, err := txn.Get(ctx, key)
		if err != nil && !tikverr.IsErrNotFound(err) {
			_ = txn.Rollback()
			return false
		}
		if operation.element == 0 {
			continue
		}
		list := "[["
		if end := bytes.IndexByte(entry.Value, ']'); end > 0 {
			list = string(entry.Value[:end]) + ","
		}
		if err = txn.Set(key, fmt.Appendf(nil, `%s%d],"%s"]`, list, operation.element, writer)); err != nil {
			return false
		}
		wrote = true
	}
	if !wrote {
		return txn.Rollback() == nil
	}
	return txn.Commit(ctx) == nil
}
