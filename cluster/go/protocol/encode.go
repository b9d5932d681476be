package protocol

import (
	"github.com/tinylib/msgp/msgp"

	"quorumquake.invalid/client-go/packed"
)

// committedBy has the protocol's word for each of client-go's ways to commit.
var committedBy = map[string]string{
	"2pc": "two-phase", "async_commit": "async", "1pc": "one-phase", "pipelined": "pipelined",
}

func appendValue(out, value []byte) []byte {
	if value == nil {
		return msgp.AppendNil(out)
	}
	return msgp.AppendBytes(out, value)
}

func appendSource(out []byte, s Source) []byte {
	out = msgp.AppendArrayHeader(out, 2)
	return msgp.AppendString(msgp.AppendString(out, s.Store), s.ServedAs)
}

func appendFault(out []byte, f RequestFault) []byte {
	out, _ = msgp.AppendIntf(out, []any{f.Fault, f.Request, f.Key, f.Ms, f.StartTS}) // it knows all these types
	return out
}

func (r *Reply) append(out []byte) []byte {
	e := new(packed.After(out))
	e.Number("id", r.ID)
	e.Text("error", r.Word)
	e.Text("message", r.Message)
	e.Number("start_ts", r.StartTS)
	e.Number("for_update_ts", r.ForUpdateTS)
	e.Number("commit_ts", r.CommitTS)
	e.Text("committed_by", committedBy[r.Mode])
	e.Number("ts", r.TS)
	if len(r.Keys) > 0 { // a key that a scan has found is not absent, even if its value is empty
		e.List("keys", r.Keys, msgp.AppendBytes)
		e.List("values", r.Values, msgp.AppendBytes)
	} else {
		e.List("values", r.Values, appendValue)
	}
	e.Flag("swapped", r.Swapped)
	e.Number("version", r.Version)
	e.Text("library", r.Library)
	e.Text("library_version", r.LibraryVersion)
	e.List("can", r.Can, msgp.AppendString)
	r.putAdditions(e)
	return e.Encoded()
}

// putAdditions writes the fields that other drivers lack.
func (r *Reply) putAdditions(e *packed.Map) {
	e.List("sources", r.Sources, appendSource)
	e.Text("said", r.Said)
	e.Number("expired_us", uint64(r.ExpiredUS))
	e.List("faults", r.Faults, appendFault)
	e.List("attempts", r.Attempts, msgp.AppendInt)
	e.Number("count", r.Count)
	if len(r.Counts) > 0 {
		e.Out = msgp.AppendMapHeader(e.Field("counts"), uint32(len(r.Counts)))
		for name, count := range r.Counts {
			e.Out = msgp.AppendInt(msgp.AppendString(e.Out, name), count)
		}
	}
	e.Number("safe_point", r.SafePoint)
	e.Number("region", r.Region)
	e.Bytes("start", r.Start)
	e.Bytes("end", r.End)
	e.Text("address", r.Address)
	e.Bytes("route", r.Route)
	e.List("records", r.Records, msgp.AppendBytes)
}
