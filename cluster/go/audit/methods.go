package audit

import (
	"reflect"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/tikv/client-go/v2/tikvrpc"

	"quorumquake.invalid/client-go/rpc"
)

// watchedCommands are the methods of a store whose messages the tap reads.
var watchedCommands = map[string]tikvrpc.CmdType{
	"KvGet": tikvrpc.CmdGet, "KvBatchGet": tikvrpc.CmdBatchGet, "KvScan": tikvrpc.CmdScan,
	"KvPessimisticLock": tikvrpc.CmdPessimisticLock, "KVPessimisticRollback": tikvrpc.CmdPessimisticRollback,
	"KvPrewrite": tikvrpc.CmdPrewrite, "KvFlush": tikvrpc.CmdFlush, "KvCommit": tikvrpc.CmdCommit,
	"KvBatchRollback": tikvrpc.CmdBatchRollback, "KvTxnHeartBeat": tikvrpc.CmdTxnHeartBeat,
	"KvCheckTxnStatus": tikvrpc.CmdCheckTxnStatus, "KvCheckSecondaryLocks": tikvrpc.CmdCheckSecondaryLocks,
	"KvCleanup": tikvrpc.CmdCleanup, "KvResolveLock": tikvrpc.CmdResolveLock,
	"RawGet": tikvrpc.CmdRawGet, "RawBatchGet": tikvrpc.CmdRawBatchGet, "RawScan": tikvrpc.CmdRawScan,
	"RawPut": tikvrpc.CmdRawPut, "RawBatchPut": tikvrpc.CmdRawBatchPut, "RawDelete": tikvrpc.CmdRawDelete,
	"RawBatchDelete": tikvrpc.CmdRawBatchDelete, "RawCompareAndSwap": tikvrpc.CmdRawCompareAndSwap,
}

// Method is one of watchedCommands with the types of its messages.
type Method struct {
	command         tikvrpc.CmdType
	Request, Answer reflect.Type
}

var methodByPath, methodByRequest = storeMethods()

func storeMethods() (map[string]*Method, map[reflect.Type]*Method) {
	byPath, byRequest := map[string]*Method{}, map[reflect.Type]*Method{}
	for name, command := range watchedCommands {
		declared, _ := reflect.TypeFor[tikvpb.TikvServer]().MethodByName(name)
		request, answer := declared.Type.In(1), declared.Type.Out(0)
		method := &Method{command, request, answer}
		byPath["/tikvpb.Tikv/"+name], byRequest[request] = method, method
	}
	return byPath, byRequest
}

// MethodAt returns the watched method with this path of gRPC, or nil.
func MethodAt(path string) *Method { return methodByPath[path] }

// MethodOf returns the watched method that takes requests of this type, or nil.
func MethodOf(body reflect.Type) *Method { return methodByRequest[body] }

// RequestOf returns the request of a watched method in client-go's form.
func RequestOf(body rpc.Message) *tikvrpc.Request {
	req := &tikvrpc.Request{Type: MethodOf(reflect.TypeOf(body)).command, Req: body}
	if header := body.(interface{ GetContext() *kvrpcpb.Context }).GetContext(); header != nil {
		req.Context = *header
	}
	return req
}
