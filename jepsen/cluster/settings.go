// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"os"
	"strings"
)

// Set puts keys into blocks of the configuration of all nodes (BLOCK, KEY, VALUE, ...), and restarts them one by one.
func (c *Cluster) Set(settings ...string) error {
	for _, n := range c.Nodes {
		path := n.dir + "/server.conf"
		bytes, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		text := string(bytes)
		for i := 0; i < len(settings); i += 3 {
			block := settings[i] + " {"
			if !strings.Contains(text, block) {
				text += block + " }\n"
			}
			text = strings.Replace(text, block, fmt.Sprintf("%s %s = %q", block, settings[i+1], settings[i+2]), 1)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return err
		}
		n.Kill()
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

// Update has the node run another program from its next start on, and starts it anew.
func (n *Node) Update(server string) error {
	n.lock.Lock()
	n.server = server
	n.lock.Unlock()
	n.cluster.target = server
	n.Kill()
	return n.Start()
}
