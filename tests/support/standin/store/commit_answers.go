package main

import (
	"sync"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// commitAnswers are standin.stale-commits and standin.lost-answers. With a number N, the store applies the commit of
// every Nth transaction, and answers it and all its retries with StaleCommand, or not at all. A TiKV whose leadership
// ends while it replicates a commit does the first once.
type commitAnswers struct{ stale, lost int }

var (
	spoiled     commitAnswers
	numbersLock sync.Mutex
	numbers     = map[uint64]int{} // of the transactions by their start_ts, from 1
)

func numberOf(startTS uint64) int {
	numbersLock.Lock()
	defer numbersLock.Unlock()
	if numbers[startTS] == 0 {
		next := len(numbers) + 1
		numbers[startTS] = next
	}
	return numbers[startTS]
}

// spoilAnswers returns a stream of requests, as client-go uses it, that obeys these switches.
func spoilAnswers(stream tikvpb.Tikv_BatchCommandsServer) tikvpb.Tikv_BatchCommandsServer {
	if spoiled == (commitAnswers{}) {
		return stream
	}
	return &spoiledStream{Tikv_BatchCommandsServer: stream}
}

type spoiledStream struct {
	tikvpb.Tikv_BatchCommandsServer
	commits sync.Map // the number of the transaction, by the id of the request
}

func (s *spoiledStream) Recv() (*tikvpb.BatchCommandsRequest, error) {
	batch, err := s.Tikv_BatchCommandsServer.Recv()
	for i, req := range batch.GetRequests() {
		if commit := req.GetCommit(); commit != nil {
			s.commits.Store(batch.RequestIds[i], numberOf(commit.StartVersion))
		}
	}
	return batch, err
}

func (s *spoiledStream) Send(batch *tikvpb.BatchCommandsResponse) error {
	sent := &tikvpb.BatchCommandsResponse{}
	for i, id := range batch.RequestIds {
		response := batch.Responses[i]
		if number, isCommit := s.commits.LoadAndDelete(id); isCommit {
			if spoiled.lost > 0 && number.(int)%spoiled.lost == 0 {
				continue
			}
			if spoiled.stale > 0 && number.(int)%spoiled.stale == 0 {
				stale := &errorpb.Error{Message: "stale command", StaleCommand: &errorpb.StaleCommand{}}
				*response.GetCommit() = kvrpcpb.CommitResponse{RegionError: stale}
			}
		}
		sent.RequestIds, sent.Responses = append(sent.RequestIds, id), append(sent.Responses, response)
	}
	return s.Tikv_BatchCommandsServer.Send(sent)
}
