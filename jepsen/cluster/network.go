// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

const prefix = "trefoil-jepsen-" // of the network namespaces: PREFIX PID "-" CLUSTER "-" NAME

// command runs a tool; its output is in the error if it fails.
func command(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}

func commands(lines ...string) error {
	for _, line := range lines {
		words := strings.Fields(line)
		if _, err := command(words[0], words[1:]...); err != nil {
			return err
		}
	}
	return nil
}

// removeStale removes the networks and limits of runs that were killed. Their nodes have ended with them, and so their disks are gone.
func removeStale() {
	out, _ := command("ip", "netns", "list")
	for line := range strings.Lines(out) {
		name, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		rest, ours := strings.CutPrefix(name, prefix)
		pid, _, _ := strings.Cut(rest, "-")
		if _, err := os.Stat("/proc/" + pid); ours && err != nil {
			(&Node{space: name}).remove()
		}
	}
}

var clusters atomic.Int32 // how many this process has started

func newSpaces() string { return fmt.Sprintf("%s%d-%d-", prefix, os.Getpid(), clusters.Add(1)) }

func (c *Cluster) hub() string { return c.spaces + "hub" }

const hubHost = "10.77.0.254"

// wire makes a switch, and a cable from it to each node.
func (c *Cluster) wire() error {
	removeStale()
	hub := c.hub()
	if err := commands("ip netns add "+hub, "ip -n "+hub+" link add hub type bridge", "ip -n "+hub+" link set hub up",
		"ip -n "+hub+" addr add "+hubHost+"/24 dev hub"); err != nil {
		return err
	}
	for i, n := range c.Nodes {
		if err := n.plug(fmt.Sprintf("port%d", i)); err != nil {
			return err
		}
	}
	return nil
}

// plug gives the node a network of its own, with a cable to that port of the switch.
func (n *Node) plug(port string) error {
	hub := n.cluster.hub()
	return commands(
		"ip netns add "+n.space,
		"ip -n "+n.space+" link set lo up",
		"ip -n "+hub+" link add "+port+" type veth peer name eth0 netns "+n.space,
		"ip -n "+hub+" link set "+port+" master hub up",
		"ip -n "+n.space+" link set eth0 up",
		"ip -n "+n.space+" addr add "+n.Host+"/24 dev eth0")
}

func (c *Cluster) unwire() {
	for _, n := range c.Nodes {
		n.remove()
	}
	(&Node{space: c.hub()}).remove()
}

// remove takes away the node's network and limits. Nothing runs there any more.
func (n *Node) remove() {
	n.removeGroups()
	command("ip", "netns", "del", n.space)
}

// cables is held by who cuts or mends: what is mended is whole at the end, whoever cuts meanwhile.
var cables sync.Mutex

// Cut drops what `from` sends to `to`; the other direction stays.
func (c *Cluster) Cut(from, to *Node) error {
	cables.Lock()
	defer cables.Unlock()
	_, err := command("ip", "-n", from.space, "route", "replace", "blackhole", to.Host+"/32")
	return err
}

// Heal ends all cuts.
func (c *Cluster) Heal() error {
	cables.Lock()
	defer cables.Unlock()
	for _, from := range c.Nodes {
		for _, to := range c.Nodes {
			command("ip", "-n", from.space, "route", "del", "blackhole", to.Host+"/32") // fails where there is none
		}
		out, err := command("ip", "-n", from.space, "route", "show", "type", "blackhole")
		if err != nil || strings.TrimSpace(out) != "" {
			return fmt.Errorf("%s is still cut off: %s %w", from.Name, out, err)
		}
	}
	return nil
}

// Dropped counts the packets that a node could not send: a cut that drops none has not happened.
func (n *Node) Dropped() int {
	out, err := command("ip", "netns", "exec", n.space, "cat", "/proc/net/snmp")
	if err != nil {
		return 0
	}
	var names []string
	for line := range strings.Lines(out) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] != "Ip:" {
			continue
		}
		if names == nil {
			names = words
			continue
		}
		for i, name := range names {
			if name == "OutNoRoutes" {
				count, _ := strconv.Atoi(words[i])
				return count
			}
		}
	}
	return 0
}
