package access

import (
	"cmp"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/resolver"
)

// detours has the address at which the proxy of the harness forwards to each store or member of PD.
//
// It replaces the resolver by which gRPC finds the addresses that client-go and PD's client dial. These clients see only
// the true addresses, and under TLS gRPC checks a certificate against the name of the server, not that of the proxy.
type detours struct {
	proxyOf atomic.Pointer[map[string]string]
}

// UseRoutes reads arguments of the form SERVER=PROXY, and lets all connections to these servers go through the proxy.
// It must precede the first connection, because gRPC reads its table of resolvers without a lock.
func UseRoutes(routes []string) *detours {
	d := &detours{}
	d.Replace(routes)
	resolver.Register(d)
	return d
}

// Replace sets the routes for new connections.
func (d *detours) Replace(routes []string) {
	proxyOf := map[string]string{}
	for _, route := range routes {
		server, proxy, _ := strings.Cut(route, "=")
		proxyOf[server] = proxy
	}
	d.proxyOf.Store(&proxyOf)
}

// Scheme implements resolver.Builder.
func (*detours) Scheme() string { return "passthrough" }

// Build implements resolver.Builder.
func (d *detours) Build(
	target resolver.Target, connection resolver.ClientConn, _ resolver.BuildOptions,
) (resolver.Resolver, error) {
	address := cmp.Or((*d.proxyOf.Load())[target.Endpoint()], target.Endpoint())
	_ = connection.UpdateState(resolver.State{Addresses: []resolver.Address{{Addr: address}}}) // as gRPC's own does
	return d, nil
}

// ResolveNow implements resolver.Resolver.
func (*detours) ResolveNow(resolver.ResolveNowOptions) {}

// Close implements resolver.Resolver.
func (*detours) Close() {}
