package driver

import (
	"cmp"
	"runtime/debug"
	"strings"

	"quorumquake.invalid/client-go/protocol"
)

// capabilities are the words of `can`.
var capabilities = []string{
	"optimistic", "pessimistic", "fair", "two-phase", "async", "one-phase", "pipelined", "follower", "stale",
	"snapshot", "tls", "keyspace", protocol.WriteInsert, protocol.OpLock, protocol.OpScan, protocol.OpScanReverse,
	protocol.RawGet, protocol.RawBatchGet, protocol.RawScan, protocol.RawPut, protocol.RawBatchPut, protocol.RawDelete,
	protocol.RawBatchDelete, protocol.RawCompareAndSwap,
}

// hello keeps the settings for all later connections, and replies with the version and the capabilities.
func (s *server) hello(r *protocol.Request) {
	s.addresses = r.PD
	r.Access.Keyspace = cmp.Or(r.Access.Keyspace, s.Access.Keyspace)
	s.Access = r.Access
	s.Access.UseCertificates()
	s.replies.Send(&protocol.Reply{
		ID: r.ID, Version: protocol.Version, Library: "client-go", LibraryVersion: libraryVersion(), Can: capabilities,
	})
}

// libraryVersion returns the version of client-go in this program. A checkout has none.
func libraryVersion() string {
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			if module.Path == "github.com/tikv/client-go/v2" && module.Replace == nil {
				return strings.TrimPrefix(module.Version, "v")
			}
		}
	}
	return ""
}
