// Package stalls sends single requests to single servers, without routing and without retries. It reads one request in
// JSON from each line, carries them out at the same time, and writes each reply on a line. The other end is
// cluster/tikv/clients/client_go/stalls.py, and cluster/api/stalls.py says what the requests do.
package stalls

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	"quorumquake.invalid/client-go/access"
)

// setup is the first line. It has what would otherwise need an answer of PD.
type setup struct {
	ClusterID uint64 `json:"cluster_id"`
	Prefix    []byte `json:"prefix"` // of all keys of the keyspace
}

type request struct {
	ID      uint64   `json:"id"`
	Op      string   `json:"op"`
	LimitMS uint64   `json:"limit_ms"`
	Address string   `json:"address"`
	Replica replica  `json:"replica"`
	Start   []byte   `json:"start"`
	End     []byte   `json:"end"`
	Key     []byte   `json:"key"`
	TS      uint64   `json:"ts"`
	Lock    []byte   `json:"lock"`
	Members []string `json:"members"`
}

type replica struct {
	Store  uint64    `json:"store"`
	Region uint64    `json:"region"`
	Peer   uint64    `json:"peer"`
	Epoch  [2]uint64 `json:"epoch"` // the versions of the range and of the members
}

type reply struct {
	ID        uint64       `json:"id"`
	Outcome   string       `json:"outcome"`
	Error     string       `json:"error,omitempty"`
	Leader    uint64       `json:"leader,omitempty"` // the id of a store, or of a member of PD
	TS        uint64       `json:"ts,omitempty"`
	SilentMS  uint64       `json:"silent_ms,omitempty"`
	IsPaused  bool         `json:"is_paused,omitempty"`
	Lock      *metLock     `json:"lock,omitempty"`
	LockState string       `json:"lock_state,omitempty"`
	Regions   []regionView `json:"regions,omitempty"`
	Stores    []storeView  `json:"stores,omitempty"`
	Member    *memberView  `json:"member,omitempty"`
	Records   *recordsView `json:"records,omitempty"`
}

// call is a request, with the connection to its server.
type call struct {
	request
	keyspace
	clusterID uint64
	conn      *grpc.ClientConn
	anyRole   bool // a follower may serve the request
}

var operations = map[string]func(call, context.Context) reply{
	"routes":      call.routes,
	"timestamp":   call.timestamp,
	"member":      call.member,
	"ping":        call.ping,
	"write":       call.write,
	"read":        call.readOnReplica,
	"lock":        withoutRaw(call.lock),
	"oldest-lock": withoutRaw(call.oldestLock),
	"resolved-ts": withoutRaw(call.resolvedTS),
	"safe-ts":     withoutRaw(call.safeTS),
	"records":     withoutRaw(call.records),
}

func withoutRaw(operation func(call, context.Context) reply) func(call, context.Context) reply {
	return func(c call, ctx context.Context) reply {
		if c.isRaw {
			return reply{Outcome: unsupported, Error: "raw keys have no transactions"}
		}
		return operation(c, ctx)
	}
}

// Serve answers requests until the input ends. An error is a failure of the harness, and never one of a server.
func Serve(in io.Reader, out io.Writer, pd []string, settings access.Settings) error {
	input, output := json.NewDecoder(in), json.NewEncoder(out)
	var given setup
	if err := input.Decode(&given); err != nil {
		return err
	}
	locks := &resolver{settings: settings}
	locks.renew(pd) // now, because a client connects slowly under faults
	conns := map[string]*grpc.ClientConn{}
	var writing sync.Mutex
	for {
		c := call{keyspace: keyspace{given.Prefix, settings.Raw}, clusterID: given.ClusterID}
		err := input.Decode(&c.request)
		operation := operations[c.Op]
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case c.Op == "resolve":
			operation = locks.resolve
		case operation == nil:
			return fmt.Errorf("the probe %q is unknown", c.Op)
		case conns[c.Address] == nil:
			if conns[c.Address], err = access.DialEagerly(c.Address); err != nil {
				return err
			}
		}
		c.conn = conns[c.Address]
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(c.LimitMS)*time.Millisecond)
			defer cancel()
			answer := operation(c, ctx)
			answer.ID = c.ID
			writing.Lock()
			defer writing.Unlock()
			_ = output.Encode(answer) // if the harness is gone, the input ends too
		}()
	}
}
