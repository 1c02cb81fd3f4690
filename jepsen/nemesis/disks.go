// SPDX-License-Identifier: Apache-2.0

package nemesis

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"trefoil.example/jepsen/cluster"
)

// failing has a node's disk fail in a way that it cannot live with: nobody knows then what is on the disk. The node has to end, and to go on from
// what is there.
func failing(how string, fail func(victim *cluster.Node, dice *rand.Rand) error) Kind {
	return func(c *cluster.Cluster, dice *rand.Rand, hold time.Duration) (string, bool, error) {
		victim := leaderOrAny(c, dice)
		what := how + " at " + victim.Name
		if err := fail(victim, dice); err != nil {
			return what, false, err
		}
		ended := victim.Ends(lastWords)
		for end := time.Now().Add(time.Minute); !ended && time.Now().Before(end); ended = victim.Ends(0) {
			writes(victim)
		}
		time.Sleep(hold)
		if err := victim.SetDisk(cluster.DiskWhole); err != nil {
			return what, ended, err
		}
		if !ended {
			return what, false, fmt.Errorf("%s goes on all the same", victim.Name)
		}
		return what, true, victim.Start()
	}
}

// writes has the node change something: not every load does, and a disk that nobody uses does not fail.
func writes(n *cluster.Node) bool {
	_, err := n.Command("token", "generate", "-timeout", "2s")
	return err == nil
}

func syncFails(n *cluster.Node, _ *rand.Rand) error  { return n.SetDisk(cluster.SyncFails) }
func writeFails(n *cluster.Node, _ *rand.Rand) error { return n.SetDisk(cluster.WriteFails) }
func readFails(n *cluster.Node, _ *rand.Rand) error  { return n.SetDisk(cluster.ReadFails) }
func tornWrite(n *cluster.Node, dice *rand.Rand) error {
	return n.SetDisk(cluster.TornWrite(1 + dice.IntN(30)))
}
func lockDisk(n *cluster.Node, _ *rand.Rand) error { return n.LockDisk() }
func loseDisk(n *cluster.Node, _ *rand.Rand) error { return n.LoseDisk() }

// slowDisk: the leader's, one that follows, or all.
func slowDisk(c *cluster.Cluster, dice *rand.Rand, hold time.Duration) (string, bool, error) {
	victims, by := oneOrAll(c, dice), time.Duration(20+dice.IntN(300))*time.Millisecond
	what, hits := fmt.Sprintf("fsync takes %v longer at %s", by, names(victims)), uint32(0)
	for _, n := range victims {
		if err := n.SetDisk(cluster.SlowSync(by)); err != nil {
			return what, false, err
		}
	}
	writes(victims[0])
	time.Sleep(hold)
	for _, n := range victims {
		hits += n.DiskHits()
		if err := n.SetDisk(cluster.DiskWhole); err != nil {
			return what, false, err
		}
	}
	return what, hits > 0, nil
}

// fullDisk: a node may end if it cannot do without what it cannot write.
func fullDisk(c *cluster.Cluster, dice *rand.Rand, hold time.Duration) (string, bool, error) {
	victims := oneOrAll(c, dice)
	what := "no room on the disk of " + names(victims)
	for _, n := range victims {
		if err := n.FillDisk(); err != nil {
			return what, false, err
		}
	}
	seen := false
	for end := time.Now().Add(hold); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		seen = !writes(victims[0]) || seen
	}
	for _, n := range victims {
		if err := n.FreeDisk(); err != nil {
			return what, false, err
		}
	}
	for _, n := range victims {
		seen = n.Ends(lastWords) || seen
	}
	return what, seen, start(victims)
}

// cutPower: what was acknowledged has to be on the disks, also if all nodes lose what they had in memory at once.
func cutPower(victims []*cluster.Node, hold time.Duration) (string, bool, error) {
	what := "power cut of " + names(victims)
	failed := make(chan error, len(victims))
	for _, n := range victims {
		go func() { failed <- n.CutPower() }()
	}
	var err error
	for range victims {
		err = errors.Join(err, <-failed)
	}
	if err != nil {
		return what, false, err
	}
	time.Sleep(hold)
	return what, true, start(victims)
}
