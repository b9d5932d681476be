package main

// registers encodes reads, writes and compare-and-set as RegisterEncoder in checkers/register/columns.py does.
type registers struct {
	*names
	shape, keptShape shape // with and without the entry that is being read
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

func newRegisters() *registers { return &registers{names: newNames()} }

func (r *registers) about() about {
	return about{name: "register", version: 1, ofEntries: []string{"key", "value", "old"}}
}

func (r *registers) add(e *entry, value *scanner, to *chunk) {
	found := register{null, null, null}
	isRead, isCAS := e.f.name == "read", e.f.name == "cas"
	switch {
	case e.isRegular() && !isRead && !isCAS && e.f.name != "write":
		refuse()
	case e.isRegular() && (e.kind == invoke || e.kind == ok && isRead):
		found = r.read(isCAS, value)
	default:
		value.skip()
	}
	to.fields = append(to.fields, r.code(found.key), r.code(found.value), r.code(found.old))
}

func (r *registers) keep() {
	r.names.keep()
	r.keptShape = r.shape
}

func (r *registers) undo() {
	r.names.undo()
	r.shape = r.keptShape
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
