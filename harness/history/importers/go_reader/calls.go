package main

// call is the transaction or the change of a register that a process has invoked.
type call struct {
	process int64
	isOpen  bool
	asked   []microOp
	written register
}

// calls finds the open call of a process. Nearly all are in a table, which is faster than a map.
type calls struct {
	table  [1024]call
	others map[int64]*call // those whose place in the table was taken
}

func (c *calls) place(process int64) *call { return &c.table[uint64(process)%uint64(len(c.table))] }

// find returns the open call of a process, or nil.
func (c *calls) find(process int64) *call {
	if found := c.place(process); found.isOpen && found.process == process {
		return found
	}
	if len(c.others) == 0 {
		return nil
	}
	return c.others[process]
}

// prepare returns an empty call that is not open yet.
func (c *calls) prepare(process int64) *call {
	found := c.place(process)
	if found.isOpen {
		found = &call{}
	}
	found.process, found.asked = process, found.asked[:0]
	return found
}

// toggle opens a prepared call, or closes an open one.
func (c *calls) toggle(one *call) {
	one.isOpen = !one.isOpen
	switch {
	case one == c.place(one.process):
	case one.isOpen:
		c.others[one.process] = one
	default:
		delete(c.others, one.process)
	}
}
