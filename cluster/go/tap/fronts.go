package tap

import (
	"context"
	"net"
	"strings"
	"sync"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"

	"quorumquake.invalid/client-go/forward"
	"quorumquake.invalid/client-go/rpc"
)

// fronts listen on loopback, each for one member of PD or one store. A front forwards only to its own server, and
// only the harness and PD's answers name servers.
type fronts struct {
	handle func(ctx context.Context, server string, c *forward.Call) error

	mu        sync.Mutex
	addresses map[string]string // of the fronts, by those of their servers
}

// addressFor returns the address of a server's front, which it opens if necessary. A scheme stays as it is.
func (f *fronts) addressFor(server string) (string, error) {
	if scheme, rest, ok := strings.Cut(server, "://"); ok {
		address, err := f.addressFor(rest)
		return scheme + "://" + address, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if address, ok := f.addresses[server]; ok || server == "" {
		return address, nil
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	go f.serve(server, listener)
	if f.addresses == nil {
		f.addresses = map[string]string{}
	}
	f.addresses[server] = listener.Addr().String()
	return f.addresses[server], nil
}

func (f *fronts) serve(server string, listener net.Listener) {
	conn := forward.Connect(server, func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address) // gRPC's resolver may have chosen a proxy of the harness
	})
	err := forward.NewServer(func(_ any, in grpc.ServerStream) error {
		c := forward.NewCall(in, conn)
		c.Headers.Delete("tikv-forwarded-host") // these would make the server call an address of the client's choice
		c.Headers.Delete("pd-forwarded-host")
		return f.handle(in.Context(), server, c)
	}).Serve(listener)
	panic(err) // the harness notices the end of the process, but would take a mute front for TiKV's fault
}

// redirect replaces the addresses of servers in an answer of PD by those of their fronts. Other answers stay the same.
func (f *fronts) redirect(method string, frame []byte) (_ []byte, err error) {
	var answer rpc.Message
	switch method {
	case "/pdpb.PD/GetMembers":
		answer = &pdpb.GetMembersResponse{}
	case "/pdpb.PD/GetStore":
		answer = &pdpb.GetStoreResponse{}
	case "/pdpb.PD/GetAllStores":
		answer = &pdpb.GetAllStoresResponse{}
	default:
		return frame, nil
	}
	if err = answer.Unmarshal(frame); err != nil {
		return nil, err
	}
	for _, address := range addressesIn(answer) {
		if *address, err = f.addressFor(*address); err != nil {
			return nil, err
		}
	}
	return answer.Marshal()
}

func addressesIn(answer rpc.Message) (addresses []*string) {
	var stores []*metapb.Store
	switch a := answer.(type) {
	case *pdpb.GetMembersResponse:
		for _, member := range append(a.Members, a.Leader, a.EtcdLeader) {
			for i := range member.GetClientUrls() {
				addresses = append(addresses, &member.ClientUrls[i])
			}
		}
	case *pdpb.GetStoreResponse:
		stores = append(stores, a.Store)
	case *pdpb.GetAllStoresResponse:
		stores = a.Stores
	}
	for _, store := range stores {
		if store != nil {
			addresses = append(addresses, &store.Address)
		}
	}
	return addresses
}
