package access

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// Names has the addresses of servers whose names this machine does not know. Each name ends with a dot.
//
// It acts as the name server of this process, because detours would not reach the etcd client inside client-go. That
// client turns to PD's advertised names after 30 s, and 90 s after its last answer client-go refuses all reads.
type Names map[string]netip.Addr

// Add reads an argument of the form NAME=ADDRESS.
func (n Names) Add(argument string) (err error) {
	name, address, _ := strings.Cut(argument, "=")
	n[strings.ToLower(strings.TrimSuffix(name, "."))+"."], err = netip.ParseAddr(address)
	return err
}

// Resolver returns a DNS resolver that knows these names, and asks `system` for all others.
func (n Names) Resolver(system *net.Resolver) *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		client, server := net.Pipe()
		go n.answer(ctx, server, system)
		return client, nil
	}}
}

// answer serves one question of DNS over a stream.
func (n Names) answer(ctx context.Context, conn net.Conn, system *net.Resolver) {
	defer conn.Close()
	var length uint16
	var message dnsmessage.Message
	if binary.Read(conn, binary.BigEndian, &length) != nil {
		return
	}
	query := make([]byte, length)
	if _, err := io.ReadFull(conn, query); err != nil || message.Unpack(query) != nil || len(message.Questions) != 1 {
		return
	}
	question := message.Questions[0]
	message.Response, message.Authoritative, message.Additionals = true, true, nil
	for _, address := range n.find(ctx, strings.ToLower(question.Name.String()), system) {
		found := dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class}}
		if address = address.Unmap(); address.Is4() && question.Type == dnsmessage.TypeA {
			found.Body = &dnsmessage.AResource{A: address.As4()}
		} else if address.Is6() && question.Type == dnsmessage.TypeAAAA {
			found.Body = &dnsmessage.AAAAResource{AAAA: address.As16()}
		} else {
			continue
		}
		message.Answers = append(message.Answers, found)
	}
	if reply, err := message.Pack(); err == nil {
		_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
	}
}

func (n Names) find(ctx context.Context, name string, system *net.Resolver) []netip.Addr {
	if address, ok := n[name]; ok {
		return []netip.Addr{address}
	}
	for own := range n {
		if strings.HasPrefix(name, own) {
			return nil // Go first tries the search domains of this machine, whose name server may be slow
		}
	}
	addresses, _ := system.LookupNetIP(ctx, "ip", name)
	return addresses
}
