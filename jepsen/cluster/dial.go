// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

const apiPort, peerPort = "8081", "8082"

// A process is in the network of its first thread: that one stays with main(), and never goes into another.
func init() { runtime.LockOSThread() }

// Dial connects to a node's API port as an agent on another machine does. Cables that are cut between nodes are whole for agents.
func (c *Cluster) Dial(ctx context.Context, to *Node) (net.Conn, error) {
	var conn net.Conn
	err := c.inHub(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(to.Host, apiPort))
		return err
	})
	return conn, err
}

// inHub calls open in the switch's network: a socket belongs to the namespace of the thread that creates it.
func (c *Cluster) inHub(open func() error) error { return inSpace(c.hub(), open) }

// TakePort keeps a port of the node's machine in use until the cluster is closed.
func (c *Cluster) TakePort(n *Node, port string) error {
	return inSpace(n.space, func() error {
		listener, err := net.Listen("tcp", ":"+port)
		if err == nil {
			c.AtEnd(func() { listener.Close() })
		}
		return err
	})
}

func inSpace(space string, open func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		err := enter(space)
		if err == nil {
			err = open()
		}
		done <- err
	}()
	return <-done
}

func enter(space string) error {
	file, err := os.Open("/run/netns/" + space)
	if err != nil {
		return err
	}
	defer file.Close()
	return unix.Setns(int(file.Fd()), unix.CLONE_NEWNET)
}

// AtEnd has something done when the cluster is closed, before its nodes end.
func (c *Cluster) AtEnd(do func()) { c.ends = append(c.ends, do) }

// Listen opens a port on the switch, which all nodes reach. The port is closed with the cluster.
func (c *Cluster) Listen() (listener net.Listener, err error) {
	err = c.inHub(func() (err error) {
		listener, err = net.Listen("tcp", net.JoinHostPort(hubHost, "0"))
		return err
	})
	if err == nil {
		c.AtEnd(func() { listener.Close() })
	}
	return listener, err
}
