// SPDX-License-Identifier: Apache-2.0

package nemesis

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/liveness"
)

// Place is where a gray fault strikes.
type Place string

const (
	AtLeader   Place = "leader"   // for a link: between the leader and a follower
	AtFollower Place = "follower" // for a link: between two followers
	Everywhere Place = "all"
)

// Target is the node that a fault strikes. The other end of a faulty link is Others[0].
type Target struct {
	Cluster *cluster.Cluster
	Node    *cluster.Node
	Others  []*cluster.Node
}

// Aim picks the target of a place, given the nodes in any order.
func Aim(c *cluster.Cluster, nodes []*cluster.Node, leader *cluster.Node, place Place) Target {
	followers := without(nodes, leader)
	if place == AtFollower {
		return Target{c, followers[0], append(followers[1:], leader)}
	}
	return Target{c, leader, followers}
}

// Gray is one fault of one node or one link, of a fixed strength, whose correct handling is known.
type Gray struct {
	Name, Title string
	Places      []Place // nil: at the leader and at a follower
	Needs       cluster.Options
	Prepare     func(t Target) error // some seconds before Inject; may be nil
	Inject      func(t Target) (cluster.Undo, error)
	Truth       func(t Target) liveness.Truth
	Alone       bool // it needs a special cluster, or may lose data together with another fault
}

const slowSync = 200 * time.Millisecond

// Grays are in the order of the manual's table.
var Grays = []Gray{
	{Name: "kill", Title: "`kill -9`", Inject: killNode, Truth: sick(0)},
	{Name: "freeze", Title: "The process is frozen", Inject: freezeNode, Truth: sick(0)},
	{Name: "sync-hangs", Title: "Disk syncs (`fsync`) hang", Inject: disk(cluster.SyncHangs), Truth: sick(0)},
	{Name: "sync-slow", Title: "Each disk sync takes 200 ms", Inject: disk(cluster.SlowSync(slowSync)),
		Truth: sick(1)},
	{Name: "database-hangs", Title: "Writes to the database file hang", Inject: disk(cluster.DatabaseHangs),
		Truth: sick(1)},
	{Name: "disk-frozen", Title: "All file operations hang", Inject: freezeDisk, Truth: sick(0)},
	{Name: "log-blocked", Title: "The log output (stdout) is blocked", Inject: blockLog, Truth: harmlessButNamed},
	{Name: "loss-30", Title: "30% packet loss", Inject: links(lose(30)), Truth: sick(0, 1)},
	{Name: "loss-5", Title: "5% packet loss", Inject: links(lose(5)), Truth: sick(1)},
	{Name: "delay", Title: "150 ms of added network latency", Inject: links(addRoundTrip(150)), Truth: sick(1)},
	{Name: "mtu", Title: "Packets above 1,300 bytes are dropped", Inject: links(dropLarge), Truth: sick(0)},
	{Name: "send-only", Title: "The node can only send", Inject: sendOnly, Truth: isolated},
	{Name: "receive-only", Title: "The node can only receive", Inject: receiveOnly, Truth: isolated},
	{Name: "link-cut", Title: "One link is cut", Inject: oneLink(lose(100)), Truth: badLink(0, 1)},
	{Name: "link-slow", Title: "150 ms of added latency on one link", Inject: oneLink(addRoundTrip(150)),
		Truth: badLink(1)},
	{Name: "cpu-starved", Title: "The CPU is limited to 2% of a core or less", Inject: starve, Truth: sick(0, 1)},
	{Name: "plugin-hangs", Title: "The KeyManager plugin hangs", Inject: hangPlugin, Truth: sick(1),
		Needs: cluster.Options{Plugin: true}, Alone: true},
	{Name: "resolver-hangs", Title: "DNS hangs, and the node's connections are reset", Inject: hangResolver(false),
		Truth: harmless, Needs: cluster.Options{Names: true}, Alone: true},
	{Name: "resolver-hangs-all", Title: "DNS hangs, and all connections are reset", Inject: hangResolver(true),
		Truth: harmlessEverywhere, Needs: cluster.Options{Names: true}, Alone: true,
		Places: []Place{Everywhere}},
	{Name: "restored", Title: "The node's disk is reverted to a recent copy", Prepare: snapshot,
		Inject: restore, Truth: curable(0), Alone: true, Places: []Place{AtFollower}},
	{Name: "cloned", Title: "A clone of the live node starts", Prepare: snapshot, Inject: clone, Truth: harmless,
		Alone: true},
}

// Calms affect all nodes equally. The cluster is slow, but healthy.
var Calms = []Gray{
	{Name: "far-apart", Title: "80 ms round trips", Inject: farApart, Truth: calm, Places: []Place{Everywhere}},
	{Name: "slow-disks", Title: "200 ms per sync at all nodes", Inject: slowDisks, Truth: calm,
		Places: []Place{Everywhere}},
	{Name: "busy-loops", Title: "Two busy loops", Inject: busyLoops, Truth: calm, Places: []Place{Everywhere}},
}

// GrayNamed returns the gray fault of that name, or the zero value.
func GrayNamed(name string) Gray {
	if i := slices.IndexFunc(Grays, func(g Gray) bool { return g.Name == name }); i >= 0 {
		return Grays[i]
	}
	return Gray{}
}

func (g Gray) AllPlaces() []Place {
	if g.Places == nil {
		return []Place{AtLeader, AtFollower}
	}
	return g.Places
}

// The safety tests get the gray faults too, except for the two that they already have as kill-one and pause.
func init() {
	for _, g := range Grays {
		if g.Name != "kill" && g.Name != "freeze" {
			Kinds[g.Name] = g.strike
		}
	}
}

// strike is the fault as a Kind, at a random one of its places.
func (g Gray) strike(c *cluster.Cluster, dice *rand.Rand, hold time.Duration) (string, bool, error) {
	place := g.AllPlaces()[dice.IntN(len(g.AllPlaces()))]
	t := Aim(c, some(c, dice, len(c.Nodes)), leaderOrAny(c, dice), place)
	what := g.Name + " at " + t.Node.Name + " (" + string(place) + ")"
	if g.Prepare != nil {
		if err := g.Prepare(t); err != nil {
			return what, false, err
		}
		time.Sleep(hold)
	}
	undo, err := g.Inject(t)
	if err != nil {
		return what, false, err
	}
	// Not every workload writes, signs and sends large packets, and a fault in an unused part has no effect.
	var uses sync.WaitGroup
	uses.Go(func() { writes(t.Node) })
	uses.Go(func() { proposeLargeChange(t.Node) })
	uses.Go(func() { t.Node.Command("jwt", "mint", "-spiffeID", "spiffe://example.org/gray", "-audience", "gray") })
	time.Sleep(hold)
	hits, err := undo()
	uses.Wait()
	// The next fault must not meet a node that still lacks acknowledged entries.
	for end := time.Now().Add(time.Minute); g.Prepare != nil && !writes(t.Node); {
		time.Sleep(100 * time.Millisecond)
		if time.Now().After(end) {
			return what, true, errors.Join(err, errors.New("the node does not write any more"))
		}
	}
	return what, hits > 0, err
}

// proposeLargeChange sends 2 KB through the Raft log. The entry does not exist, so no workload sees a change.
func proposeLargeChange(n *cluster.Node) {
	args := []string{"entry", "update", "-entryID", "no-such-entry", "-timeout", "2s",
		"-parentID", "spiffe://example.org/gray", "-spiffeID", "spiffe://example.org/gray/large"}
	for letter := range strings.SplitSeq("abcdefghij", "") {
		args = append(args, "-selector", "gray:"+strings.Repeat(letter, 200))
	}
	n.Command(args...)
}

// --- the truth, for three voters ---

// sick describes a faulty node. The cluster survives no further failure if that node could not replace a lost voter.
func sick(survives ...int) func(Target) liveness.Truth {
	return func(t Target) liveness.Truth {
		return liveness.Truth{Sick: []string{t.Node.Name}, MustName: []string{t.Node.Name}, Survives: survives}
	}
}

func isolated(t Target) liveness.Truth {
	truth := sick(0)(t)
	truth.Isolated = truth.Sick
	return truth
}

func curable(survives int) func(Target) liveness.Truth {
	return func(t Target) liveness.Truth {
		truth := sick(survives)(t)
		truth.Curable = true
		return truth
	}
}

func badLink(survives ...int) func(Target) liveness.Truth {
	return func(t Target) liveness.Truth {
		return liveness.Truth{MustName: []string{t.Node.Name, t.Others[0].Name}, Survives: survives}
	}
}

func harmless(t Target) liveness.Truth {
	return liveness.Truth{MayName: []string{t.Node.Name}, Survives: []int{1}}
}

func harmlessButNamed(t Target) liveness.Truth {
	truth := harmless(t)
	truth.MustName = truth.MayName
	return truth
}

func harmlessEverywhere(Target) liveness.Truth { return liveness.Truth{Survives: []int{1}} }

func calm(Target) liveness.Truth { return liveness.Truth{Survives: []int{1}, Calm: true} }

// --- injection ---

// parts is a fault that consists of several others.
type parts struct {
	undos []cluster.Undo
	err   error
}

func (p *parts) add(undo cluster.Undo, err error) {
	if err == nil {
		p.undos = append(p.undos, undo)
	}
	p.err = errors.Join(p.err, err)
}

func (p *parts) undo() (hits int, err error) {
	for _, undo := range p.undos {
		n, failed := undo()
		hits, err = hits+n, errors.Join(err, failed)
	}
	return hits, err
}

// whole removes all parts again if one of them could not be injected.
func (p *parts) whole() (cluster.Undo, error) {
	if p.err != nil {
		p.undo()
		return nil, p.err
	}
	return p.undo, nil
}

func killNode(t Target) (cluster.Undo, error) {
	t.Node.Kill()
	return func() (int, error) { return 1, t.Node.Start() }, nil
}

func freezeNode(t Target) (cluster.Undo, error) {
	t.Node.Pause()
	return func() (int, error) {
		t.Node.Resume()
		return 1, nil
	}, nil
}

func disk(fault cluster.DiskFault) func(Target) (cluster.Undo, error) {
	return func(t Target) (cluster.Undo, error) {
		return func() (int, error) {
			hits := t.Node.DiskHits()
			return int(hits), t.Node.SetDisk(cluster.DiskWhole)
		}, t.Node.SetDisk(fault)
	}
}

func freezeDisk(t Target) (cluster.Undo, error) { return t.Node.FreezeDisk() }
func starve(t Target) (cluster.Undo, error)     { return t.Node.StarveProcessor() }
func hangPlugin(t Target) (cluster.Undo, error) { return t.Node.HangPlugin() }
func snapshot(t Target) error                   { return t.Node.SnapshotVolume() }
func clone(t Target) (cluster.Undo, error)      { return t.Cluster.StartClone(t.Node) }

func restore(t Target) (cluster.Undo, error) {
	return func() (int, error) { return 1, nil }, t.Node.RestoreVolume()
}

// blockLog also resets the node's connections with one peer, so that the node has something to log.
func blockLog(t Target) (cluster.Undo, error) {
	var p parts
	p.add(t.Node.StopLogReader())
	_, err := t.Node.ResetLinks(t.Others[0])
	p.err = errors.Join(p.err, err)
	return p.whole()
}

func hangResolver(resetAll bool) func(Target) (cluster.Undo, error) {
	return func(t Target) (cluster.Undo, error) {
		t.Cluster.HangResolver(true)
		resets, err := t.Node.ResetLinks(t.Others...)
		for i := 0; resetAll && err == nil && i < len(t.Others); i++ {
			_, err = t.Others[i].ResetLinks(t.Others[i+1:]...)
		}
		return func() (int, error) {
			t.Cluster.HangResolver(false)
			return resets, nil
		}, err
	}
}

// damage does something to the packets that a node receives from other nodes. Agents are not affected.
type damage func(to *cluster.Node, from ...*cluster.Node) (cluster.Undo, error)

func lose(percent int) damage {
	return func(to *cluster.Node, from ...*cluster.Node) (cluster.Undo, error) {
		return to.LosePackets(percent, from...)
	}
}

func addRoundTrip(ms time.Duration) damage {
	return func(to *cluster.Node, from ...*cluster.Node) (cluster.Undo, error) {
		return to.DelayPackets(ms*time.Millisecond/2, 0, from...)
	}
}

func dropLarge(to *cluster.Node, from ...*cluster.Node) (cluster.Undo, error) {
	return to.DropLarger(1300, from...)
}

// links damages all links of the node, in both directions.
func links(apply damage) func(Target) (cluster.Undo, error) {
	return func(t Target) (cluster.Undo, error) {
		var p parts
		p.add(apply(t.Node, t.Others...))
		for _, other := range t.Others {
			p.add(apply(other, t.Node))
		}
		return p.whole()
	}
}

func oneLink(apply damage) func(Target) (cluster.Undo, error) {
	return func(t Target) (cluster.Undo, error) { return links(apply)(Target{t.Cluster, t.Node, t.Others[:1]}) }
}

func sendOnly(t Target) (cluster.Undo, error) { return t.Node.LosePackets(100, t.Others...) }

func receiveOnly(t Target) (cluster.Undo, error) {
	var p parts
	for _, other := range t.Others {
		p.add(other.LosePackets(100, t.Node))
	}
	return p.whole()
}

func farApart(t Target) (cluster.Undo, error) {
	var p parts
	for _, n := range t.Cluster.Nodes {
		p.add(addRoundTrip(80)(n, without(t.Cluster.Nodes, n)...))
	}
	return p.whole()
}

func slowDisks(t Target) (cluster.Undo, error) {
	var p parts
	for _, n := range t.Cluster.Nodes {
		p.add(disk(cluster.SlowSync(slowSync))(Target{Node: n}))
	}
	return p.whole()
}

func busyLoops(Target) (cluster.Undo, error) {
	var p parts
	p.add(cluster.BusyLoop())
	p.add(cluster.BusyLoop())
	return p.whole()
}
