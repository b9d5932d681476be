package single

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

const (
	callTimeout = 10 * time.Second
	groupBytes  = 8       // in an encoded key, a marker follows each group
	windowBytes = 1 << 20 // with a fixed window, gRPC sends no pings to measure the bandwidth
)

// cluster has the connections to PD and the stores, and remembers regions.
type cluster struct {
	addresses []string // of PD
	leader    string   // PD's leader; empty until it is known
	header    *pdpb.RequestHeader
	regions   []*region
	*connections
}

// connections has one connection to each server, which the lanes share.
type connections struct{ byAddress sync.Map }

// region is a region with its leader.
type region struct {
	*metapb.Region
	leader   *metapb.Peer
	address  string
	isSynced bool // its leader has taken max_ts from PD
}

func (r *region) contains(border []byte) bool {
	return bytes.Compare(r.StartKey, border) <= 0 && (len(r.EndKey) == 0 || bytes.Compare(border, r.EndKey) < 0)
}

// encoded returns a key as the borders of regions have it.
func encoded(key []byte) (border []byte) {
	for ; len(key) >= groupBytes; key = key[groupBytes:] {
		border = append(append(border, key[:groupBytes]...), 0xff)
	}
	missing := groupBytes - len(key)
	return slices.Concat(border, key, make([]byte, missing), []byte{byte(0xff - missing)})
}

// directCodec calls kvproto's generated code, which is faster than gRPC's adapter for it.
type directCodec struct{}

func (directCodec) Name() string { return "proto" }

func (directCodec) Marshal(v any) ([]byte, error) {
	return v.(interface{ Marshal() ([]byte, error) }).Marshal()
}

func (directCodec) Unmarshal(data []byte, v any) error {
	return v.(interface{ Unmarshal([]byte) error }).Unmarshal(data)
}

func (c *connections) dial(address string) (*grpc.ClientConn, error) {
	if known, isKnown := c.byAddress.Load(address); isKnown {
		return known.(*grpc.ClientConn), nil
	}
	soon := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, MaxDelay: 300 * time.Millisecond}
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: soon, MinConnectTimeout: callTimeout}),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(windowBytes),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(directCodec{})))
	if err == nil {
		c.byAddress.Store(address, conn)
	}
	return conn, err
}

// rpcFailure returns an error that names only the kind, so that equal failures have equal texts.
func rpcFailure(server string, err error) error {
	return fmt.Errorf("a call of %s failed: %s", server, status.Code(err))
}

// askPD sends a request to PD's leader. After an error, the next call looks for the leader again.
func askPD[Request any, Answer interface{ GetHeader() *pdpb.ResponseHeader }](
	c *cluster,
	method func(pdpb.PDClient, context.Context, *Request, ...grpc.CallOption) (Answer, error),
	request *Request,
) (answer Answer, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	conn, err := c.pd(ctx)
	if err != nil {
		return answer, err
	}
	if answer, err = method(pdpb.NewPDClient(conn), ctx, request); err != nil {
		c.leader = ""
		return answer, rpcFailure("PD", err)
	}
	if refusal := answer.GetHeader().GetError(); refusal != nil {
		return answer, fmt.Errorf("PD refuses: %s", refusal.Message)
	}
	return answer, nil
}

// pd returns the connection to PD's leader, and completes the header for requests.
func (c *cluster) pd(ctx context.Context) (*grpc.ClientConn, error) {
	for _, address := range c.addresses {
		if c.leader != "" {
			break
		}
		conn, err := c.dial(address)
		if err != nil {
			return nil, err
		}
		members, _ := pdpb.NewPDClient(conn).GetMembers(ctx, &pdpb.GetMembersRequest{})
		if urls := members.GetLeader().GetClientUrls(); len(urls) > 0 {
			c.leader, c.header.ClusterId = strings.TrimPrefix(urls[0], "http://"), members.Header.GetClusterId()
		}
	}
	if c.leader == "" {
		return nil, errors.New("PD does not answer, or has no leader")
	}
	return c.dial(c.leader)
}

// nowMS returns PD's time.
func (c *cluster) nowMS() (uint64, error) {
	once := func(
		pd pdpb.PDClient, ctx context.Context, request *pdpb.TsoRequest, _ ...grpc.CallOption,
	) (*pdpb.TsoResponse, error) {
		stream, err := pd.Tso(ctx)
		if err != nil {
			return nil, err
		}
		_ = stream.Send(request) // Recv reports its error
		return stream.Recv()
	}
	answer, err := askPD(c, once, &pdpb.TsoRequest{Header: c.header, Count: 1})
	return uint64(answer.GetTimestamp().GetPhysical()), err
}

func (c *cluster) loadKeyspace(name string) (uint32, error) {
	load := func(
		_ pdpb.PDClient, ctx context.Context, request *keyspacepb.LoadKeyspaceRequest, _ ...grpc.CallOption,
	) (*keyspacepb.LoadKeyspaceResponse, error) {
		conn, _ := c.dial(c.leader) // askPD has connected
		return keyspacepb.NewKeyspaceClient(conn).LoadKeyspace(ctx, request)
	}
	answer, err := askPD(c, load, &keyspacepb.LoadKeyspaceRequest{Header: c.header, Name: name})
	return answer.GetKeyspace().GetId(), err
}

func (c *cluster) stores() ([]*metapb.Store, error) {
	request := &pdpb.GetAllStoresRequest{Header: c.header, ExcludeTombstoneStores: true}
	answer, err := askPD(c, pdpb.PDClient.GetAllStores, request)
	return answer.GetStores(), err
}

// locate returns the region that has an encoded key. It asks PD only for a region that it does not remember.
func (c *cluster) locate(border []byte) (*region, error) {
	for _, known := range c.regions {
		if known.contains(border) {
			return known, nil
		}
	}
	found, err := askPD(c, pdpb.PDClient.GetRegion, &pdpb.GetRegionRequest{Header: c.header, RegionKey: border})
	if err != nil {
		return nil, err
	}
	if found.Region == nil || found.Leader.GetStoreId() == 0 {
		return nil, errors.New("PD knows no leader of the region")
	}
	store, err := askPD(c, pdpb.PDClient.GetStore, &pdpb.GetStoreRequest{Header: c.header, StoreId: found.Leader.StoreId})
	if err != nil {
		return nil, err
	}
	located := &region{Region: found.Region, leader: found.Leader, address: store.Store.GetAddress()}
	c.regions = append(c.regions, located)
	return located, nil
}

func (c *cluster) forgetRegions() { c.regions = nil }

// statusAddress returns where a store serves HTTP. A store may announce only the address on which it listens.
func statusAddress(store *metapb.Store) string {
	host, _, _ := net.SplitHostPort(store.Address)
	_, port, _ := net.SplitHostPort(store.StatusAddress)
	return net.JoinHostPort(host, port)
}

// askHTTP posts the content as JSON, or sends a GET if there is none.
func askHTTP(address, path string, content message) (text []byte, err error) {
	client, url := http.Client{Timeout: callTimeout}, "http://"+address+path
	var answer *http.Response
	if content == nil {
		answer, err = client.Get(url)
	} else {
		body, _ := json.Marshal(content)
		answer, err = client.Post(url, "application/json", bytes.NewReader(body))
	}
	if err == nil {
		defer answer.Body.Close()
		text, err = io.ReadAll(answer.Body)
	}
	if err != nil {
		return nil, fmt.Errorf("a server does not answer at %s", path)
	}
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("a server refuses %s: %s", path, bytes.TrimSpace(text))
	}
	return text, nil
}
