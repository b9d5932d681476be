package main

import "io"

// The codes of types in harness/history/columns.py.
const (
	invoke = iota
	ok
	fail
	info
)

const nemesis = -1 // in the column process

// entry is an invocation or a completion.
type entry struct {
	index, time, process int64
	kind                 int64 // the code of the type
	f                    int64 // the place of the name in the header
	name                 string
}

// isRegular is Op.is_regular in harness/core/op.py.
func (e *entry) isRegular() bool {
	return e.process != nemesis && e.name != "readback" && e.name != "stale-read"
}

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

	beforeValue = processKey | typeKey | fKey // what encoders need to know
	required    = indexKey | timeKey | beforeValue
)

// lines reads the lines of a history, one block after the other.
type lines struct {
	encoder encoder
	chunk   chunk
	header  header
	entry   entry // the last one
	ops     int64 // so far
	time    int64 // of the last entry
	f       map[string]int64
	members []member // of the entry before, whose keys are most likely those of the next one
}

// member is a key of an entry, with its quotes and the colon.
type member struct {
	text string
	key  int
}

func newLines(kind encoder) *lines {
	about := kind.about()
	names := []string{"time", "process", "type", "f", "length", "rows"}
	for _, name := range about.fields {
		names = append(names, "field."+name)
	}
	for _, name := range about.ofRows {
		names = append(names, "row."+name)
	}
	return &lines{
		encoder: kind,
		chunk:   chunk{fields: make([][]int64, len(about.fields))},
		header:  header{Encoder: about.name, Version: about.version, Columns: names},
		f:       map[string]int64{},
	}
}

// write writes the chunk of some lines. The last one may lack its line break.
func (l *lines) write(out io.Writer, text []byte) error {
	length := len(text)
	if text[length-1] != '\n' {
		text = append(text, '\n')
	}
	l.chunk.clear()
	s := &scanner{text: text}
	for s.at < length {
		start, rows := s.at, len(l.chunk.ofRows)
		l.read(s)
		s.expect('\n')
		l.chunk.length = append(l.chunk.length, int64(min(s.at, length)-start))
		l.chunk.rows = append(l.chunk.rows, int64(len(l.chunk.ofRows)-rows))
	}
	l.header.Start, l.header.End = l.header.End, l.header.End+int64(length)
	return l.chunk.write(out, l.header)
}

// read reads an entry, whose keys may have any order.
func (l *lines) read(s *scanner) {
	e := &l.entry
	*e = entry{f: e.f, name: e.name}
	known, value := 0, -1 // value is where a value begins that came too early to encode it
	s.expect('{')
	s.space()
	for place, isMore := 0, true; isMore; place, isMore = place+1, s.more('}') {
		key := l.keyAt(place, s)
		if known&key != 0 {
			refuse()
		}
		known |= key
		switch {
		case key != valueKey:
			l.readField(e, key, s)
		case known&beforeValue == beforeValue:
			l.encoder.add(e, s, &l.chunk)
		default:
			value = s.at
			s.skip(0)
		}
	}
	if known&required != required || e.index != l.ops || e.time < l.time || (e.process == nemesis && e.kind != info) {
		refuse()
	}
	if known&valueKey == 0 {
		l.encoder.add(e, &scanner{text: []byte("null\n")}, &l.chunk)
	} else if value >= 0 {
		l.encoder.add(e, &scanner{text: s.text, at: value}, &l.chunk)
	}
	l.ops, l.time = l.ops+1, e.time
	l.chunk.time = append(l.chunk.time, e.time)
	l.chunk.process = append(l.chunk.process, e.process)
	l.chunk.kind = append(l.chunk.kind, e.kind)
	l.chunk.f = append(l.chunk.f, e.f)
}

// keyAt reads the key of the member at this place.
func (l *lines) keyAt(place int, s *scanner) int {
	if place < len(l.members) && s.word(l.members[place].text) {
		return l.members[place].key
	}
	start := s.at
	key := keyOf(s.plain())
	s.separate(':')
	l.members = append(l.members[:place], member{string(s.text[start:s.at]), key})
	return key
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
	refuse()
	return 0
}

func (l *lines) readField(e *entry, key int, s *scanner) {
	switch key {
	case indexKey:
		e.index = s.integer()
	case timeKey:
		e.time = s.integer()
	case processKey:
		if s.word(`"nemesis"`) {
			e.process = nemesis
		} else if e.process = s.integer(); e.process < 0 {
			refuse()
		}
	case typeKey:
		e.kind = kindOf(s)
	case fKey:
		if text := s.plain(); string(text) != e.name || l.ops == 0 {
			e.f, e.name = l.nameOf(text)
		}
	default: // no column has it, but its type must be right
		next := s.text[s.at]
		isText, isList, isMap := next == '"', next == '[', next == '{'
		if !s.null() {
			if !(key == errorKey && (isText || isList) || key == nodeKey && isText || key == extKey && isMap) {
				refuse()
			}
			s.skip(0)
		}
	}
}

func kindOf(s *scanner) int64 {
	switch {
	case s.word(`"invoke"`):
		return invoke
	case s.word(`"ok"`):
		return ok
	case s.word(`"fail"`):
		return fail
	case s.word(`"info"`):
		return info
	}
	refuse()
	return 0
}

// nameOf returns the place of the name of an operation in the header, and the name.
func (l *lines) nameOf(text []byte) (int64, string) {
	place, isKnown := l.f[string(text)]
	if !isKnown {
		place = int64(len(l.header.FNames))
		l.f[string(text)] = place
		l.header.FNames = append(l.header.FNames, string(text))
	}
	return place, l.header.FNames[place]
}
