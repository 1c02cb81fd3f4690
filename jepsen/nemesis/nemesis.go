// SPDX-License-Identifier: Apache-2.0

// Package nemesis does to a cluster what machine rooms do.
package nemesis

import (
	"math/rand/v2"
	"strings"
	"time"

	"trefoil.example/jepsen/cluster"
)

// Kind of fault: it begins, lasts for `hold`, and is over when the function returns.
type Kind func(c *cluster.Cluster, dice *rand.Rand, hold time.Duration) (what string, seen bool, err error)

// lastWords is how long a node may take to end when it has met a fault that is over.
const lastWords = 500 * time.Millisecond

// Kinds by their names.
var Kinds = map[string]Kind{
	"kill-leader": killLeader,
	"kill-one": func(c *cluster.Cluster, d *rand.Rand, hold time.Duration) (string, bool, error) {
		return kill(some(c, d, 1), hold)
	},
	"kill-majority": func(c *cluster.Cluster, d *rand.Rand, hold time.Duration) (string, bool, error) {
		return kill(some(c, d, len(c.Nodes)/2+1), hold)
	},
	"kill-all": func(c *cluster.Cluster, _ *rand.Rand, hold time.Duration) (string, bool, error) {
		return kill(c.Nodes, hold/4) // while all are down there is nothing to see
	},
	"power-one": func(c *cluster.Cluster, d *rand.Rand, hold time.Duration) (string, bool, error) {
		return cutPower(some(c, d, 1), hold)
	},
	"power-all": func(c *cluster.Cluster, _ *rand.Rand, hold time.Duration) (string, bool, error) {
		return cutPower(c.Nodes, hold/4)
	},
	"pause":            pause,
	"disk-error":       failing("fsync fails", syncFails),
	"disk-write-error": failing("write fails", writeFails),
	"disk-read-error":  failing("read fails", readFails),
	"disk-torn":        failing("kill -9 in the middle of a write", tornWrite),
	"disk-readonly":    failing("the disk is read-only", lockDisk),
	"disk-gone":        failing("the disk is gone", loseDisk),
	"disk-slow":        slowDisk,
	"disk-full":        fullDisk,
	"clock-jump":       clockJump,
	"clock-rate":       clockRate,
	"stop":             stop,
	"transfer":         transfer,
	"transfer-storm":   transferStorm,
	"replace":          replace,
	"cpu-limit":        limitProcessor,
	"memory-limit":     limitMemory,
	"partition-leader": partitionLeader,
	"partition-halves": partitionHalves,
	"partition-oneway": partitionOneWay,
	"partition-ring":   partitionRing,
	"partition-flaps":  partitionFlaps,
	"net-loss":         loss,
	"net-delay":        delay,
	"net-resets":       resets,
	"net-bandwidth":    bandwidth,
}

func some(c *cluster.Cluster, dice *rand.Rand, n int) []*cluster.Node {
	var chosen []*cluster.Node
	for _, i := range dice.Perm(len(c.Nodes))[:n] {
		chosen = append(chosen, c.Nodes[i])
	}
	return chosen
}

// oneOrAll is the leader, somebody, or everybody.
func oneOrAll(c *cluster.Cluster, dice *rand.Rand) []*cluster.Node {
	switch dice.IntN(3) {
	case 0:
		return []*cluster.Node{leaderOrAny(c, dice)}
	case 1:
		return some(c, dice, 1)
	}
	return c.Nodes
}

func names(nodes []*cluster.Node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, n.Name)
	}
	return strings.Join(all, ", ")
}

func leaderOrAny(c *cluster.Cluster, dice *rand.Rand) *cluster.Node {
	if leader := c.Leader(); leader != nil {
		return leader
	}
	return some(c, dice, 1)[0]
}
