package main

// registers encodes reads, writes and compare-and-set as RegisterEncoder in checkers/register/columns.py does.
type registers struct {
	names
	shapes int   // the bits of those so far
	calls  calls // of writes and compare-and-sets
}

// Whether operations have a key.
const keyed, keyless = 1, 2

// register is the key, the value and the expected value of an operation.
type register struct{ key, value, old token }

func newRegisters(syntax) encoder {
	r := &registers{names: newNames(), calls: calls{others: map[int64]*call{}}}
	return encoder{name: "register", ofEntries: []string{"key", "value", "old"}, add: r.add}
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
		value.skip(0)
	}
	to.fields = append(to.fields, r.code(found.key), r.code(found.value), r.code(found.old))
}

// change reads an entry of a write or a compare-and-set. Python reads a completion that says more than its invocation.
func (r *registers) change(e *entry, isCAS bool, value *scanner) register {
	call := r.calls.of(e)
	if e.kind == invoke {
		call.written = r.read(isCAS, value)
		return call.written
	}
	if !value.null() && r.read(isCAS, value) != call.written {
		refuse()
	}
	return register{null, null, null}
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
	if r.shapes |= shape; r.shapes != shape {
		refuse()
	}
	return found
}
