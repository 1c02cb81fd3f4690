// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

const patience = 30 * time.Second // with changes of the members

// Replace removes a member, empties its disk, and has it join anew. The others are asked.
func (c *Cluster) Replace(n *Node) error {
	other := c.Nodes[0]
	if other == n {
		other = c.Nodes[1]
	}
	if err := retry("remove "+n.Name, func() error {
		s, err := other.Status()
		switch {
		case err != nil:
			return err
		case s.Role(n.Name) == "":
			return nil
		case s.Leader == n.Name:
			_, err = other.Command("cluster", "transfer", other.Name)
		default:
			_, err = other.Command("cluster", "remove", n.Name, "-renewIn", "3s", "-yes")
		}
		return errors.Join(err, errors.New("not yet"))
	}); err != nil {
		return err
	}
	n.Kill()
	if err := n.makeDisk(); err != nil {
		return err
	}
	// After the removal of its last old member, a cluster uses the new features, and refuses the old version.
	if c.target != "" {
		n.lock.Lock()
		n.server = c.target
		n.lock.Unlock()
	}
	if err := retry("let "+n.Name+" join", func() error { return n.join(other) }); err != nil {
		return err
	}
	return await(n.Name+" votes again", patience, func() bool {
		s, err := other.Status()
		role := s.Role(n.Name)
		return err == nil && (role == "follower" || role == "leader")
	})
}

// join starts the node with a token of another one.
func (n *Node) join(other *Node, flags ...string) error {
	token, err := other.Command(append([]string{"cluster", "token"}, flags...)...)
	if err != nil {
		return err
	}
	return n.startWithToken(token)
}

func (n *Node) startWithToken(token string) error {
	return n.Start("-join", strings.TrimSpace(strings.TrimPrefix(token, "Token: ")))
}

// retry is for what may be refused for a moment, as when the leader changes.
func retry(what string, try func() error) error {
	var last error
	err := await(what, patience, func() bool {
		last = try()
		return last == nil
	})
	if err != nil {
		return fmt.Errorf("%w: %w", err, last)
	}
	return nil
}
