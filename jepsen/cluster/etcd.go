// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// EtcdTimers are etcd's heartbeat interval and election timeout.
type EtcdTimers struct{ Heartbeat, Election time.Duration }

func (t EtcdTimers) String() string {
	return fmt.Sprintf("a heartbeat of %v and an election timeout of %v", t.Heartbeat, t.Election)
}

// etcdCommand gives etcd the ports of a Trefoil node, so the same faults and connections work for both.
func (n *Node) etcdCommand() []string {
	peerURL := func(host string) string { return "http://" + host + ":" + peerPort }
	var members []string
	for _, member := range n.cluster.Nodes {
		members = append(members, member.Name+"="+peerURL(member.advertised()))
	}
	clientURL := "http://" + n.Host + ":" + apiPort
	return []string{n.tools + "/faultcalls", n.server, "--name", n.Name, "--data-dir", n.disk() + "/data",
		"--listen-client-urls", clientURL, "--advertise-client-urls", clientURL,
		"--listen-peer-urls", peerURL(n.Host), "--initial-advertise-peer-urls", peerURL(n.advertised()),
		"--initial-cluster", strings.Join(members, ","), "--pre-vote=true",
		"--heartbeat-interval", fmt.Sprint(n.cluster.options.EtcdTimers.Heartbeat.Milliseconds()),
		"--election-timeout", fmt.Sprint(n.cluster.options.EtcdTimers.Election.Milliseconds())}
}

// foundEtcd starts all members. They elect a leader afterwards.
func (c *Cluster) foundEtcd() error {
	for _, n := range c.Nodes {
		if err := errors.Join(n.furnish(), n.Start()); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) listens() bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	conn, err := n.cluster.Dial(ctx, n)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// EtcdVersion asks an etcd program for its version.
func EtcdVersion(program string) (string, error) {
	out, err := command(program, "--version")
	line, _, _ := strings.Cut(out, "\n")
	return strings.TrimPrefix(line, "etcd Version: "), err
}

func (c *Cluster) IsEtcd() bool { return c.options.Etcd }
