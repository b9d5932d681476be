package packed

import "github.com/tinylib/msgp/msgp"

// Values is a sequence of values in msgpack. Each method appends to it, and returns the result.
type Values []byte

// Array starts an array, which consists of the next `size` values.
func (v Values) Array(size int) Values     { return msgp.AppendArrayHeader(v, uint32(size)) }
func (v Values) Flag(value bool) Values    { return msgp.AppendBool(v, value) }
func (v Values) Text(value string) Values  { return msgp.AppendString(v, value) }
func (v Values) Bytes(value []byte) Values { return msgp.AppendBytes(v, value) }
func (v Values) Nil() Values               { return msgp.AppendNil(v) }

func (v Values) Numbers(values ...uint64) Values {
	for _, each := range values {
		v = msgp.AppendUint64(v, each)
	}
	return v
}

// List appends an array with one value for each element.
func (v Values) List[T any](all []T, appendOne func(Values, T) Values) Values {
	v = v.Array(len(all))
	for _, each := range all {
		v = appendOne(v, each)
	}
	return v
}
