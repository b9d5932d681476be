// Package table reads the table of the workload `table` through the coprocessor, as TiDB does.
//
// It sends only requests that TiDB can send, by these rules from pkg/ of TiDB:
//   - Ranges ascend, also in a descending scan. A limit below the size of a page turns pages off.
//     (store/copr/coprocessor.go: buildCopTasks)
//   - The next page begins where the store says that the last one ended, and is twice as large.
//     (store/copr/coprocessor.go: handleCopPagingResult, calculateRemain)
//   - A cached answer is offered only for the same request and region, and a timestamp that is not older.
//     (store/copr/coprocessor.go: buildCacheKey, handleCopCache)
//   - Only small tasks are batched, for leaders, without pages or order. A task without a result is sent again.
//     (store/copr/coprocessor.go: checkStoreBatchCopr, handleBatchCopResponse)
//   - A stale read that meets a lock goes to the leader. (store/copr/coprocessor.go: handleTaskOnce)
//   - A lookup goes to a leader, without pages, order or the cache. (executor/distsql.go: startIndexWorker;
//     planner/core: checkIndexLookUpPushDownSupported)
package table

import (
	"encoding/binary"

	"github.com/pingcap/tipb/go-tipb"

	"quorumquake.invalid/client-go/rpc"
)

const (
	tableID = 0x71712f74622f // the end of rpc.TablePrefix
	indexID = 1
	signBit = 1 << 63
)

// Query is `Query` of harness/records/table/selects.py.
type Query struct {
	Kind   string     `json:"kind"`
	Ranges [][2]int64 `json:"ranges"`
	Desc   bool       `json:"desc"`
	Limit  int        `json:"limit"`
	Page   uint64     `json:"page"`
	Batch  bool       `json:"batch"`
	Cache  bool       `json:"cache"`
	Chunks bool       `json:"chunks"`
}

// columnType is a type of MySQL.
type columnType int32

const (
	bigint  columnType = 8
	varchar columnType = 15
	decimal columnType = 246
)

// The columns of the table, by their ids from 1: account, balance, version, writer, previous, note.
var rowTypes = []columnType{bigint, bigint, bigint, bigint, bigint, varchar}

const (
	accountColumn = 1 // the primary key
	balanceColumn = 2
)

var (
	entryTypes = []columnType{bigint, bigint}  // the balance and the account
	sumTypes   = []columnType{bigint, decimal} // COUNT and SUM
)

// outputs has the columns of the answer to each kind of query.
var outputs = map[string][]columnType{
	"rows": rowTypes, "accounts": rowTypes[:1], "sum": sumTypes,
	"index": entryTypes, "lookup": rowTypes, "index-sum": sumTypes,
}

func (q *Query) usesIndex() bool {
	return q.Kind == "index" || q.Kind == "lookup" || q.Kind == "index-sum"
}

// ordered encodes a number so that the bytes sort as the numbers do.
func ordered(number int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(number)^signBit) }

// keyRanges returns the ranges of the query as keys. They ascend, also for a descending scan.
func (q *Query) keyRanges() (all keyRanges) {
	start := rpc.TablePrefix + "_r"
	if q.usesIndex() {
		start = rpc.TablePrefix + "_i" + string(ordered(indexID)) + string(rune(intFlag))
	}
	for _, each := range q.Ranges {
		all = append(all, keyRange{start + string(ordered(each[0])), start + string(ordered(each[1]))})
	}
	return all
}

// offsets returns the numbers from 0 to count-1.
func offsets(count int) (all []uint32) {
	for offset := range uint32(count) {
		all = append(all, offset)
	}
	return all
}

// plan returns the encoded DAGRequest of the query.
func (q *Query) plan() []byte {
	dag := tipb.DAGRequest{Executors: q.executors(), OutputOffsets: offsets(len(outputs[q.Kind]))}
	if q.Chunks {
		dag.EncodeType = tipb.EncodeType_TypeChunk
		dag.ChunkMemoryLayout = &tipb.ChunkMemoryLayout{Endian: tipb.Endian_LittleEndian}
	}
	if q.Kind == "lookup" { // the channel for the entries whose rows the store does not lead
		dag.IntermediateOutputChannels = []*tipb.IntermediateOutputChannel{
			{ExecutorIdx: uint32(len(dag.Executors) - 1), OutputOffsets: offsets(len(entryTypes))},
		}
	}
	data, _ := dag.Marshal() // no field of these messages can fail
	return data
}

// executors returns each child before its parent.
func (q *Query) executors() []*tipb.Executor {
	var all []*tipb.Executor
	switch q.Kind {
	case "rows":
		all = append(all, q.tableScan(len(rowTypes)))
	case "accounts":
		all = append(all, q.tableScan(accountColumn))
	case "sum":
		all = append(all, q.tableScan(balanceColumn), aggregation(1))
	case "index-sum":
		all = append(all, q.indexScan(), aggregation(0))
	default:
		all = append(all, q.indexScan())
	}
	if q.Limit > 0 {
		all = append(all, &tipb.Executor{Tp: tipb.ExecType_TypeLimit, Limit: &tipb.Limit{Limit: uint64(q.Limit)}})
	}
	if q.Kind == "lookup" {
		const accountOffset = 1
		all[len(all)-1].ParentIdx = new(uint32(len(all) + 1))
		lookup := &tipb.IndexLookUp{IndexHandleOffsets: []uint32{accountOffset}}
		all = append(all, q.tableScan(len(rowTypes)), &tipb.Executor{Tp: tipb.ExecType_TypeIndexLookUp, IndexLookup: lookup})
	}
	return all
}

func (q *Query) tableScan(columns int) *tipb.Executor {
	scan := &tipb.TableScan{TableId: tableID, Desc: q.Desc}
	for id := 1; id <= columns; id++ {
		scan.Columns = append(scan.Columns, columnInfo(id))
	}
	return &tipb.Executor{Tp: tipb.ExecType_TypeTableScan, TblScan: scan}
}

func (q *Query) indexScan() *tipb.Executor {
	columns := []*tipb.ColumnInfo{columnInfo(balanceColumn), columnInfo(accountColumn)}
	scan := &tipb.IndexScan{TableId: tableID, IndexId: indexID, Columns: columns, Desc: q.Desc}
	return &tipb.Executor{Tp: tipb.ExecType_TypeIndexScan, IdxScan: scan}
}

const binaryCollation = 63

func columnInfo(id int) *tipb.ColumnInfo {
	const notNull = 1
	return &tipb.ColumnInfo{
		ColumnId: int64(id), Tp: int32(rowTypes[id-1]), Collation: binaryCollation, Flag: notNull,
		PkHandle: id == accountColumn,
	}
}

// aggregation returns COUNT and SUM of the input column at an offset, without groups.
func aggregation(offset int64) *tipb.Executor {
	expression := func(kind tipb.ExprType, result columnType, arguments ...*tipb.Expr) *tipb.Expr {
		fieldType := &tipb.FieldType{Tp: int32(result), Collate: binaryCollation}
		return &tipb.Expr{Tp: kind, FieldType: fieldType, Children: arguments}
	}
	column := expression(tipb.ExprType_ColumnRef, bigint)
	column.Val = ordered(offset)
	functions := []*tipb.Expr{
		expression(tipb.ExprType_Count, bigint, column), expression(tipb.ExprType_Sum, decimal, column),
	}
	return &tipb.Executor{Tp: tipb.ExecType_TypeStreamAgg, Aggregation: &tipb.Aggregation{AggFunc: functions}}
}
