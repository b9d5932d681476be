package main

import "slices"

// The codes of types in harness/history/columns.py.
const (
	invoke = iota
	ok
	fail
	info
)

const (
	nemesis = -1 // in the column process
	unset   = -1 // an index or a time that the file does not have
)

// entry is an invocation or a completion.
type entry struct {
	index, time, process int64
	kind                 int64 // the code of the type
	f                    *function
	keys                 int      // those that it has
	others               []string // the names of those with a value that Op does not have
}

// function is a value of f.
type function struct {
	name      string
	isRegular bool
	code      int64  // its place in the header; -1: none yet
	text      phrase // as in the file
}

// isRegular is Op.is_regular in harness/core/op.py.
func (e *entry) isRegular() bool { return e.process != nemesis && e.f.isRegular }

// The keys of an entry.
const (
	indexKey = 1 << iota
	timeKey
	processKey
	typeKey
	fKey
	valueKey
	errorKey
	nodeKey
	extKey

	otherKey    = 0
	beforeValue = processKey | typeKey | fKey // what encoders need to know
)

var keyNames = []string{"index", "time", "process", "type", "f", "value", "error", "node", "ext"} // in that order

// member is a key of an entry.
type member struct {
	text phrase // from the end of the value before it to its own value
	key  int
	name string
}

// otherField is a key that Op does not have, in entries with or without a time.
type otherField struct {
	name      string
	isUntimed bool
}

// entries reads the entries of a history, and collects their columns.
type entries struct {
	chunk            *chunk
	entry            entry // the last one
	count, lastIndex int64
	gaps             int     // see readAll
	noted            []int64 // the same

	members   [16]member // of the entries before, whose keys are most likely those of the next one
	kinds     [4]phrase  // by their codes
	functions map[string]*function
	frequent  []*function         // the first ones
	txn       *function           // of an entry without f
	fields    map[otherField]bool // those in the noted entries
	nothing   *scanner            // has the value of an entry without one
}

func newEntries(kind encoder, form syntax) *entries {
	all := &entries{
		chunk: &chunk{encoder: kind}, nothing: newScanner(form, form.nothing),
		functions: map[string]*function{}, fields: map[otherField]bool{}, lastIndex: unset,
	}
	for code, name := range [...]string{invoke: "invoke", ok: "ok", fail: "fail", info: "info"} {
		all.kinds[code] = phraseOf(form.before + name + form.after)
	}
	all.txn = all.function([]byte("txn"))
	return all
}

// read reads an entry, whose keys may have any order.
func (all *entries) read(s *scanner) {
	e := &all.entry
	e.index, e.time, e.process, e.f, e.others = unset, unset, nemesis, all.txn, e.others[:0]
	keys, value, valueEnd := 0, -1, 0 // value is where a value begins that came too early to encode it
	for place := 0; place == 0 || !s.accept('}'); place++ {
		m := &all.members[min(place, len(all.members)-1)]
		if !s.has(&m.text) && !all.readKey(s, m, place == 0) {
			break
		}
		s.space()
		if keys&m.key != 0 {
			refuse()
		}
		keys |= m.key
		switch m.key {
		case indexKey:
			e.index = s.integer()
		case timeKey:
			e.time = s.integer()
		case processKey:
			e.process = readProcess(s)
		case typeKey:
			e.kind = all.readKind(s)
		case fKey:
			e.f = all.readFunction(s)
		case valueKey:
			if keys&beforeValue == beforeValue {
				all.chunk.add(e, s, all.chunk)
			} else {
				value = s.at
				s.skip(0)
				valueEnd = s.at
			}
		default:
			s.skipField(e, m)
		}
	}
	e.keys = keys
	if keys&valueKey == 0 {
		all.nothing.at = 0
		all.chunk.add(e, all.nothing, all.chunk)
	} else if end := s.at; value >= 0 {
		s.at = value
		if all.chunk.add(e, s, all.chunk); s.at != valueEnd { // of 1.5, it has read the 1
			refuse()
		}
		s.at = end
	}
}

// readKey reads the next key and what stands around it. It returns false at the end of the entry.
func (all *entries) readKey(s *scanner, m *member, isFirst bool) bool {
	start := s.at
	if isFirst {
		s.expect('{')
		s.space()
	} else if !s.more('}') {
		return false
	}
	m.name, m.key = string(s.name()), otherKey
	s.separate(':')
	if place := slices.Index(keyNames, m.name); place >= 0 {
		m.key = 1 << place
	} else if !s.isEDN || m.name == "key" { // Python makes a key part of the value
		refuse()
	}
	s.remember(&m.text, start)
	return true
}

func readProcess(s *scanner) int64 {
	if s.text[s.at]-'0' < 10 {
		return s.integer()
	}
	if string(s.name()) != "nemesis" {
		refuse()
	}
	return nemesis
}

func (all *entries) readKind(s *scanner) int64 {
	for code := range all.kinds {
		if s.has(&all.kinds[code]) {
			return int64(code)
		}
	}
	refuse()
	return 0
}

func (all *entries) readFunction(s *scanner) *function {
	start := s.at
	for _, f := range all.frequent {
		if s.has(&f.text) && !isInWord[s.text[s.at]] {
			return f
		}
		s.at = start
	}
	f := all.function(s.name())
	if f.text.length == 0 && len(all.frequent) < 4 {
		s.remember(&f.text, start)
		all.frequent = append(all.frequent, f)
	}
	return f
}

func (all *entries) function(name []byte) *function {
	f := all.functions[string(name)]
	if f == nil {
		f = &function{name: string(name), code: -1}
		f.isRegular = f.name != "readback" && f.name != "stale-read"
		all.functions[f.name] = f
	}
	return f
}
