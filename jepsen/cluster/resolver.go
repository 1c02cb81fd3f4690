// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/net/dns/dnsmessage"
)

// resolver is the DNS server of a cluster's network. It knows only the nodes.
type resolver struct {
	hosts sync.Map // netip.Addr by absolute name
	hangs atomic.Bool
}

// advertised is the host that the other nodes dial.
func (n *Node) advertised() string {
	if n.cluster.options.Names {
		return n.Name + ".cluster.test"
	}
	return n.Host
}

func (c *Cluster) startResolver() error {
	c.resolver = &resolver{}
	for _, n := range c.Nodes {
		c.resolver.add(n)
	}
	var socket net.PacketConn
	if err := c.inHub(func() (err error) {
		socket, err = net.ListenPacket("udp4", hubHost+":53")
		return err
	}); err != nil {
		return err
	}
	c.AtEnd(func() { socket.Close() })
	go c.resolver.serve(socket)
	return os.WriteFile(c.Nodes[0].tools+"/resolv.conf", []byte("nameserver "+hubHost+"\n"), 0o644)
}

func (r *resolver) add(n *Node) { r.hosts.Store(n.advertised()+".", netip.MustParseAddr(n.Host)) }

func (r *resolver) serve(socket net.PacketConn) {
	for packet := make([]byte, 1500); ; {
		size, from, err := socket.ReadFrom(packet)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		if r.hangs.Load() || query.Unpack(packet[:size]) != nil || len(query.Questions) != 1 {
			continue
		}
		if reply, err := r.answer(query).Pack(); err == nil {
			socket.WriteTo(reply, from)
		}
	}
}

func (r *resolver) answer(query dnsmessage.Message) *dnsmessage.Message {
	question := query.Questions[0]
	reply := &dnsmessage.Message{Questions: query.Questions,
		Header: dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true, RecursionAvailable: true}}
	host, known := r.hosts.Load(question.Name.String())
	switch {
	case !known:
		reply.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA:
		reply.Answers = []dnsmessage.Resource{{Body: &dnsmessage.AResource{A: host.(netip.Addr).As4()},
			Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET}}}
	}
	return reply
}

// HangResolver makes the resolver drop all queries, or answer again. The cluster needs Options.Names.
func (c *Cluster) HangResolver(hangs bool) { c.resolver.hangs.Store(hangs) }
