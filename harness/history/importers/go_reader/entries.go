package main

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
	keys                 int // those that it has

	hasOtherField bool // with a value
	hasNewField   bool // one of them is not known to be harmless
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

// member is a key of an entry.
type member struct {
	text  phrase // from the end of the value before it to its own value
	key   int
	field *otherField
}

// entries reads the entries of a history, and collects their columns. After read, call keep or undo.
type entries struct {
	encoder encoder
	chunk   *chunk
	entry   entry // the last one
	count   int64 // of those that were kept

	members   [16]member // of the entries before, whose keys are most likely those of the next one
	kinds     [4]phrase  // by their codes
	functions map[string]*function
	frequent  []*function // the first ones
	txn       *function   // of an entry without f
	fields    map[string]*otherField
	nothing   *scanner // has the value of an entry without one
}

func newEntries(kind encoder, form syntax) *entries {
	all := &entries{
		encoder: kind, chunk: newChunk(kind.about()), nothing: newScanner(form, form.nothing),
		functions: map[string]*function{}, fields: map[string]*otherField{},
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
	e.index, e.time, e.process, e.f, e.hasOtherField, e.hasNewField = unset, unset, nemesis, all.txn, false, false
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
				all.encoder.add(e, s, all.chunk)
			} else {
				value = s.at
				s.skip()
				valueEnd = s.at
			}
		default:
			if s.isEDN {
				s.skipEDNField(e, m)
			} else {
				s.skipJSONField(m.key)
			}
		}
	}
	e.keys = keys
	if keys&valueKey == 0 {
		all.nothing.at = 0
		all.encoder.add(e, all.nothing, all.chunk)
	} else if end := s.at; value >= 0 {
		s.at = value
		if all.encoder.add(e, s, all.chunk); s.at != valueEnd { // of 1.5, it has read the 1
			refuse()
		}
		s.at = end
	}
}

// keep adds the entry to the chunk. Its span has this many bytes.
func (all *entries) keep(length int) {
	e := &all.entry
	if e.f.code < 0 {
		e.f.code = int64(len(all.chunk.fNames))
		all.chunk.fNames = append(all.chunk.fNames, e.f.name)
	}
	all.chunk.addEntry(e, length)
	all.encoder.keep()
	all.count++
}

// undo forgets what was read of an entry.
func (all *entries) undo() {
	all.chunk.undo()
	all.encoder.undo()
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
	name := s.name()
	s.separate(':')
	key := keyOf(name)
	if key == otherKey {
		if !s.isEDN || string(name) == "key" { // Python makes a key part of the value
			refuse()
		}
		m.field = all.field(name)
	}
	m.key = key
	s.remember(&m.text, start)
	return true
}

func keyOf(name []byte) int {
	switch string(name) {
	case "index":
		return indexKey
	case "time":
		return timeKey
	case "process":
		return processKey
	case "type":
		return typeKey
	case "f":
		return fKey
	case "value":
		return valueKey
	case "error":
		return errorKey
	case "node":
		return nodeKey
	case "ext":
		return extKey
	}
	return otherKey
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
