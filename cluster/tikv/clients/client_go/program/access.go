package main

import (
	"flag"
	"net"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

// clientOptions choose the keyspace of all clients. Empty in a cluster with API version 1.
var clientOptions []txnkv.ClientOpt

// useAccess reads the options that say how to connect (cluster/tikv/access.py), and returns the arguments after them.
func useAccess(arguments []string) []string {
	var given access
	flags := flag.NewFlagSet("client-go", flag.ExitOnError)
	flags.StringVar(&given.cacert, "cacert", "", "file of the CA; without it there is no TLS")
	flags.StringVar(&given.cert, "cert", "", "file of the client's certificate")
	flags.StringVar(&given.key, "key", "", "file of its private key")
	flags.StringVar(&given.keyspace, "keyspace", "", "name of a keyspace, for API version 2")
	flags.StringVar(&clientZone, "zone", "", "zone of the clients, whose replicas are preferred")
	flags.BoolVar(&given.raw, "raw", false, "make no transactional call")
	flags.StringVar(&fuzzPrefix, "fuzz", "", "carry out the programs of `quorumquake fuzz` below this prefix")
	flags.BoolVar(&ownCluster, "own-cluster", false, "these programs may split and merge regions, and move leaders")
	trace := flags.String("trace", "", "file to which the requests of all clients are appended")
	tracesWire := flags.Bool("trace-wire", false, "also append the requests that another driver sends through the wire")
	flags.BoolVar(&readsRecords, "records", false, "print the MVCC records of the keys that the standard input names")
	known := names{}
	flags.Func("name", "NAME=ADDRESS of a server that this machine does not know by its name", known.add)
	flags.Parse(arguments)
	if len(known) > 0 {
		net.DefaultResolver = known.resolver(net.DefaultResolver)
	}
	if *trace != "" {
		useTrace(*trace, *tracesWire)
	}
	given.use()
	return flags.Args()
}

// access says how to connect. A driver gets it with `hello`, and the interpreter of fuzz as options.
type access struct {
	cacert, cert, key, keyspace string
	raw                         bool
}

// use applies it to all later connections.
func (a access) use() {
	rawOnly = a.raw
	security := config.Security{ClusterSSLCA: a.cacert, ClusterSSLCert: a.cert, ClusterSSLKey: a.key}
	config.UpdateGlobal(func(all *config.Config) { all.Security = security })
	if a.keyspace != "" {
		clientOptions = []txnkv.ClientOpt{txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(a.keyspace)}
		rawOptions = []rawkv.ClientOpt{rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace(a.keyspace)}
	}
}
