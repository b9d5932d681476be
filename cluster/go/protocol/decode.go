package protocol

import "github.com/tinylib/msgp/msgp"

// decoder reads msgpack and keeps the first error.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) take[T any](read func([]byte) (T, []byte, error)) (value T) {
	if d.err == nil {
		value, d.rest, d.err = read(d.rest)
	}
	return value
}

func (d *decoder) takeList[T any](read func([]byte) (T, []byte, error)) (all []T) {
	for count := d.take(msgp.ReadArrayHeaderBytes); count > 0 && d.err == nil; count-- {
		all = append(all, d.take(read))
	}
	return all
}

// decode reads the requests of a frame. Their keys and values refer to it.
func decode(frame []byte) ([]*Request, error) {
	d := &decoder{rest: frame}
	requests := d.takeList(readRequest)
	return requests, d.err
}

func readRequest(data []byte) (*Request, []byte, error) {
	d, r := &decoder{rest: data}, &Request{}
	for count := d.take(msgp.ReadMapHeaderBytes); count > 0 && d.err == nil; count-- {
		r.readField(d, d.take(msgp.ReadMapKeyZC))
	}
	return r, d.rest, d.err
}

// readField reads the value of a field that every driver gets.
func (r *Request) readField(d *decoder, name []byte) {
	switch string(name) {
	case "op":
		r.Op = d.take(msgp.ReadStringBytes)
	case "id":
		r.ID = d.take(msgp.ReadUint64Bytes)
	case "client":
		r.Client = d.take(msgp.ReadUint64Bytes)
	case "txn":
		r.Txn = d.take(msgp.ReadUint64Bytes)
	case "timeout_ms":
		r.Timeout = d.take(msgp.ReadInt64Bytes)
	case "writes":
		r.Writes = d.takeList(readWrite)
	case "keys":
		r.Keys = d.takeList(msgp.ReadBytesZC)
	case "values":
		r.Values = d.takeList(msgp.ReadBytesZC)
	case "expected":
		r.Expected = d.take(msgp.ReadBytesZC)
	case "start":
		r.Start = d.take(msgp.ReadBytesZC)
	case "end":
		r.End = d.take(msgp.ReadBytesZC)
	case "limit":
		r.Limit = d.take(msgp.ReadIntBytes)
	case "ts":
		r.TS = d.take(msgp.ReadUint64Bytes)
	case "pessimistic", "fair":
		if d.take(msgp.ReadBoolBytes) {
			r.Flags |= flagOf[string(name)]
		}
	case "commit", "read_from":
		r.Flags |= flagOf[string(d.take(msgp.ReadStringZC))]
	case "pd":
		r.PD = d.takeList(msgp.ReadStringBytes)
	case "cacert":
		r.Access.CACert = d.take(msgp.ReadStringBytes)
	case "cert":
		r.Access.Cert = d.take(msgp.ReadStringBytes)
	case "key":
		r.Access.Key = d.take(msgp.ReadStringBytes)
	case "keyspace":
		r.Access.Keyspace = d.take(msgp.ReadStringBytes)
	case "raw":
		r.Access.Raw = d.take(msgp.ReadBoolBytes)
	default:
		r.readAddition(d, name)
	}
}

// readAddition reads the value of a field that only this program knows, and skips that of an unknown one.
func (r *Request) readAddition(d *decoder, name []byte) {
	switch string(name) {
	case "deadline_percent":
		r.DeadlinePercent = d.take(msgp.ReadIntBytes)
	case "process":
		r.Process = new(d.take(msgp.ReadIntBytes))
	case "replica":
		r.Replica = d.take(msgp.ReadIntBytes)
	case "address":
		r.Address = d.take(msgp.ReadStringBytes)
	case "route":
		r.Route = d.take(msgp.ReadBytesZC)
	case "query":
		r.Query = d.take(msgp.ReadBytesZC)
	case "seed":
		r.Seed = d.take(msgp.ReadUint64Bytes)
	case "held":
		r.Held = d.takeList(msgp.ReadStringBytes)
	case "subscription":
		r.Subscription = d.take(msgp.ReadUint64Bytes)
	case "false_start":
		r.FalseStart = d.take(msgp.ReadStringBytes)
	case "false_start_us":
		r.FalseStartUS = d.take(msgp.ReadInt64Bytes)
	case "service":
		r.Service = d.take(msgp.ReadStringBytes)
	case "seconds":
		r.Seconds = d.take(msgp.ReadInt64Bytes)
	default:
		d.take(msgp.ReadIntfBytes)
	}
}

func readWrite(data []byte) (w Write, _ []byte, _ error) {
	d := &decoder{rest: data}
	for count := d.take(msgp.ReadMapHeaderBytes); count > 0 && d.err == nil; count-- {
		switch string(d.take(msgp.ReadMapKeyZC)) {
		case "op":
			w.Kind = d.take(msgp.ReadStringBytes)
		case "key":
			w.Key = d.take(msgp.ReadBytesZC)
		case "value":
			w.Value = d.take(msgp.ReadBytesZC)
		default:
			d.take(msgp.ReadIntfBytes)
		}
	}
	return w, d.rest, d.err
}
