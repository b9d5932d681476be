// Ledger is a small program on client-go that takes part in a run:
//
//	go build -C examples/ledger
//	quorumquake run bank --cluster docker --nemesis partition,kill --prepare 'examples/ledger/ledger prepare' \
//	    --load 'examples/ledger/ledger load' --verify 'examples/ledger/ledger check'
//
// Each transfer changes two balances and adds an entry. The check requires that the entries explain all balances, and
// that each acknowledged transfer has its entry.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	mathrand "math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap/zapcore"
)

const (
	accounts = 20
	opening  = 1000
	clients  = 2

	exitBroken    = 1
	exitUndecided = 125 // quorumquake tries again, and never blames the cluster
)

var (
	errBroken = errors.New("the ledger is broken")

	// Each run has its own folder, which all its commands share, and its own keys.
	scratch      = os.Getenv("QUORUMQUAKE_SCRATCH")
	acknowledged = filepath.Join(scratch, "acknowledged")
	prefix       = "ledger/" + filepath.Base(scratch) + "/"
)

func main() {
	commands := map[string]func(context.Context, *txnkv.Client) error{"prepare": prepare, "load": load, "check": check}
	if len(os.Args) != 2 || commands[os.Args[1]] == nil || scratch == "" {
		fmt.Println("usage, as a command of quorumquake: ledger prepare|load|check")
		os.Exit(exitUndecided)
	}
	log.SetLevel(zapcore.FatalLevel)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	client, err := txnkv.NewClient(strings.Split(os.Getenv("QUORUMQUAKE_PD"), ","))
	if err == nil {
		err = commands[os.Args[1]](ctx, client)
	}
	if err != nil {
		fmt.Println(err)
		if errors.Is(err, errBroken) {
			os.Exit(exitBroken)
		}
		os.Exit(exitUndecided)
	}
}

func account(number int) []byte { return fmt.Appendf(nil, "%saccount/%02d", prefix, number) }

func prepare(ctx context.Context, client *txnkv.Client) error {
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	for number := range accounts {
		if err := txn.Set(account(number), []byte(strconv.Itoa(opening))); err != nil {
			return err
		}
	}
	return txn.Commit(ctx)
}

// load transfers until it gets SIGTERM. Faults cause errors, so no error of a transfer ends it.
func load(ctx context.Context, client *txnkv.Client) error {
	file, err := os.OpenFile(acknowledged, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	var done, failed atomic.Int64
	var group sync.WaitGroup
	for range clients {
		group.Go(func() {
			for ctx.Err() == nil {
				id := rand.Text()
				if transfer(ctx, client, id) != nil {
					failed.Add(1) // it may still have committed
				} else if _, err := fmt.Fprintln(file, id); err == nil {
					done.Add(1)
				}
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
	group.Wait()
	fmt.Printf("%d transfers acknowledged, %d failed or unknown\n", done.Load(), failed.Load())
	return nil
}

func transfer(ctx context.Context, client *txnkv.Client, id string) error {
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	defer txn.Rollback() // does nothing after a commit
	from, amount := mathrand.N(accounts), 1+mathrand.N(10)
	to := (from + 1 + mathrand.N(accounts-1)) % accounts
	for number, change := range map[int]int{from: -amount, to: amount} {
		stored, err := txn.Get(ctx, account(number))
		if err != nil {
			return err
		}
		balance, err := strconv.Atoi(string(stored.Value))
		if err != nil {
			return err
		}
		if err := txn.Set(account(number), []byte(strconv.Itoa(balance+change))); err != nil {
			return err
		}
	}
	if err := txn.Set([]byte(prefix+"entry/"+id), fmt.Appendf(nil, "%d %d %d", from, to, amount)); err != nil {
		return err
	}
	return txn.Commit(ctx)
}

func check(_ context.Context, client *txnkv.Client) error {
	ids, err := os.ReadFile(acknowledged)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	stored, err := readAll(client)
	if err != nil {
		return err
	}
	for id := range strings.FieldsSeq(string(ids)) {
		if stored[prefix+"entry/"+id] == "" {
			return fmt.Errorf("%w: the acknowledged transfer %s is lost", errBroken, id)
		}
	}
	changes := map[int]int{}
	for key, value := range stored {
		if strings.HasPrefix(key, prefix+"entry/") {
			var from, to, amount int
			if _, err := fmt.Sscan(value, &from, &to, &amount); err != nil {
				return fmt.Errorf("%w: %s has %q", errBroken, key, value)
			}
			changes[from] -= amount
			changes[to] += amount
		}
	}
	for number := range accounts {
		if has, due := stored[string(account(number))], strconv.Itoa(opening+changes[number]); has != due {
			return fmt.Errorf("%w: account %d has %q, and its entries give %s", errBroken, number, has, due)
		}
	}
	fmt.Printf("%d entries explain all balances, and none is lost\n", len(stored)-accounts)
	return nil
}

// readAll returns the keys of the ledger from one snapshot.
func readAll(client *txnkv.Client) (map[string]string, error) {
	txn, err := client.Begin()
	if err != nil {
		return nil, err
	}
	defer txn.Rollback()
	stored := map[string]string{}
	keys, err := txn.Iter([]byte(prefix), []byte(prefix+"\xff"))
	for ; err == nil && keys.Valid(); err = keys.Next() {
		stored[string(keys.Key())] = string(keys.Value())
	}
	return stored, err
}
