package main

// The kinds of rows in checkers/txn/columns.py.
const (
	writeRow = iota
	readRow
	unreadRow
	elementRow
	divergingRow
	recordedRow
)

// microOp is a read, or a write of a value.
type microOp struct {
	isRead     bool
	end        byte // its closing bracket
	key, value token
	text       phrase // in the invocation: all of a write, and of a read what stands before its value
}

// txns encodes transactions as the encoders in checkers/txn/columns.py do.
type txns struct {
	names
	write           string
	ofLists         bool
	ofRead, ofWrite phrase // how micro-operations usually begin
	calls           calls
	longest         map[token]*list
	read            list // the last list whose elements were compared
}

func newTxns(name, write string, form syntax) encoder {
	begin := func(f string) phrase { return phraseOf("[" + form.before + f + form.after + string(form.comma)) }
	t := &txns{
		write: write, ofLists: write == "append", ofRead: begin("r"), ofWrite: begin(write),
		names: newNames(), calls: calls{others: map[int64]*call{}}, longest: map[token]*list{},
	}
	return encoder{name: name, ofRows: []string{"what", "key", "value"}, add: t.add}
}

func (t *txns) add(e *entry, value *scanner, to *chunk) {
	if !e.isRegular() {
		value.skip(0)
		return
	}
	call := t.calls.of(e)
	if e.kind == invoke {
		t.invoke(call, value, to)
		return
	}
	asked := call.asked
	if e.kind != ok && value.null() {
		for _, op := range asked {
			if op.isRead {
				to.addRow(unreadRow, t.code(op.key), 0)
			} else {
				to.addRow(writeRow, t.code(op.key), t.code(op.value))
			}
		}
		return
	}
	end := value.list()
	for place := range asked {
		if place > 0 && !value.more(end) {
			refuse()
		}
		t.complete(&asked[place], e.kind != ok, value, to)
	}
	value.close(end)
}

// begin reads a micro-operation up to its value.
func (t *txns) begin(value *scanner, op *microOp) {
	op.end = ']'
	if op.isRead = value.has(&t.ofRead); !op.isRead && !value.has(&t.ofWrite) {
		op.end = value.list()
		name := value.name()
		if op.isRead = string(name) == "r"; !op.isRead && string(name) != t.write {
			refuse()
		}
		value.separate(',')
	}
	value.space()
	op.key = t.next(value)
	if !value.accept(value.comma) {
		value.separate(',')
	}
	value.space()
}

func (t *txns) invoke(call *call, value *scanner, to *chunk) {
	end := value.list()
	call.asked = call.asked[:0]
	for isMore := !value.accept(end); isMore; isMore = value.more(end) {
		call.asked = append(call.asked, microOp{})
		op, start := &call.asked[len(call.asked)-1], value.at
		t.begin(value, op)
		if op.isRead {
			value.remember(&op.text, start)
			if !value.null() {
				refuse()
			}
			value.close(op.end)
			continue
		}
		if op.value = t.next(value); op.value == null {
			refuse()
		}
		value.close(op.end)
		value.remember(&op.text, start)
		to.addRow(writeRow, t.code(op.key), t.code(op.value))
	}
}

// complete reads a micro-operation of a completion.
func (t *txns) complete(asked *microOp, isRecorded bool, value *scanner, to *chunk) {
	end := asked.end
	if !value.has(&asked.text) {
		var op microOp
		if t.begin(value, &op); op.isRead != asked.isRead || op.key != asked.key {
			refuse()
		}
		if end = op.end; !op.isRead {
			if t.next(value) != asked.value {
				refuse()
			}
			value.close(end)
		}
	}
	key := t.code(asked.key)
	if !asked.isRead {
		to.addRow(writeRow, key, t.code(asked.value))
		return
	}
	value.space()
	switch {
	case isRecorded && value.null():
		to.addRow(unreadRow, key, 0)
	case !t.ofLists:
		to.addRow(readRow, key, t.code(t.next(value)))
	case value.null():
		to.addRow(readRow, key, 0)
	case isRecorded:
		t.readList(value)
		to.addRow(recordedRow, key, int64(len(t.read.elements)))
		t.elements(to, key, t.read.elements)
	default:
		t.addRead(asked.key, key, value, to)
	}
	value.close(end)
}
