package main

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
func decode(frame []byte) ([]*request, error) {
	d := &decoder{rest: frame}
	requests := takeList(d, readRequest)
	return requests, d.err
}

func readRequest(data []byte) (*request, []byte, error) {
	d, r := &decoder{rest: data}, &request{}
	for count := take(d, msgp.ReadMapHeaderBytes); count > 0 && d.err == nil; count-- {
		r.readField(d, take(d, msgp.ReadMapKeyZC))
	}
	return r, d.rest, d.err
}

// readField reads the value of a field that every driver gets.
func (r *request) readField(d *decoder, name []byte) {
	switch string(name) {
	case "op":
		r.op = take(d, msgp.ReadStringBytes)
	case "id":
		r.id = take(d, msgp.ReadUint64Bytes)
	case "client":
		r.client = take(d, msgp.ReadUint64Bytes)
	case "txn":
		r.txn = take(d, msgp.ReadUint64Bytes)
	case "timeout_ms":
		r.timeout = take(d, msgp.ReadInt64Bytes)
	case "writes":
		r.writes = takeList(d, readWrite)
	case "keys":
		r.keys = takeList(d, msgp.ReadBytesZC)
	case "values":
		r.values = takeList(d, msgp.ReadBytesZC)
	case "expected":
		r.expected = take(d, msgp.ReadBytesZC)
	case "start":
		r.start = take(d, msgp.ReadBytesZC)
	case "end":
		r.end = take(d, msgp.ReadBytesZC)
	case "limit":
		r.limit = take(d, msgp.ReadIntBytes)
	case "ts":
		r.ts = take(d, msgp.ReadUint64Bytes)
	case "pessimistic", "fair":
		if take(d, msgp.ReadBoolBytes) {
			r.flags |= flagOf[string(name)]
		}
	case "commit", "read_from":
		r.flags |= flagOf[string(take(d, msgp.ReadStringZC))]
	case "pd":
		r.pd = takeList(d, msgp.ReadStringBytes)
	case "cacert":
		r.access.cacert = take(d, msgp.ReadStringBytes)
	case "cert":
		r.access.cert = take(d, msgp.ReadStringBytes)
	case "key":
		r.access.key = take(d, msgp.ReadStringBytes)
	case "keyspace":
		r.access.keyspace = take(d, msgp.ReadStringBytes)
	case "raw":
		r.access.raw = take(d, msgp.ReadBoolBytes)
	default:
		r.readAddition(d, name)
	}
}

// readAddition reads the value of a field that only this program knows, and skips that of an unknown one.
func (r *request) readAddition(d *decoder, name []byte) {
	switch string(name) {
	case "deadline_percent":
		r.deadlinePercent = take(d, msgp.ReadIntBytes)
	case "process":
		process := take(d, msgp.ReadIntBytes)
		r.process = &process
	case "replica":
		r.replica = take(d, msgp.ReadIntBytes)
	case "address":
		r.address = take(d, msgp.ReadStringBytes)
	case "route":
		r.route = take(d, msgp.ReadBytesZC)
	case "seed":
		r.seed = take(d, msgp.ReadUint64Bytes)
	case "held":
		r.held = takeList(d, msgp.ReadStringBytes)
	case "subscription":
		r.subscription = take(d, msgp.ReadUint64Bytes)
	case "service":
		r.service = take(d, msgp.ReadStringBytes)
	case "seconds":
		r.seconds = take(d, msgp.ReadInt64Bytes)
	default:
		take(d, msgp.ReadIntfBytes)
	}
}

func readWrite(data []byte) (w write, _ []byte, _ error) {
	d := &decoder{rest: data}
	for count := take(d, msgp.ReadMapHeaderBytes); count > 0 && d.err == nil; count-- {
		switch string(take(d, msgp.ReadMapKeyZC)) {
		case "op":
			w.kind = take(d, msgp.ReadStringBytes)
		case "key":
			w.key = take(d, msgp.ReadBytesZC)
		case "value":
			w.value = take(d, msgp.ReadBytesZC)
		default:
			take(d, msgp.ReadIntfBytes)
		}
	}
	return w, d.rest, d.err
}
