package main

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/util/async"
)

// The address at which the proxy of the harness forwards to each store, and the reverse. Empty without a proxy.
var proxyOf, storeBehind = map[string]string{}, map[string]string{}

// useRoutes reads arguments of the form STORE=PROXY.
func useRoutes(routes []string) {
	for _, route := range routes {
		store, proxy, _ := strings.Cut(route, "=")
		proxyOf[store], storeBehind[proxy] = proxy, store
	}
}

func viaProxy(store string) string { return cmp.Or(proxyOf[store], store) }

func behindProxy(address string) string { return cmp.Or(storeBehind[address], address) }

// detour sends requests through the proxy. client-go has the true addresses of the stores from PD.
type detour struct{ tikv.Client }

func (d detour) CloseAddr(store string) error { return d.Client.CloseAddr(viaProxy(store)) }

func (d detour) SendRequest(
	ctx context.Context, store string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	return d.Client.SendRequest(ctx, viaProxy(store), req, timeout)
}

func (d detour) SendRequestAsync(
	ctx context.Context, store string, req *tikvrpc.Request, done async.Callback[*tikvrpc.Response],
) {
	d.Client.SendRequestAsync(ctx, viaProxy(store), req, done)
}
