package main

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
)

// likeTiKV lets pessimistic locks behave as client-go expects it of a current TiKV: see lockStream.
func likeTiKV(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if kv, ok := server.(tikvpb.TikvServer); ok {
		stream = lockStream{stream, kv}
	}
	return next(server, stream)
}

type lockStream struct {
	grpc.ServerStream
	server tikvpb.TikvServer
}

// RecvMsg adds the keys to a rollback without keys, which means all locks of the transaction in the region.
func (s lockStream) RecvMsg(message any) error {
	err := s.ServerStream.RecvMsg(message)
	if batch, ok := message.(*tikvpb.BatchCommandsRequest); ok && err == nil {
		for _, request := range batch.Requests {
			if rollback := request.GetPessimisticRollback(); rollback != nil && len(rollback.Keys) == 0 {
				rollback.Keys = s.lockedBy(rollback.StartVersion, rollback.Context)
			}
		}
	}
	return err
}

func (s lockStream) lockedBy(startTS uint64, region *kvrpcpb.Context) (keys [][]byte) {
	scan := &kvrpcpb.ScanLockRequest{Context: region, MaxVersion: startTS + 1, Limit: 1 << 20}
	found, err := s.server.KvScanLock(context.Background(), scan)
	if err == nil {
		for _, lock := range found.Locks {
			if lock.LockVersion == startTS {
				keys = append(keys, lock.Key)
			}
		}
	}
	return keys
}

// SendMsg says which of the values that come with a lock are absent: client-go panics otherwise.
func (s lockStream) SendMsg(message any) error {
	if batch, ok := message.(*tikvpb.BatchCommandsResponse); ok {
		for _, response := range batch.Responses {
			if lock := response.GetPessimisticLock(); lock != nil {
				for _, value := range lock.Values {
					lock.NotFounds = append(lock.NotFounds, len(value) == 0)
				}
			}
		}
	}
	return s.ServerStream.SendMsg(message)
}
