package main

// registers encodes reads, writes and compare-and-set as RegisterEncoder in checkers/register/columns.py does.
type registers struct {
	*names
	shape, keptShape shape // with and without the entry that is being read
	calls            calls // the open writes and compare-and-sets
	call             *call // the one that the entry opens or closes
}

// shape says whether operations have a key.
type shape int

const (
	unknown shape = iota
	keyed
	keyless
)

// register is the key, the value and the expected value of an operation.
type register struct{ key, value, old token }

func newRegisters() *registers {
	return &registers{names: newNames(), calls: calls{others: map[int64]*call{}}}
}

func (r *registers) about() about {
	return about{name: "register", version: 1, ofEntries: []string{"key", "value", "old"}}
}

func (r *registers) add(e *entry, value *scanner, to *chunk) {
	found := register{null, null, null}
	isRead, isCAS := e.f.name == "read", e.f.name == "cas"
	switch {
	case e.isRegular() && !isRead && !isCAS && e.f.name != "write":
		refuse()
	case e.isRegular() && !isRead:
		found = r.change(e, isCAS, value)
	case e.isRegular() && (e.kind == invoke || e.kind == ok):
		found = r.read(false, value)
	default:
		value.skip()
	}
	to.fields = append(to.fields, r.code(found.key), r.code(found.value), r.code(found.old))
}

// change reads an entry of a write or a compare-and-set. Python reads a completion that says more than its invocation.
func (r *registers) change(e *entry, isCAS bool, value *scanner) register {
	r.call = r.calls.find(e.process)
	if (r.call == nil) != (e.kind == invoke) {
		refuse()
	}
	if e.kind == invoke {
		r.call = r.calls.prepare(e.process)
		r.call.written = r.read(isCAS, value)
		return r.call.written
	}
	if !value.null() && r.read(isCAS, value) != r.call.written {
		refuse()
	}
	return register{null, null, null}
}

func (r *registers) keep() {
	r.names.keep()
	if r.call != nil {
		r.calls.toggle(r.call)
	}
	r.keptShape, r.call = r.shape, nil
}

func (r *registers) undo() {
	r.names.undo()
	r.shape, r.call = r.keptShape, nil
}

// read reads VALUE, or [OLD, VALUE] of a cas; or a list of the key and one of them.
func (r *registers) read(isCAS bool, value *scanner) register {
	found, shape := register{null, null, null}, keyless
	if end := value.open(); end != 0 {
		value.space()
		first := r.next(value)
		value.separate(',')
		if !isCAS {
			shape, found.key, found.value = keyed, first, r.next(value)
		} else if inner := value.open(); inner != 0 {
			value.space()
			shape, found.key, found.old = keyed, first, r.next(value)
			value.separate(',')
			found.value = r.next(value)
			value.close(inner)
		} else {
			found.old, found.value = first, r.next(value)
		}
		value.close(end)
	} else if found.value = r.next(value); isCAS {
		refuse()
	}
	if r.shape != unknown && r.shape != shape {
		refuse()
	}
	r.shape = shape
	return found
}
