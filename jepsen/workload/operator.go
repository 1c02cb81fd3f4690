// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
	"trefoil.example/jepsen/nemesis"
)

const (
	mustHappen = 45 * time.Second // the limit for what must happen, even on a busy machine
	mayHappen  = 3 * time.Second  // the limit for what the checker does not require
	pollPause  = 200 * time.Millisecond
)

// Operator is a workload that changes the members. Only the workload knows which fault the cluster survives at a given
// time, so it injects the faults itself.
type Operator interface {
	Workload
	// Round injects one of nemesis.AimedKinds into a healthy cluster, acts, and repairs the cluster.
	Round(h *history.History, kind string, dice *rand.Rand, hold time.Duration) (history.Fault, error)
	// Settle follows the last round. Afterward, the cluster's Nodes are its current members.
	Settle() error
}

// operations is the common part of the workloads `operator` and `remedies`. A round consists of steps. Each step runs
// some commands, and then records the members and which nodes accept writes.
type operations struct {
	set
	act func() // the steps of one round, which must call inject

	cluster  *cluster.Cluster
	machines []*cluster.Node // the members, and machines that can join
	clients  map[string]*client
	voters   int // how many voters each round begins with, at least
	consumer *consumer
	writes   atomic.Int64
	writable atomic.Pointer[[]string] // the members that get the background writes

	settingsPending atomic.Bool // a rollout may be running, or halted

	// Only the goroutine that runs the rounds changes the fields below, and never while commands run.
	history *history.History
	dice    *rand.Rand
	rounds  int
	steps   int
	view    cluster.Status // the leader's status after the last step
	fault   outage
	aimed   nemesis.Aimed
	target  nemesis.Target
	undo    cluster.Undo
	hold    time.Duration
	span    history.Fault
	open    []command // see step.Open
	deck    []action
	joining []*cluster.Node // the machines that the tasks of the next step have taken
	err     error           // a failure of the harness, or an exit of a node; it stops the test
}

func (o *operations) Prepare(c *cluster.Cluster) error {
	o.cluster, o.voters, o.clients = c, len(c.Nodes), map[string]*client{}
	o.machines = slices.Clone(c.Nodes)
	for range 2 {
		n, err := c.Machine(len(o.machines) + 1)
		if err != nil {
			return err
		}
		o.machines = append(o.machines, n)
	}
	for _, n := range o.machines {
		at, err := dial(n)
		if err != nil {
			return err
		}
		c.AtEnd(func() { at.conn.Close() })
		o.clients[n.Name] = at
	}
	err := errors.Join(c.TakePort(o.machines[1], takenPort), c.TakePort(o.machines[3], takenPort))
	if err != nil {
		return err
	}
	if o.consumer, err = newConsumer(c, o.machines); err != nil {
		return err
	}
	if !eventually(mustHappen, func() bool { return o.look(c.Nodes[0].Name) }) {
		return errors.New("the new cluster has no leader")
	}
	if why := o.consumer.awaitNewSVID(o.clientsOf(o.members(hasVote))); why != "" {
		return errors.New("before the first fault, " + why)
	}
	return nil
}

// Work is the background load. Worker 0 checks the workload's SVID, and the others create entries.
func (o *operations) Work(w *Worker) error {
	if w.Number == 0 {
		o.consumer.sample(w)
	} else {
		o.write(w.history, w.Number, pick(w.Dice, *o.writable.Load()))
	}
	time.Sleep(time.Duration(250+w.Dice.IntN(500)) * time.Millisecond)
	return nil
}

// write accepts every refusal, because the node may have been removed or demoted a moment ago.
func (o *operations) write(h *history.History, worker int, node string) bool {
	op := history.Op{Node: node, Kind: "create", Key: fmt.Sprintf("/set/%d", o.writes.Add(1)), Begin: h.Now()}
	_, a := o.clients[node].create(newEntry(op.Key), "")
	(&Worker{Number: worker, history: h}).heard(op, a)
	return a.outcome == history.OK
}

func (o *operations) needs() string { return "command" }

func (o *operations) Check(c *cluster.Cluster, ops []history.Op) ([]string, error) {
	creations := slices.DeleteFunc(slices.Clone(ops), func(op history.Op) bool { return op.Kind != "create" })
	wrong, err := o.set.Check(c, creations)
	return append(checkOperations(ops), wrong...), err
}

// --- the members ---

func eventually(within time.Duration, is func() bool) bool {
	for end := time.Now().Add(within); !is(); time.Sleep(pollPause) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

func pick[T any](dice *rand.Rand, from []T) T { return from[dice.IntN(len(from))] }

func (o *operations) node(name string) *cluster.Node { return o.clients[name].node }

func (o *operations) clientsOf(names []string) []*client {
	var all []*client
	for _, name := range names {
		all = append(all, o.clients[name])
	}
	return all
}

// members returns the names of the members whose role matches, in a fixed order.
func (o *operations) members(matches func(role string) bool) []string {
	var names []string
	for _, n := range o.machines {
		if role := o.view.Role(n.Name); role != "" && matches(role) {
			names = append(names, n.Name)
		}
	}
	return names
}

// healthy is like members, but leaves out the nodes that the fault affects.
func (o *operations) healthy(matches func(role string) bool) []string {
	return slices.DeleteFunc(o.members(matches), func(name string) bool {
		return o.fault.affects(name) || !o.node(name).Runs()
	})
}

// look asks a node for the leader, and stores the leader's status.
func (o *operations) look(at string) bool {
	s, err := o.node(at).Status()
	if err == nil && s.Leader != "" && s.Leader != at {
		s, err = o.node(s.Leader).Status()
	}
	if err != nil || !s.Quorum || s.Leader != s.Node {
		return false
	}
	o.view = s
	names := o.members(takesWrites)
	o.writable.Store(&names)
	return true
}

// awaitWrites waits until each healthy member has acknowledged a new write, and updates the view. It returns the
// members that have not. A cluster in which no node writes yields all members that were asked.
func (o *operations) awaitWrites(within time.Duration) []string {
	var wrote, silent []string
	eventually(within, func() bool {
		var all sync.WaitGroup
		var lock sync.Mutex
		asked := slices.DeleteFunc(o.members(anyRole), func(name string) bool {
			return o.fault.disables(name) || !o.node(name).Runs()
		})
		for _, name := range without(asked, wrote...) {
			all.Go(func() {
				if o.write(o.history, 0, name) {
					lock.Lock()
					defer lock.Unlock()
					wrote = append(wrote, name)
				}
			})
		}
		all.Wait()
		if !slices.ContainsFunc(wrote, o.look) {
			silent, wrote = asked, nil
			return false
		}
		silent = without(o.healthy(takesWrites), wrote...)
		return len(silent) == 0
	})
	return silent
}

func without(names []string, unwanted ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(unwanted, name) })
}

// --- rounds and steps ---

func (o *operations) Round(h *history.History, kind string, dice *rand.Rand, hold time.Duration) (
	history.Fault, error) {
	o.history, o.dice, o.hold, o.aimed = h, dice, hold, nemesis.AimedKinds[kind]
	if o.rounds++; o.rounds == 1 && dice.IntN(2) == 0 {
		o.step(joinAs(o, o.view.Leader, "-spare"))
	}
	began := h.Now()
	o.aim(kind)
	o.act()
	// An agent stays with a server that is cut off, and that server learns of no change of the entry.
	if o.isFaulty() && (o.aimed.Effect == nemesis.Down || o.aimed.Effect == nemesis.Stalled) {
		o.expect("while "+o.span.What, o.consumer.awaitNewSVID(o.clientsOf(o.healthy(takesWrites))))
	}
	o.heal()
	o.repair(false)
	o.open = slices.DeleteFunc(o.open, func(c command) bool { return c.End < began })
	return o.span, o.err
}

// aim chooses the leader in half of the rounds, and otherwise any other member.
func (o *operations) aim(kind string) {
	o.look(o.view.Leader)
	victim := o.view.Leader
	if o.dice.IntN(2) == 0 {
		victim = pick(o.dice, without(o.members(anyRole), victim))
	}
	other := pick(o.dice, without(o.members(hasVote), victim))
	o.target = nemesis.Target{Cluster: o.cluster, Node: o.node(victim), Others: []*cluster.Node{o.node(other)}}
	for _, n := range o.machines {
		if n.Name != victim && n.Name != other {
			o.target.Others = append(o.target.Others, n)
		}
	}
	o.span = history.Fault{Kind: kind, What: fmt.Sprintf("%s at %s (%s)", kind, victim, o.view.Role(victim))}
	if o.aimed.Effect == nemesis.BadLink {
		o.span.What += fmt.Sprintf(" and %s (%s)", other, o.view.Role(other))
	}
}

// inject starts the fault. It returns what o.fault must become, because commands may still be reading that field.
func (o *operations) inject() outage {
	o.span.Begin = o.history.Now()
	undo, err := o.aimed.Inject(o.target)
	o.undo, o.err = undo, errors.Join(o.err, err)
	fault := outage{What: o.span.What, Effect: o.aimed.Effect, Node: o.target.Node.Name, Since: o.history.Now()}
	if fault.Effect == nemesis.BadLink {
		fault.Other = o.target.Others[0].Name
	}
	return fault
}

func (o *operations) isFaulty() bool { return o.undo != nil && o.err == nil }

func (o *operations) heal() {
	if o.undo == nil {
		return
	}
	hits, err := o.undo()
	o.span.End, o.span.Seen = o.history.Now(), hits > 0
	o.undo, o.fault, o.err = nil, outage{}, errors.Join(o.err, err)
	if !o.aimed.Lasting && o.view.Role(o.target.Node.Name) != "" {
		o.start(o.target.Node)
	}
}

// start ignores a slow start. The next wait for writes or for health covers it.
func (o *operations) start(n *cluster.Node) {
	if err := n.Start(); err != nil && !n.Runs() {
		o.err = errors.Join(o.err, err)
	}
}

// awaitReport waits until the leader's status reports a problem of the faulty node.
func (o *operations) awaitReport() bool {
	return eventually(mustHappen/3, func() bool {
		return slices.ContainsFunc(o.healthy(anyRole), o.look) && isReported(o.view, o.fault.Node)
	})
}

func (o *operations) newStep() step {
	o.steps++
	return step{Key: fmt.Sprintf("step-%d", o.steps), Fault: o.fault, Before: o.view, Open: slices.Clone(o.open),
		Begin: o.history.Now()}
}

// step runs the tasks at the same time.
func (o *operations) step(tasks ...task) step {
	s := o.newStep()
	s.Commands = startTasks(tasks)()
	return o.finish(s)
}

// startTasks returns a function that waits for their commands.
func startTasks(tasks []task) func() []command {
	results := make([][]command, len(tasks))
	var all sync.WaitGroup
	for i, run := range tasks {
		all.Go(func() { results[i] = run() })
	}
	return func() []command {
		all.Wait()
		return slices.Concat(results...)
	}
}

// finish observes the cluster after the commands of a step. If the cluster has lost its quorum, or may have, finish
// also heals the fault, because the members can be compared only then.
func (o *operations) finish(s step) step {
	limit := mustHappen
	if s.mayLoseQuorum() {
		limit = mayHappen
	}
	if s.Silent = o.awaitWrites(limit); len(s.Silent) > 0 || s.mayLoseQuorum() {
		o.aimed.Lasting = false
		o.heal()
		if s.Stopped != "" {
			o.start(o.node(s.Stopped))
		}
		if silent := o.awaitWrites(mustHappen); len(silent) > 0 {
			o.err = errors.Join(o.err, fmt.Errorf("after %s, no write succeeds at %s without a fault",
				s.Key, strings.Join(silent, ", ")))
		}
	}
	s.After, s.End, o.joining = o.view, o.history.Now(), nil
	for _, c := range s.Commands {
		o.history.Add(history.Op{Node: c.At, Kind: "command", Key: s.Key, Value: c.String(), Outcome: c.Outcome,
			Begin: c.Begin, End: c.End, Error: c.Error})
		if c.Outcome == history.Unknown {
			o.open = append(o.open, c)
		}
	}
	o.open = slices.DeleteFunc(o.open, func(c command) bool { return c.takesVote() && o.view.Role(c.Target) == "" })
	o.record("step", s.Key, s.Begin, s)
	o.retire(s)
	return s
}

// retire kills the nodes that the step has removed, as an operator disables the service.
func (o *operations) retire(s step) {
	for _, n := range o.machines {
		if s.Before.Role(n.Name) != "" && s.After.Role(n.Name) == "" && !o.fault.affects(n.Name) {
			n.Kill()
		}
	}
}

func (o *operations) record(kind, key string, begin time.Duration, detail any) {
	o.history.Add(history.Op{Kind: kind, Key: key, Outcome: history.OK, Begin: begin, End: o.history.Now(),
		Detail: detail})
}

// expect records a wait. `why` is empty if the awaited event has happened.
func (o *operations) expect(when, why string) {
	o.record("wait", fmt.Sprintf("round-%d", o.rounds), o.history.Now(), awaited{when, why})
}

// --- repair ---

// repair waits until every member works, and restores the number of voters. The last repair also removes the signers,
// which do not answer the final checks, finishes a CA rotation, and requires a status without problems.
func (o *operations) repair(last bool) {
	var why []string
	eventually(2*mustHappen, func() bool {
		if why = []string{"no node has a leader"}; o.err != nil {
			return true
		}
		if !slices.ContainsFunc(o.healthy(anyRole), o.look) {
			return false
		}
		for _, n := range o.machines {
			if o.view.Role(n.Name) == "" {
				n.Kill()
			}
		}
		if fix := o.nextRepair(last); fix != nil {
			why = []string{fmt.Sprint("the last repair was ", o.step(fix).Commands)}
			return false
		}
		why = unhealthy(o.statuses(), last)
		return len(why) == 0
	})
	if o.err == nil && len(why) > 0 {
		o.err = fmt.Errorf("the cluster is not healthy after round %d: %s", o.rounds, strings.Join(why, "; "))
	}
	if o.err != nil {
		return
	}
	o.expect("after "+o.span.What, o.consumer.awaitNewSVID(o.clientsOf(o.members(hasVote))))
}

// nextRepair returns nil if the operator can only wait.
func (o *operations) nextRepair(last bool) task {
	at := o.view.Leader
	for _, name := range o.members(anyRole) {
		if n := o.node(name); n.Crashed() {
			o.err = fmt.Errorf("%s has exited: see %s", name, n.LogFile())
			return nil
		} else if !n.Runs() && (!hasVote(o.view.Role(name)) || len(o.members(hasVote)) > 2) {
			return o.remove(at, name)
		}
	}
	reserves := o.healthy(func(role string) bool { return role == "signer" || role == "spare" })
	signers := o.members(func(role string) bool { return role == "signer" })
	switch lacking := len(o.members(hasVote))+len(o.members(isLearner)) < o.voters; {
	case lacking && len(reserves) > 0:
		return o.cli(at, reserves[0], "cluster", "promote", reserves[0])
	case lacking:
		return joinAs(o, at)
	case o.settingsPending.Load():
		return o.repairSettings(at)
	case last && len(signers) > 0:
		return o.remove(at, signers[0])
	case last && slices.ContainsFunc(o.view.Problems, isRotating):
		return o.interrupted(at, mustHappen, rotation...)
	}
	return nil
}

func isRotating(p cluster.Problem) bool {
	return p.Code == "rotation_unfinished" && strings.Contains(p.Remedy, "ca rotate")
}

// statuses returns the status of each member. A member that does not answer has one without a leader.
func (o *operations) statuses() []cluster.Status {
	var all []cluster.Status
	for _, name := range o.members(anyRole) {
		s, _ := o.node(name).Status()
		s.Node = name
		all = append(all, s)
	}
	return all
}

func (o *operations) Settle() error {
	if o.history != nil && o.err == nil {
		if o.repair(true); o.err != nil {
			return o.err
		}
		why := ""
		if gate := o.askToStop(o.view.Leader, mustHappen); gate.Outcome != history.OK {
			why = fmt.Sprint("a healthy cluster must allow a restart: ", gate)
		}
		o.expect("at the end", why)
	}
	var members []*cluster.Node
	for _, name := range o.members(anyRole) {
		members = append(members, o.node(name))
	}
	o.cluster.Keep(members)
	return nil
}
