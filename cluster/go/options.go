package main

import (
	"flag"
	"net"
	"strings"

	"quorumquake.invalid/client-go/access"
)

// options are the command line.
type options struct {
	settings     access.Settings
	known        access.Names
	zone         string
	tracePath    string
	tracesTap    bool
	fuzzPrefix   string
	ownCluster   bool
	sendsSingle  bool
	readsRecords bool
	stalls       bool
	backsUp      bool
	arguments    []string // of the driver: routes of the form SERVER=PROXY; of the other modes: see pd
}

func parseOptions(arguments []string) options {
	o := options{known: access.Names{}}
	flags := flag.NewFlagSet("client-go", flag.ExitOnError)
	flags.StringVar(&o.settings.CACert, "cacert", "", "file of the CA; without it there is no TLS")
	flags.StringVar(&o.settings.Cert, "cert", "", "file of the client's certificate")
	flags.StringVar(&o.settings.Key, "key", "", "file of its private key")
	flags.StringVar(&o.settings.Keyspace, "keyspace", "", "name of a keyspace, for API version 2")
	flags.BoolVar(&o.settings.Raw, "raw", false, "make no transactional call")
	flags.Func("name", "NAME=ADDRESS of a server that this machine does not know by its name", o.known.Add)
	flags.StringVar(&o.zone, "zone", "", "zone of the clients, whose replicas are preferred")
	flags.StringVar(&o.tracePath, "trace", "", "file to which the requests of all clients are appended")
	flags.BoolVar(&o.tracesTap, "trace-wire", false, "also append the requests that another driver sends through the tap")
	flags.StringVar(&o.fuzzPrefix, "fuzz", "", "carry out the programs of `quorumquake fuzz` below this prefix")
	flags.BoolVar(&o.ownCluster, "own-cluster", false, "these programs may split and merge regions, and move leaders")
	flags.BoolVar(&o.sendsSingle, "single", false, "send the programs of single requests that the standard input has")
	flags.BoolVar(&o.readsRecords, "records", false, "print the MVCC records of the keys that the standard input names")
	flags.BoolVar(&o.stalls, "stalls", false, "send the single requests that the standard input names")
	flags.BoolVar(&o.backsUp, "backups", false, "coordinate the backups that the standard input asks for")
	flags.Parse(arguments)
	o.arguments = flags.Args()
	return o
}

// pd returns the addresses of PD, which the first argument lists.
func (o options) pd() []string { return strings.Split(o.arguments[0], ",") }

// applyAccess sets the names and certificates for all later connections.
func (o options) applyAccess() {
	if len(o.known) > 0 {
		net.DefaultResolver = o.known.Resolver(net.DefaultResolver)
	}
	o.settings.UseCertificates()
}
