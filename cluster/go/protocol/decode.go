package protocol

import "github.com/tinylib/msgp/msgp"

// decoder reads msgpack and keeps the first error.
type decoder struct {
	rest []byte
	err  error
}

func take[T any](d *decoder, read func([]byte) (T, []byte, error)) (value T) {
	if d.err == nil {
		value, d.rest, d.err = read(d.rest)
	}
	return value
}

func takeList[T any](d *decoder, read func([]byte) (T, []byte, error)) (all []T) {
	for count := take(d, msgp.ReadArrayHeaderBytes); count > 0 && d.err == nil; count-- {
		all = append(all, take(d, read))
	}
	return all
}

// decode reads the requests of a frame. Their keys and values refer to it.
func decode(frame []byte) ([]*Request, error) {
	d := &decoder{rest: frame}
	requests := takeList(d, readRequest)
	return requests, d.err
}

func readRequest(data []byte) (*Request, []byte, error) {
	d, r := &decoder{rest: data}, &Request{}
	for count := take(d, msgp.ReadMapHeaderBytes); count > 0 && d.err == nil; count-- {
		r.readField(d, take(d, msgp.ReadMapKeyZC))
	}
	return r, d.rest, d.err
}

// readField reads the value of a field that every driver gets.
func (r *Request) readField(d *decoder, name []byte) {
	switch string(name) {
	case "op":
		r.Op = take(d, msgp.ReadStringBytes)
	case "id":
		r.ID = take(d, msgp.ReadUint64Bytes)
	case "client":
		r.Client = take(d, msgp.ReadUint64Bytes)
	case "txn":
		r.Txn = take(d, msgp.ReadUint64Bytes)
	case "timeout_ms":
		r.Timeout = take(d, msgp.ReadInt64Bytes)
	case "writes":
		r.Writes = takeList(d, readWrite)
	case "keys":
		r.Keys = takeList(d, msgp.ReadBytesZC)
	case "values":
		r.Values = takeList(d, msgp.ReadBytesZC)
	case "expected":
		r.Expected = take(d, msgp.ReadBytesZC)
	case "start":
		r.Start = take(d, msgp.ReadBytesZC)
	case "end":
		r.End = take(d, msgp.ReadBytesZC)
	case "limit":
		r.Limit = take(d, msgp.ReadIntBytes)
	case "ts":
		r.TS = take(d, msgp.ReadUint64Bytes)
	case "pessimistic", "fair":
		if take(d, msgp.ReadBoolBytes) {
			r.Flags |= flagOf[string(name)]
		}
	case "commit", "read_from":
		r.Flags |= flagOf[string(take(d, msgp.ReadStringZC))]
	case "pd":
		r.PD = takeList(d, msgp.ReadStringBytes)
	case "cacert":
		r.Access.CACert = take(d, msgp.ReadStringBytes)
	case "cert":
		r.Access.Cert = take(d, msgp.ReadStringBytes)
	case "key":
		r.Access.Key = take(d, msgp.ReadStringBytes)
	case "keyspace":
		r.Access.Keyspace = take(d, msgp.ReadStringBytes)
	case "raw":
		r.Access.Raw = take(d, msgp.ReadBoolBytes)
	default:
		r.readAddition(d, name)
	}
}

// readAddition reads the value of a field that only this program knows, and skips that of an unknown one.
func (r *Request) readAddition(d *decoder, name []byte) {
	switch string(name) {
	case "deadline_percent":
		r.DeadlinePercent = take(d, msgp.ReadIntBytes)
	case "process":
		process := take(d, msgp.ReadIntBytes)
		r.Process = &process
	case "replica":
		r.Replica = take(d, msgp.ReadIntBytes)
	case "address":
		r.Address = take(d, msgp.ReadStringBytes)
	case "route":
		r.Route = take(d, msgp.ReadBytesZC)
	case "query":
		r.Query = take(d, msgp.ReadBytesZC)
	case "seed":
		r.Seed = take(d, msgp.ReadUint64Bytes)
	case "held":
		r.Held = takeList(d, msgp.ReadStringBytes)
	case "subscription":
		r.Subscription = take(d, msgp.ReadUint64Bytes)
	case "false_start":
		r.FalseStart = take(d, msgp.ReadStringBytes)
	case "false_start_us":
		r.FalseStartUS = take(d, msgp.ReadInt64Bytes)
	case "service":
		r.Service = take(d, msgp.ReadStringBytes)
	case "seconds":
		r.Seconds = take(d, msgp.ReadInt64Bytes)
	default:
		take(d, msgp.ReadIntfBytes)
	}
}

func readWrite(data []byte) (w Write, _ []byte, _ error) {
	d := &decoder{rest: data}
	for count := take(d, msgp.ReadMapHeaderBytes); count > 0 && d.err == nil; count-- {
		switch string(take(d, msgp.ReadMapKeyZC)) {
		case "op":
			w.Kind = take(d, msgp.ReadStringBytes)
		case "key":
			w.Key = take(d, msgp.ReadBytesZC)
		case "value":
			w.Value = take(d, msgp.ReadBytesZC)
		default:
			take(d, msgp.ReadIntfBytes)
		}
	}
	return w, d.rest, d.err
}
