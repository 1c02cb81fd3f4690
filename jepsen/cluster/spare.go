// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
)

// Spare is a machine that is no member yet, and none of c.Nodes: faults leave it alone.
func (c *Cluster) Spare(name string) (*Node, error) {
	n, err := c.extraNode(name, name, "10.77.0.100")
	if c.resolver != nil {
		c.resolver.add(n)
	}
	return n, err
}

// Machine is like Spare, but has the name and the address that the node with this number would have.
func (c *Cluster) Machine(number int) (*Node, error) {
	name := fmt.Sprintf("n%d", number)
	return c.extraNode(name, name, fmt.Sprintf("10.77.0.%d", number))
}

// Keep replaces c.Nodes after a test has changed the members. The other machines are removed with the cluster.
func (c *Cluster) Keep(members []*Node) {
	for _, n := range c.Nodes {
		if !slices.Contains(members, n) {
			c.discardAtEnd(n)
		}
	}
	c.Nodes = members
}

func (c *Cluster) discardAtEnd(n *Node) {
	c.AtEnd(func() {
		n.Kill()
		n.remove()
	})
}

// extraNode adds a machine with its files in a folder of that name. The machine is removed with the cluster.
func (c *Cluster) extraNode(name, folder, host string) (*Node, error) {
	like := c.Nodes[0]
	n := c.newNode(name, host, like.server, filepath.Join(like.tools, folder))
	c.discardAtEnd(n)
	return n, n.plug("port-" + folder)
}

// JoinAnew has the node join with an empty disk, by a token of another one; flags are those of `cluster token`.
func (n *Node) JoinAnew(other *Node, flags ...string) error {
	n.Kill()
	if err := n.furnish(); err != nil {
		return err
	}
	return n.join(other, flags...)
}

// JoinWith joins with an empty disk. `token` is the output of `cluster token`.
func (n *Node) JoinWith(token string) error {
	n.Kill()
	if err := n.furnish(); err != nil {
		return err
	}
	return n.startWithToken(token)
}
