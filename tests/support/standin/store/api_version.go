package main

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// apiVersion is storage.api-version. To the library a keyspace is only a prefix of keys.
var apiVersion int

// asksForV2 is the field api_version = V2 of a request's context, which is newer than the library's protocol.
var asksForV2 = []byte{0xa8, 0x01, 0x02}

// wrongAPI returns TiKV's answer to a read that does not fit the API version, or nil. Only reads of one key are checked.
func wrongAPI(req *kvrpcpb.GetRequest) *kvrpcpb.GetResponse {
	var text string
	switch inKeyspace := req.Context != nil && bytes.Contains(req.Context.XXX_unrecognized, asksForV2); {
	case apiVersion == 2 && !inKeyspace:
		text = fmt.Sprintf(`InvalidKeyMode { cmd: get, storage_api_version: V2, key: "%X" }`, req.Key)
	case apiVersion != 2 && inKeyspace && bytes.HasPrefix(req.Key, []byte("x")):
		text = "ApiVersionNotMatched { cmd: get, storage_api_version: V1, req_api_version: V2 }"
	default:
		return nil
	}
	return &kvrpcpb.GetResponse{Error: &kvrpcpb.KeyError{Abort: "Error(" + text + ")"}}
}

// apiStream does the same for clients that send many requests over one stream.
type apiStream struct {
	tikvpb.Tikv_BatchCommandsServer
	refusals, primaries sync.Map // by the id of the request
}

func (s *apiStream) Recv() (*tikvpb.BatchCommandsRequest, error) {
	batch, err := s.Tikv_BatchCommandsServer.Recv()
	for i, req := range batch.GetRequests() {
		if get := req.GetGet(); get != nil {
			if refusal := wrongAPI(get); refusal != nil {
				s.refusals.Store(batch.RequestIds[i], refusal)
			}
		}
		if apiVersion == 2 && (req.GetPrewrite() != nil || req.GetPessimisticLock() != nil) {
			primary := append(req.GetPrewrite().GetPrimaryLock(), req.GetPessimisticLock().GetPrimaryLock()...)
			s.primaries.Store(batch.RequestIds[i], primary)
		}
	}
	return batch, err
}

func (s *apiStream) Send(batch *tikvpb.BatchCommandsResponse) error {
	for i, id := range batch.RequestIds {
		if refusal, found := s.refusals.LoadAndDelete(id); found {
			batch.Responses[i].Cmd = &tikvpb.BatchCommandsResponse_Response_Get{Get: refusal.(*kvrpcpb.GetResponse)}
		}
		if primary, found := s.primaries.LoadAndDelete(id); found {
			completeConflicts(batch.Responses[i].GetPrewrite().GetErrors(), primary.([]byte))
			completeConflicts(batch.Responses[i].GetPessimisticLock().GetErrors(), primary.([]byte))
		}
	}
	return s.Tikv_BatchCommandsServer.Send(batch)
}

// completeConflicts adds the keys that the library leaves out. In a keyspace, client-go takes an answer without them for
// a failed request, and sends it again until its time limit.
func completeConflicts(failures []*kvrpcpb.KeyError, primary []byte) {
	for _, failure := range failures {
		if conflict := failure.GetConflict(); conflict != nil {
			conflict.Primary = primary
			if len(conflict.Key) == 0 {
				conflict.Key = primary
			}
		}
	}
}
