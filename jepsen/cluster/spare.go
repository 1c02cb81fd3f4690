// SPDX-License-Identifier: Apache-2.0

package cluster

import "path/filepath"

// Spare is a machine that is no member yet, and none of c.Nodes: faults leave it alone.
func (c *Cluster) Spare(name string) (*Node, error) {
	n, err := c.extraNode(name, name, "10.77.0.100")
	if c.resolver != nil {
		c.resolver.add(n)
	}
	return n, err
}

// extraNode adds a machine with its files in a folder of that name. The machine is removed with the cluster.
func (c *Cluster) extraNode(name, folder, host string) (*Node, error) {
	like := c.Nodes[0]
	n := c.newNode(name, host, like.server, filepath.Join(like.tools, folder))
	c.AtEnd(func() {
		n.Kill()
		n.remove()
	})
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
