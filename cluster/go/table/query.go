// Package table reads the table of the workload `table` through the coprocessor, as TiDB does.
//
// It sends only requests that TiDB can send; docs/reference/table.md cites the source for each. The module tipb is
// large and has no releases, so this package encodes its few messages by their field numbers.
package table

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"

	"quorumquake.invalid/client-go/rpc"
)

const (
	tableID = 0x71712f74622f // the end of rpc.TablePrefix
	indexID = 1
	signBit = 1 << 63
)

// Query is `Query` of harness/core/selects.py.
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
type columnType uint64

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

// message is an encoded message of tipb. Each method appends a field.
type message []byte

func (m message) number(field protowire.Number, value uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), value)
}

func (m message) flag(field protowire.Number, value bool) message {
	return m.number(field, protowire.EncodeBool(value))
}

func (m message) part(field protowire.Number, value []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), value)
}

// offsets appends a repeated field with the numbers from 0 to count-1.
func (m message) offsets(field protowire.Number, count int) message {
	for offset := range count {
		m = m.number(field, uint64(offset))
	}
	return m
}

// plan returns the DAGRequest of the query.
func (q *Query) plan() []byte {
	var dag message
	executors := q.executors()
	for _, each := range executors {
		dag = dag.part(2, each)
	}
	dag = dag.offsets(5, len(outputs[q.Kind]))
	if q.Chunks {
		const typeChunk, littleEndian = 1, 0
		dag = dag.number(8, typeChunk).part(14, message{}.number(1, littleEndian))
	}
	if q.Kind == "lookup" { // the channel for the entries whose rows the store does not lead
		dag = dag.part(20, message{}.number(1, uint64(len(executors)-1)).offsets(2, len(entryTypes)))
	}
	return dag
}

// executors returns the messages `Executor`, each child before its parent.
func (q *Query) executors() []message {
	var all []message
	switch q.Kind {
	case "rows":
		all = []message{q.tableScan(len(rowTypes))}
	case "accounts":
		all = []message{q.tableScan(accountColumn)}
	case "sum":
		all = []message{q.tableScan(balanceColumn), aggregation(1)}
	case "index-sum":
		all = []message{q.indexScan(), aggregation(0)}
	default:
		all = []message{q.indexScan()}
	}
	if q.Limit > 0 {
		all = append(all, executor(5, 7, message{}.number(1, uint64(q.Limit))))
	}
	if q.Kind == "lookup" {
		const parentIndex, accountOffset = 25, 1
		all[len(all)-1] = all[len(all)-1].number(parentIndex, uint64(len(all)+1))
		all = append(all, q.tableScan(len(rowTypes)), executor(20, 24, message{}.number(1, accountOffset)))
	}
	return all
}

// executor wraps a message that `Executor` has in this field, and whose ExecType is `kind`.
func executor(kind uint64, field protowire.Number, body message) message {
	return message{}.number(1, kind).part(field, body)
}

func (q *Query) tableScan(columns int) message {
	scan := message{}.number(1, tableID)
	for id := 1; id <= columns; id++ {
		scan = scan.part(2, columnInfo(id))
	}
	return executor(0, 2, scan.flag(3, q.Desc))
}

func (q *Query) indexScan() message {
	scan := message{}.number(1, tableID).number(2, indexID)
	scan = scan.part(3, columnInfo(balanceColumn)).part(3, columnInfo(accountColumn))
	return executor(1, 3, scan.flag(4, q.Desc))
}

const binaryCollation = 63

func columnInfo(id int) message {
	const notNull = 1
	info := message{}.number(1, uint64(id)).number(2, uint64(rowTypes[id-1])).number(3, binaryCollation)
	return info.number(6, notNull).flag(21, id == accountColumn)
}

// aggregation returns COUNT and SUM of the input column at an offset, without groups.
func aggregation(offset int64) message {
	const columnRef, count, sum, streamAgg = 201, 3001, 3002, 6
	expression := func(kind uint64, result columnType) message {
		return message{}.number(1, kind).part(5, message{}.number(1, uint64(result)).number(5, binaryCollation))
	}
	column := expression(columnRef, bigint).part(2, ordered(offset))
	counted, added := expression(count, bigint).part(3, column), expression(sum, decimal).part(3, column)
	return executor(streamAgg, 5, message{}.part(2, counted).part(2, added))
}
