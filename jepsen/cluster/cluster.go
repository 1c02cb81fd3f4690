// SPDX-License-Identifier: Apache-2.0

// Package cluster runs real nodes, each in a network namespace of its own.
package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const config = `server {
  trust_domain = "example.org" data_dir = "%[1]s/disk/data" socket_path = "%[1]s/api.sock" bind_address = "%[2]s" bind_port = "8081"
  ratelimit { attestation = false signing = false }
}
plugins {
  %[4]s
  NodeAttestor "join_token" { plugin_data {} }
}
cluster { name = "%[3]s" bind_address = "%[2]s" authority_spread = "1s" drain = "0s" %[5]s}
`

// Cluster of three or more nodes.
type Cluster struct {
	Nodes []*Node
	Hands sync.Mutex // held by who does a fault, or updates a node: each expects the processes to be as it has left them
	ends  []func()

	FirstRoot Root // with Options.Upstream

	options  Options
	spaces   string    // the prefix of its network namespaces
	resolver *resolver // nil unless options.Names is set
	clone    *Node     // the machine of StartClone; nil until then
	target   string    // the program to which an upgrade has begun; empty until then
}

// Options select the parts of a cluster that only some tests need.
type Options struct {
	ShortLog bool // a node that was down for a moment needs a snapshot
	Names    bool // the nodes advertise DNS names, which a resolver of the harness answers
	Plugin   bool // the KeyManager is an external plugin
	Upstream bool // the nodes share an upstream CA
	Endpoint bool // the nodes have a bundle endpoint
	Etcd     bool // the program is etcd

	EtcdTimers EtcdTimers
}

// Status is what `cluster status -output json` says.
type Status struct {
	Node     string    `json:"node"`
	Leader   string    `json:"leader"`
	Term     uint64    `json:"term"`
	Revision uint64    `json:"revision"`
	Voters   int       `json:"voters"`
	Quorum   bool      `json:"quorum"`
	Members  []Member  `json:"members"`
	Problems []Problem `json:"problems"`
	Orphans  []Orphan  `json:"stray_authorities"`
	Waiting  []struct {
		ID string `json:"authority_id"`
	} `json:"waiting_authorities"`
}

// Member is a row of the status.
type Member struct {
	Name  string `json:"name"`
	Role  string `json:"role"`
	State string `json:"state"`
	Asked string `json:"asked,omitempty"` // its answer to a node that has no leader
}

// Problem is a warning of the status.
type Problem struct {
	Code     string   `json:"code"`
	Members  []string `json:"members"`
	Text     string   `json:"text"`
	Remedy   string   `json:"remedy"`
	Degrades bool     `json:"degrades"`
}

// Orphan is a CA or a JWT key of a removed member.
type Orphan struct {
	Node     string `json:"node"`
	ID       string `json:"authority_id"`
	Upstream string `json:"upstream_authority_id"` // set if only the upstream CA can be revoked
	Tainted  bool   `json:"tainted"`
}

// Waits tells whether agents cannot know that authority yet.
func (s Status) Waits(authority string) bool {
	for _, one := range s.Waiting {
		if one.ID == authority {
			return true
		}
	}
	return false
}

// Role of a member; "": it is none.
func (s Status) Role(name string) string {
	for _, one := range s.Members {
		if one.Name == name && one.State != "removed" {
			return one.Role
		}
	}
	return ""
}

// Start makes a cluster of n nodes below dir and waits until all of them vote.
func Start(server, dir string, n int, options Options) (*Cluster, error) {
	c := &Cluster{options: options, spaces: newSpaces()}
	if err := installTools(dir); err != nil {
		return nil, err
	}
	if options.Upstream {
		root, err := NewRoot()
		if err := errors.Join(err, root.write(dir)); err != nil {
			return nil, err
		}
		c.FirstRoot = root
	}
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		host := fmt.Sprintf("10.77.0.%d", i+1)
		c.Nodes = append(c.Nodes, c.newNode(name, host, server, filepath.Join(dir, name)))
	}
	if err := c.found(); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) newNode(name, host, server, dir string) *Node {
	n := &Node{Name: name, Host: host, Socket: dir + "/api.sock", cluster: c, server: server, dir: dir,
		tools: filepath.Dir(dir), space: c.spaces + filepath.Base(dir)}
	n.env = append(os.Environ(), "FAULTIO="+n.switchOf("disk"), "FAULTCLOCK="+n.switchOf("clock"))
	if !c.options.Etcd {
		n.env = append(n.env, "SHIMS="+n.tools+"/faultio.so "+n.tools+"/faultclock.so")
	}
	if c.options.ShortLog {
		n.env = append(n.env, "TREFOIL_SET=log.trailing=100,state.checkpoint=16")
	}
	if c.options.Names {
		n.env = append(n.env, "RESOLV_CONF="+n.tools+"/resolv.conf")
	}
	return n
}

func (c *Cluster) found() error {
	if err := c.wire(); err != nil {
		return err
	}
	if c.options.Names {
		if err := c.startResolver(); err != nil {
			return err
		}
	}
	if c.options.Etcd {
		return c.foundEtcd()
	}
	for i, n := range c.Nodes {
		if err := n.furnish(); err != nil {
			return err
		}
		join := func() error { return n.Start("-bootstrap") }
		if i > 0 {
			join = func() error { return n.join(c.Nodes[0]) }
		}
		if err := join(); err != nil {
			return err
		}
	}
	return await("all nodes vote", 60*time.Second, func() bool {
		s, err := c.Nodes[0].Status()
		return err == nil && s.Voters == len(c.Nodes) && s.Leader != ""
	})
}

// furnish gives the node an empty disk and a configuration.
func (n *Node) furnish() error {
	if err := n.makeDisk(); err != nil {
		return err
	}
	return errors.Join(n.configure(), n.SetDisk(DiskWhole), n.SetClock(0))
}

func (n *Node) configure() error {
	keyManager := fmt.Sprintf(`KeyManager "disk" { plugin_data { keys_path = "%s/keys.json" } }`, n.disk())
	if n.cluster.options.Plugin {
		harness, err := os.Executable()
		if err != nil {
			return err
		}
		// The harness's file may be rebuilt during a test, and a node may start its plugin at any time.
		if err := os.Link(harness, n.tools+"/keymanager"); err == nil || errors.Is(err, os.ErrExist) {
			harness = n.tools + "/keymanager"
		}
		keyManager = fmt.Sprintf(`KeyManager "test" { plugin_cmd = %q plugin_args = ["keymanager", %q, %q] }`,
			harness, n.disk(), n.switchOf("plugin"))
	}
	plugins := keyManager
	if n.cluster.options.Upstream {
		plugins += cmp.Or(n.upstream, fmt.Sprintf(upstreamConfig, n.tools))
	}
	advertise := ""
	if n.cluster.options.Names {
		advertise = fmt.Sprintf(`advertise = "%[1]s:%[2]s" api_advertise = "%[1]s:%[3]s" `,
			n.advertised(), peerPort, apiPort)
	}
	text := fmt.Appendf(nil, config, n.dir, n.Host, n.Name, plugins, advertise)
	if n.cluster.options.Endpoint {
		text = []byte(n.withEndpoint(string(text)))
	}
	return os.WriteFile(n.dir+"/server.conf", text, 0o600)
}

// Close ends all nodes and removes their networks. What they have written stays: mount -o loop .../n1/disk.img
func (c *Cluster) Close() {
	for _, do := range c.ends {
		do()
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.unwire()
}

func await(what string, within time.Duration, is func() bool) error {
	for end := time.Now().Add(within); !is(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("%s: not within %v", what, within)
		}
	}
	return nil
}

// Leader is the node that most recently led, as the others say; nil: nobody knows.
func (c *Cluster) Leader() *Node {
	for _, n := range c.Nodes {
		s, err := n.Status()
		if err != nil || s.Leader == "" {
			continue
		}
		for _, leader := range c.Nodes {
			if leader.Name == s.Leader {
				return leader
			}
		}
	}
	return nil
}

// Converge starts who is down, heals the network, and waits until all nodes have the same revision.
func (c *Cluster) Converge(within time.Duration) error {
	if err := c.Heal(); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		n.Resume()
		if err := n.Start(); err != nil {
			return err
		}
	}
	return await("all nodes have the same state", within, func() bool {
		var seen []Status
		for _, n := range c.Nodes {
			s, err := n.Status()
			if err != nil || s.Leader == "" {
				return false
			}
			seen = append(seen, s)
		}
		for _, s := range seen {
			if s.Revision != seen[0].Revision || s.Leader != seen[0].Leader {
				return false
			}
		}
		return true
	})
}

// contents of a node's state, as `snapshot save -output json` says them.
type contents struct {
	Revision uint64 `json:"revision"`
	Digest   string `json:"content"`
}

// SameDigests has each node take a snapshot of its own state. They are taken again until no change has come between them.
func (c *Cluster) SameDigests() error {
	return retry("all nodes' snapshots have the same digest", func() error {
		all := make([]contents, len(c.Nodes))
		for i, n := range c.Nodes {
			out, err := n.Command("snapshot", "save", n.dir+"/snapshot", "-output", "json")
			if err != nil {
				return err
			}
			if err := json.Unmarshal([]byte(out), &all[i]); err != nil {
				return err
			}
			if all[i] != all[0] || all[i].Digest == "" {
				return fmt.Errorf("%s has %+v, %s has %+v", n.Name, all[i], c.Nodes[0].Name, all[0])
			}
		}
		return nil
	})
}
