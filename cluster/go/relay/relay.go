// Package relay is a proxy between the stores. It records their Raft messages, and drops or delays single ones.
//
// Each store takes the relay for its HTTP proxy, so all its gRPC calls to other stores arrive here. The harness
// (cluster/tikv/faults/raft_relay.py) makes every socket inside the network of the sending store. So partitions and
// other faults of the network act as they do without the relay.
package relay

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync"

	"quorumquake.invalid/client-go/forward"
	"quorumquake.invalid/client-go/transcript"
)

// A dialer connects the sender of a link to its receiver.
type dialer func(context.Context, link) (net.Conn, error)

type relay struct {
	rules    rules
	recorder transcript.Recorder
	dial     dialer
	tunnels  tunnels

	mu     sync.Mutex
	stores map[string]string // their names, by HOST:PORT
	routes map[link]*route
}

func newRelay(dial dialer) *relay {
	r := &relay{dial: dial, tunnels: make(tunnels), stores: map[string]string{}, routes: map[link]*route{}}
	go forward.NewServer(r.handle).Serve(r.tunnels)
	return r
}

// addStore serves a store that has `proxy` as its proxy, and that other stores call at `address`.
func (r *relay) addStore(name, address string, proxy net.Listener) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stores[address] = name
	go func() {
		for {
			conn, err := proxy.Accept()
			if err != nil {
				panic(err) // the harness notices the end of the relay, but would take a mute store for TiKV's fault
			}
			go r.openTunnel(name, conn)
		}
	}()
}

// openTunnel answers a store's CONNECT request. It refuses every target but a store.
func (r *relay) openTunnel(from string, conn net.Conn) {
	to := ""
	if request, err := http.ReadRequest(bufio.NewReader(conn)); err == nil && request.Method == http.MethodConnect {
		r.mu.Lock()
		to = r.stores[request.Host]
		r.mu.Unlock()
	}
	if to == "" {
		io.WriteString(conn, "HTTP/1.0 403 Forbidden\r\n\r\n")
		conn.Close()
		return
	}
	io.WriteString(conn, "HTTP/1.0 200 OK\r\n\r\n")
	r.tunnels <- tunnel{conn, link{from, to}}
}

func (r *relay) routeOf(l link) *route {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.routes[l] == nil {
		r.routes[l] = newRoute(l, r.dial)
	}
	return r.routes[l]
}

// A tunnel is a store's connection after its CONNECT. Its remote address is its link, which gRPC passes to each call.
type tunnel struct {
	net.Conn
	link link
}

func (t tunnel) RemoteAddr() net.Addr { return t.link }
func (l link) Network() string        { return "link" }
func (l link) String() string         { return l.from + ">" + l.to }

// tunnels is the listener of the gRPC server.
type tunnels chan tunnel

func (t tunnels) Accept() (net.Conn, error) { return <-t, nil }
func (t tunnels) Close() error              { return nil }
func (t tunnels) Addr() net.Addr            { return link{} }
