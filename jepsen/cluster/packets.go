// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// Undo ends something, and counts what it has hit.
type Undo func() (hits int, err error)

// filter has a rule of iptables look at what other nodes send to this one.
func (n *Node) filter(rule string) (Undo, error) {
	iptables := "ip netns exec " + n.space + " iptables "
	undo := func() (int, error) {
		hits, err := n.filtered(rule)
		return hits, errors.Join(err, commands(iptables+"-D INPUT -i eth0 "+rule))
	}
	return undo, commands(iptables + "-A INPUT -i eth0 " + rule)
}

// filtered counts the packets that a rule has hit: its target is in the same line.
func (n *Node) filtered(rule string) (int, error) {
	out, err := command("ip", "netns", "exec", n.space, "iptables", "-nvxL", "INPUT")
	if err != nil {
		return 0, err
	}
	_, target, _ := strings.Cut(rule, "-j ")
	hits, found := 0, false
	for line := range strings.Lines(out) { // a rule with several sources has a line for each
		if words := strings.Fields(line); len(words) > 2 && words[2] == strings.Fields(target)[0] {
			count, err := strconv.Atoi(words[0])
			if err != nil {
				return 0, err
			}
			hits, found = hits+count, true
		}
	}
	if found {
		return hits, nil
	}
	return 0, fmt.Errorf("%s has no rule %s: %s", n.Name, rule, out)
}

func by(percent int) string {
	return fmt.Sprintf("-m statistic --mode random --probability %.2f ", float64(percent)/100)
}

// sentBy matches the packets of these nodes, or all packets if there are none.
func sentBy(nodes []*Node) string {
	if len(nodes) == 0 {
		return ""
	}
	var hosts []string
	for _, n := range nodes {
		hosts = append(hosts, n.Host)
	}
	return "-s " + strings.Join(hosts, ",") + " "
}

// LosePackets drops some of what is sent to the node: by the given nodes, or by anybody if none is given.
func (n *Node) LosePackets(percent int, from ...*Node) (Undo, error) {
	return n.filter(sentBy(from) + by(percent) + "-j DROP")
}

// DropLarger drops the packets above that size which the given nodes send to this one. The sender gets no error.
func (n *Node) DropLarger(bytes int, from ...*Node) (Undo, error) {
	for _, sender := range from { // otherwise several small segments cross the virtual link as one large packet
		if _, err := command("ip", "-n", sender.space, "link", "set", "eth0", "gso_max_segs", "1"); err != nil {
			return nil, err
		}
	}
	return n.filter(fmt.Sprintf("%s-m length --length %d:65535 -j DROP", sentBy(from), bytes+1))
}

// BlockPeerPort drops the packets that the given nodes send to this node's peer port. Its API port stays reachable.
func (n *Node) BlockPeerPort(from ...*Node) (Undo, error) {
	return n.filter(sentBy(from) + "-p tcp --dport " + peerPort + " -j DROP")
}

// ResetLinks resets the node's present TCP connections with the given nodes once, and counts them.
func (n *Node) ResetLinks(with ...*Node) (int, error) {
	count := 0
	for _, other := range with {
		out, err := command("ip", "netns", "exec", n.space, "ss", "-KHtn", "dst", other.Host)
		if err != nil {
			return count, err
		}
		count += strings.Count(out, other.Host+":")
	}
	return count, nil
}

// ResetConnections answers some of what is sent to the node with an end of the connection.
func (n *Node) ResetConnections(percent int) (Undo, error) {
	return n.filter("-p tcp " + by(percent) + "-j REJECT --reject-with tcp-reset")
}

// DelayPackets holds back what is sent to the node: by the given nodes, or by anybody if none is given.
func (n *Node) DelayPackets(delay, jitter time.Duration, from ...*Node) (Undo, error) {
	holder := exec.Command("ip", "netns", "exec", n.space, n.tools+"/faultnet", "0", fmt.Sprint(delay.Milliseconds()), fmt.Sprint(jitter.Milliseconds()))
	end, err := startHolder(holder)
	if err != nil {
		return nil, fmt.Errorf("packets to %s are not delayed: %w", n.Name, err)
	}
	pass, err := n.filter(sentBy(from) + "-j NFQUEUE --queue-num 0 --queue-bypass")
	if err != nil {
		return nil, errors.Join(err, end())
	}
	return func() (int, error) {
		hits, err := pass()
		return hits, errors.Join(err, end())
	}, nil
}

// Throttle bounds what the node sends. What does not fit waits for up to 300 ms, and is dropped then.
func (n *Node) Throttle(kbits int) (Undo, error) {
	undo := func() (int, error) {
		out, err := command("tc", "-n", n.space, "-s", "qdisc", "show", "dev", "eth0")
		var held int
		if _, rest, found := strings.Cut(out, "overlimits "); found {
			fmt.Sscan(rest, &held)
		}
		return held, errors.Join(err, commands("tc -n "+n.space+" qdisc del dev eth0 root"))
	}
	return undo, commands(fmt.Sprintf("tc -n %s qdisc add dev eth0 root tbf rate %dkbit burst 16k latency 300ms", n.space, kbits))
}
