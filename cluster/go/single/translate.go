package single

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

const (
	longMark  = "+"
	longBytes = 300 // TiKV keeps a value of up to 255 bytes in its record
	enumLimit = 32  // above the numbers of all enums
)

var (
	valueFields     = []string{"value", "values", "short_value", "previous_value", "old_value"}
	timestampFields = []string{"version", "txn", "status", "resolved_locks", "committed_locks", "gc_fence"}
	// These are statistics, or depend on the prefix or the time.
	droppedFields = []string{
		"exec_details", "exec_details_v2", "duration_to_last_update_ms", "deadlock_key_hash", "wait_chain",
		"debug_info", "checksum", "total_bytes", "expire_ts_unix_secs", "generation",
	}
	timestampInText = regexp.MustCompile(`\b\d{18}\b`)
	fieldsByType    sync.Map // the results of fieldsOf
)

// message is a request or an answer in the terms of a program.
type message = map[string]any

// field describes a field of a protobuf struct. Bytes that are no value are a key.
type field struct {
	index                           int
	isValue, isTimestamp, isDropped bool
}

// fieldsOf returns the fields of a struct by their protobuf names.
func fieldsOf(kind reflect.Type) map[string]field {
	if known, isKnown := fieldsByType.Load(kind); isKnown {
		return known.(map[string]field)
	}
	fields := map[string]field{}
	for i := range kind.NumField() {
		if _, tag, isNamed := strings.Cut(kind.Field(i).Tag.Get("protobuf"), "name="); isNamed {
			name, _, _ := strings.Cut(tag, ",")
			isTimestamp := strings.HasSuffix(name, "_ts") || strings.HasSuffix(name, "_version")
			fields[name] = field{
				index:       i,
				isValue:     slices.Contains(valueFields, name),
				isTimestamp: isTimestamp || slices.Contains(timestampFields, name),
				isDropped:   slices.Contains(droppedFields, name),
			}
		}
	}
	fieldsByType.Store(kind, fields)
	return fields
}

// translator converts between the messages of a program and the structs of kvproto.
type translator struct {
	prefix []byte
	times  timeline
}

// fill sets the fields of a request. Its numbers must be of the type json.Number.
func (t translator) fill(request any, given message) error {
	return t.set(reflect.ValueOf(request).Elem(), field{}, given)
}

func (t translator) set(target reflect.Value, f field, given any) error {
	if target.Kind() == reflect.Pointer {
		target.Set(reflect.New(target.Type().Elem()))
		target = target.Elem()
	}
	switch given := given.(type) {
	case message:
		if target.Kind() == reflect.Struct {
			return t.setFields(target, given)
		}
	case []any:
		if target.Kind() == reflect.Slice && !isBytes(target) {
			target.Set(reflect.MakeSlice(target.Type(), len(given), len(given)))
			for i, element := range given {
				if err := t.set(target.Index(i), f, element); err != nil {
					return err
				}
			}
			return nil
		}
	case bool:
		if target.Kind() == reflect.Bool {
			target.SetBool(given)
			return nil
		}
	case json.Number:
		if t.setNumber(target, f, string(given)) {
			return nil
		}
	case string:
		if t.setText(target, f, given) {
			return nil
		}
	}
	return fmt.Errorf("%v is no %s", given, target.Type())
}

func (t translator) setFields(target reflect.Value, given message) error {
	fields := fieldsOf(target.Type())
	for name, content := range given {
		f, isKnown := fields[name]
		if !isKnown {
			return fmt.Errorf("%s has no field %s", target.Type().Name(), name)
		}
		if err := t.set(target.Field(f.index), f, content); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (t translator) setNumber(target reflect.Value, f field, digits string) (fits bool) {
	if target.Kind() == reflect.Int64 {
		number, err := strconv.ParseInt(digits, 10, 64)
		target.SetInt(number)
		return err == nil
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || !target.CanUint() || target.OverflowUint(number) {
		return false
	}
	if f.isTimestamp {
		number = t.times.real(number)
	}
	target.SetUint(number)
	return true
}

func (t translator) setText(target reflect.Value, f field, text string) (fits bool) {
	switch {
	case target.Kind() == reflect.String:
		target.SetString(text)
	case target.Kind() == reflect.Int32:
		for number := range int64(enumLimit) {
			if target.SetInt(number); enumName(target) == text {
				return true
			}
		}
		return false
	case !isBytes(target):
		return false
	case f.isValue:
		target.SetBytes(padded(text))
	case text != "":
		target.SetBytes(t.key(text))
	}
	return true
}

func (t translator) key(short string) []byte { return slices.Concat(t.prefix, []byte(short)) }

// describe returns an answer without its default values.
func (t translator) describe(answer any) message {
	return t.get(reflect.ValueOf(answer), field{}).(message)
}

func (t translator) get(source reflect.Value, f field) any {
	switch source = reflect.Indirect(source); {
	case source.Kind() == reflect.Struct:
		return t.getFields(source)
	case isBytes(source) && f.isValue:
		return collapsed(source.Bytes())
	case isBytes(source):
		return t.shortKey(source.Bytes())
	case source.Kind() == reflect.Slice:
		elements := make([]any, source.Len())
		for i := range elements {
			elements[i] = t.get(source.Index(i), f)
		}
		return elements
	case source.Kind() == reflect.Int32:
		return enumName(source)
	case source.Kind() == reflect.String:
		return timestampInText.ReplaceAllStringFunc(source.String(), func(digits string) string {
			real, _ := strconv.ParseUint(digits, 10, 64)
			return fmt.Sprint(t.times.small(real))
		})
	case f.isTimestamp:
		return t.times.small(source.Uint())
	default:
		return source.Interface()
	}
}

func (t translator) getFields(source reflect.Value) message {
	fields := message{}
	for name, f := range fieldsOf(source.Type()) {
		content := source.Field(f.index)
		if f.isDropped || content.IsZero() || (content.Kind() == reflect.Slice && content.Len() == 0) {
			continue
		}
		if translated := t.get(content, f); translated != uint64(0) {
			fields[name] = translated
		}
	}
	maps.Copy(fields, t.unknownFields(source))
	return fields
}

func (t translator) shortKey(full []byte) string {
	if short, isOurs := bytes.CutPrefix(full, t.prefix); len(full) == 0 || (isOurs && len(short) > 0) {
		return printable(short)
	}
	return inHex(full)
}

func padded(value string) []byte {
	if strings.HasSuffix(value, longMark) {
		value += strings.Repeat(".", max(0, longBytes-len(value)))
	}
	return []byte(value)
}

func collapsed(value []byte) string {
	short := bytes.TrimRight(value, ".")
	switch {
	case !bytes.HasSuffix(short, []byte(longMark)):
		return printable(value)
	case len(value) == longBytes:
		return printable(short)
	default:
		return inHex(value) // it has lost padding, and must not look intact
	}
}

func printable(content []byte) string {
	if slices.ContainsFunc(content, func(c byte) bool { return c < ' ' || c > '~' }) {
		return inHex(content)
	}
	return string(content)
}

func inHex(content []byte) string { return "?" + hex.EncodeToString(content) }

func isBytes(v reflect.Value) bool { return v.Type() == reflect.TypeFor[[]byte]() }

func enumName(v reflect.Value) string { return fmt.Sprint(v.Interface()) }

// firstField returns the name of the first part of an error that is present, such as "not_leader".
func firstField(failure any) string {
	source := reflect.ValueOf(failure).Elem()
	first, firstIndex := "unknown", source.NumField()
	for name, f := range fieldsOf(source.Type()) {
		if part := source.Field(f.index); f.index < firstIndex && part.Kind() == reflect.Pointer && !part.IsNil() {
			first, firstIndex = name, f.index
		}
	}
	return first
}
