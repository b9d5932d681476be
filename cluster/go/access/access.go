// Package access reaches the servers of a cluster: with its certificates, keyspace, names and proxies.
package access

import (
	"errors"
	"math"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// Settings says how to connect (cluster/tikv/access.py). A driver gets it with `hello`, and the other modes as options.
type Settings struct {
	CACert, Cert, Key string
	Keyspace          string // empty in a cluster with API version 1
	Raw               bool   // forbids transactions: with API version 1 they must not share a cluster with raw keys
}

// UseCertificates applies the certificates to all later connections. client-go has only a global setting for them.
func (a Settings) UseCertificates() {
	security := config.Security{ClusterSSLCA: a.CACert, ClusterSSLCert: a.Cert, ClusterSSLKey: a.Key}
	config.UpdateGlobal(func(all *config.Config) { all.Security = security })
}

// TxnOptions returns the options by which a transactional client chooses the keyspace.
func (a Settings) TxnOptions() []txnkv.ClientOpt {
	if a.Keyspace == "" {
		return nil
	}
	return []txnkv.ClientOpt{txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(a.Keyspace)}
}

// RawOptions returns those of a client of RawKV.
func (a Settings) RawOptions() []rawkv.ClientOpt {
	if a.Keyspace == "" {
		return nil
	}
	return []rawkv.ClientOpt{rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace(a.Keyspace)}
}

// CodecOf returns the codec that knows the keyspace of a connection.
func CodecOf(kv *txnkv.Client) tikv.Codec {
	return kv.GetPDClient().(*tikv.CodecPDClient).GetCodec()
}

// LeaderOfPD returns the connection of a client to PD's leader. Without one, it lets the client look for the leader.
func LeaderOfPD(kv *txnkv.Client) (*grpc.ClientConn, error) {
	discovery := kv.GetPDClient().GetServiceDiscovery()
	conn := discovery.GetServingEndpointClientConn()
	if conn == nil {
		discovery.ScheduleCheckMemberChanged()
		return nil, errors.New("PD has no known leader")
	}
	return conn, nil
}

const connectLimit = 5 * time.Second // a store that is paused or cut off never refuses a connection

// DialStore reaches a store as client-go does: with its certificates and its pings, and by the scheme of the detours.
func DialStore(address string) (*grpc.ClientConn, error) {
	params := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: connectLimit}
	return dial(address, grpc.WithConnectParams(params))
}

// DialEagerly is like DialStore, but soon reaches a store or a member of PD that returns, however long it was away.
// After a minute without a call it stops trying, because the server may have left the cluster.
func DialEagerly(address string) (*grpc.ClientConn, error) {
	pauses := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 2, MaxDelay: 500 * time.Millisecond}
	params := grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: 3 * time.Second}
	return dial(address, grpc.WithConnectParams(params), grpc.WithIdleTimeout(time.Minute))
}

func dial(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	certificates, err := config.GetGlobalConfig().Security.ToTLSConfig()
	if err != nil {
		return nil, err
	}
	security := insecure.NewCredentials()
	if certificates != nil {
		security = credentials.NewTLS(certificates)
	}
	return grpc.NewClient("passthrough:///"+address, append(options,
		grpc.WithTransportCredentials(security),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}),
	)...)
}
