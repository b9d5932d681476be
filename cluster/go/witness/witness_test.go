package witness

import (
	"errors"
	"fmt"
	"math/rand"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// store is a TiKV that knows which keys of one transaction are locked, and whether the transaction is committed.
type store struct {
	locked    map[string]bool
	keys      []string
	committed bool
}

func (s *store) apply(req any) {
	switch r := req.(type) {
	case *kvrpcpb.CommitRequest:
		s.committed = true
	case *kvrpcpb.PrewriteRequest:
		s.committed = s.committed || r.TryOnePc
		for _, mutation := range r.Mutations {
			s.locked[string(mutation.Key)] = true
		}
		s.committed = s.committed || (r.UseAsyncCommit && len(s.locked) == len(s.keys))
	}
}

// handle answers a request: it carries it out or not, and its answer may get lost.
func (s *store) handle(random *rand.Rand, req any) (*tikvrpc.Response, error) {
	prewrite, isPrewrite := req.(*kvrpcpb.PrewriteRequest)
	response := &tikvrpc.Response{}
	var region *errorpb.Error
	var key *kvrpcpb.KeyError
	lost := false
	switch random.Intn(8) {
	case 0:
		key = &kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{}}
	case 1:
		region = &errorpb.Error{NotLeader: &errorpb.NotLeader{}}
	case 2: // the old leader does not know what became of the write
		region = &errorpb.Error{StaleCommand: &errorpb.StaleCommand{}}
		if random.Intn(2) == 0 {
			s.apply(req)
		}
	case 3:
		lost = true
	case 4:
		lost = true
		s.apply(req)
	default:
		s.apply(req)
	}
	if isPrewrite {
		answer := &kvrpcpb.PrewriteResponse{RegionError: region}
		if key != nil {
			answer.Errors = []*kvrpcpb.KeyError{key}
		} else if region == nil && prewrite.TryOnePc {
			answer.OnePcCommitTs = 7
		} else if region == nil && prewrite.UseAsyncCommit {
			answer.MinCommitTs = 7
		}
		response.Resp = answer
	} else {
		response.Resp = &kvrpcpb.CommitResponse{RegionError: region, Error: key}
	}
	if lost {
		return nil, errors.New("connection reset")
	}
	return response, nil
}

// requests returns what a client sends, in an order that client-go may not even use.
func (s *store) requests(random *rand.Rand) (sent []any) {
	mode := random.Intn(3)
	for len(sent) < 1+random.Intn(6) {
		batch := s.keys[random.Intn(len(s.keys)):]
		prewrite := &kvrpcpb.PrewriteRequest{PrimaryLock: []byte(s.keys[0])}
		switch mode {
		case 1:
			prewrite.TryOnePc = true
			batch = s.keys
		case 2:
			prewrite.UseAsyncCommit = true
		}
		for _, key := range batch {
			prewrite.Mutations = append(prewrite.Mutations, &kvrpcpb.Mutation{Key: []byte(key)})
		}
		if len(batch) == len(s.keys) {
			for _, key := range s.keys[1:] {
				prewrite.Secondaries = append(prewrite.Secondaries, []byte(key))
			}
		}
		sent = append(sent, prewrite)
	}
	if mode == 0 && random.Intn(2) == 0 {
		sent = append(sent, &kvrpcpb.CommitRequest{})
	}
	return sent
}

func TestACommittedTransactionIsNeverReportedAsFailed(t *testing.T) {
	counts := map[string]int{}
	for seed := range int64(20000) {
		random := rand.New(rand.NewSource(seed))
		server := &store{locked: map[string]bool{}}
		for number := 0; number <= random.Intn(3); number++ {
			server.keys = append(server.keys, fmt.Sprint("key", number))
		}
		w := &Witness{}
		send := w.Wrap(func(_ string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
			return server.handle(random, req.Req)
		})
		for _, req := range server.requests(random) {
			_, _ = send("kv1", &tikvrpc.Request{Req: req})
		}
		if server.committed && !w.MayHaveCommitted() {
			t.Fatalf("seed %d: the transaction is committed", seed)
		}
		counts[fmt.Sprint(server.committed, w.MayHaveCommitted())]++
	}
	if counts["false false"] < 5000 || counts["true true"] < 5000 {
		t.Fatalf("the witness must tell the cases apart: %v", counts)
	}
}

func TestAPrewriteThatFellBackCommitsNothing(t *testing.T) {
	for _, req := range []*kvrpcpb.PrewriteRequest{{TryOnePc: true}, {UseAsyncCommit: true}} {
		req.PrimaryLock = []byte("key")
		req.Mutations = []*kvrpcpb.Mutation{{Key: []byte("key")}}
		w := &Witness{}
		send := w.Wrap(func(string, *tikvrpc.Request) (*tikvrpc.Response, error) {
			return &tikvrpc.Response{Resp: &kvrpcpb.PrewriteResponse{}}, nil
		})
		_, _ = send("kv1", &tikvrpc.Request{Req: req})
		if w.MayHaveCommitted() {
			t.Fatalf("%v", req)
		}
	}
}

func TestReadsAreServedAsTheLastAttemptSays(t *testing.T) {
	req := &tikvrpc.Request{Type: tikvrpc.CmdGet, Req: &kvrpcpb.GetRequest{}}
	req.StaleRead = true
	leads := false
	w := &Witness{Leads: func(*tikvrpc.Request) bool { return leads }}
	send := w.Wrap(func(store string, _ *tikvrpc.Request) (*tikvrpc.Response, error) {
		answer := &kvrpcpb.GetResponse{}
		if store == "kv1" {
			answer.RegionError = &errorpb.Error{DataIsNotReady: &errorpb.DataIsNotReady{}}
		}
		return &tikvrpc.Response{Resp: answer}, nil
	})
	_, _ = send("kv1", req)
	req.StaleRead = false
	_, _ = send("kv2", req)
	req.ReplicaRead = true
	_, _ = send("kv3", req)
	leads = true // no follower is available
	_, _ = send("kv2", req)
	if got := fmt.Sprint(w.TakeReads(), w.TakeReads()); got != "[{kv2 leader} {kv3 follower} {kv2 leader}] []" {
		t.Fatal(got)
	}
}
