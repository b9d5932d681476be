package main

// registers encodes reads, writes and compare-and-set as RegisterEncoder in checkers/register/columns.py does.
type registers struct {
	*names
	isKeyed *bool // whether operations have a key; nil: not known yet
}

// register is the key, the value and the expected value of an operation.
type register struct{ key, value, old token }

func newRegisters() *registers { return &registers{names: newNames()} }

func (r *registers) about() about {
	return about{name: "register", version: 1, fields: []string{"key", "value", "old"}}
}

func (r *registers) add(e *entry, value *scanner, to *chunk) {
	found := register{null, null, null}
	isRead, isCAS := e.name == "read", e.name == "cas"
	switch {
	case e.isRegular() && !isRead && !isCAS && e.name != "write":
		refuse()
	case e.isRegular() && (e.kind == invoke || e.kind == ok && isRead):
		found = r.read(isCAS, value)
	default:
		value.skip(0)
	}
	for column, number := range [...]token{found.key, found.value, found.old} {
		to.fields[column] = append(to.fields[column], r.code(number))
	}
}

// read reads VALUE, or [OLD, VALUE] of a cas; or a list of the key and one of them.
func (r *registers) read(isCAS bool, value *scanner) register {
	found := register{null, null, null}
	isKeyed := false
	if value.accept('[') {
		value.space()
		first := r.next(value)
		value.separate(',')
		switch {
		case !isCAS:
			isKeyed = true
			found.key, found.value = first, r.next(value)
		case value.accept('['):
			isKeyed = true
			value.space()
			found.key, found.old = first, r.next(value)
			value.separate(',')
			found.value = r.next(value)
			value.space()
			value.expect(']')
		default:
			found.old, found.value = first, r.next(value)
		}
		value.space()
		value.expect(']')
	} else if found.value = r.next(value); isCAS {
		refuse()
	}
	if r.isKeyed == nil {
		r.isKeyed = &isKeyed
	} else if *r.isKeyed != isKeyed {
		refuse()
	}
	return found
}
