package main

import (
	"runtime/debug"
	"strings"
)

// capabilities are the words of `can`.
var capabilities = []string{
	"optimistic", "pessimistic", "fair", "two-phase", "async", "one-phase", "pipelined", "follower", "stale",
	"snapshot", "tls", "keyspace", writeInsert, opLock, opScan, opScanReverse,
	rawGet, rawBatchGet, rawScan, rawPut, rawBatchPut, rawDelete, rawBatchDelete, rawCompareAndSwap,
}

// hello keeps the settings for all later connections, and replies with what this driver is.
func (s *server) hello(r *request) {
	s.addresses = r.pd
	r.access.use()
	s.replies.send(&reply{id: r.id, isHello: true})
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
