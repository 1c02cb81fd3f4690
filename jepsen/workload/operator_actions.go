// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"errors"
	"os"
	"slices"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// commandTimeout is short, because a command at a sick node waits for all of it. The checker accepts a timeout.
const commandTimeout = 3 * time.Second

// A task runs the commands of one action. It must not change the workload's state, because tasks run concurrently.
type task func() []command

// An action chooses the arguments of a task that runs at a node.
type action func(o *operations, at string) task

// actions is the deck of the workload `operator`. nil stands for a rolling restart, which is not a single step.
var actions = []action{
	onMember("remove"), onMember("demote"), onMember("replace"), onMember("transfer"),
	nil, nil,
	func(o *operations, at string) task { return o.remove(at, pick(o.dice, o.members(anyRole)), "-revoke") },
	func(o *operations, at string) task { return o.cli(at, at, "cluster", "leave", "-yes") },
	func(o *operations, at string) task {
		name := o.prefer(func(role string) bool { return !hasVote(role) })
		return o.cli(at, name, "cluster", "promote", name)
	},
	func(o *operations, at string) task { return o.cli(at, "", "cluster", "transfer") },
	func(o *operations, at string) task {
		name := o.target.Node.Name // the refusal may come only after the cluster has waited for that node
		return o.cli(at, name, "cluster", "transfer", name, "-timeout", o.timeoutAt(at).String())
	},
	func(o *operations, at string) task { return joinAs(o, at) },
	func(o *operations, at string) task { return joinAs(o, at, "-spare") },
	func(o *operations, at string) task { return o.cli(at, "", "cluster", "rotate-key") },
	rotateCA,
	changeSettings,
	changeSettings,
	changeSettings,
	func(o *operations, at string) task {
		kind := pick(o.dice, []string{"transfer", "step-down"})
		return o.interrupted(at, 10*time.Second,
			"drill", "failover", "-kind", kind, "-rounds", "1", "-rate", "10")
	},
	isolate("isolate"), isolate("no-quorum"),
}

// isolate is refused once the cluster has noticed the fault. Otherwise the operator interrupts it.
func isolate(kind string) action {
	return func(o *operations, at string) task {
		return o.interrupted(at, time.Duration(8+o.dice.IntN(6))*time.Second,
			"drill", "failover", "-kind", kind, "-yes", "-duration", "15s", "-rate", "10")
	}
}

// newOperator returns the workload `operator`: random admin commands at random nodes, during a fault.
func newOperator() Workload {
	o := &operations{}
	o.act = func() {
		switch o.dice.IntN(4) {
		case 0:
			o.raceWithFault()
		case 3: // a drill needs a few seconds to begin its isolation
			drill := isolate(pick(o.dice, []string{"isolate", "no-quorum"}))
			o.injectDuring([]task{drill(o, pick(o.dice, o.members(hasVote)))}, 5*time.Second)
		case 1: // the cluster has not noticed the fault yet
			o.fault = o.inject()
		default:
			o.fault = o.inject()
			o.awaitReport()
		}
		for n := 0; o.isFaulty() && (n < 4 || o.history.Now()-o.fault.Since < o.hold); n++ {
			if first := o.draw(); first == nil {
				o.rollingRestart()
			} else {
				o.step(o.tasksWith(first)...)
			}
		}
	}
	return o
}

// draw deals each action once before it repeats one, so that a short run covers many.
func (o *operations) draw() action {
	if len(o.deck) == 0 {
		o.deck = slices.Clone(actions)
		o.dice.Shuffle(len(o.deck), func(i, k int) { o.deck[i], o.deck[k] = o.deck[k], o.deck[i] })
	}
	next := o.deck[0]
	o.deck = o.deck[1:]
	return next
}

// tasksWith adds a concurrent action to one step in three.
func (o *operations) tasksWith(first action) []task {
	tasks := []task{first(o, pick(o.dice, o.members(anyRole)))}
	if second := pick(o.dice, actions); o.dice.IntN(3) == 0 && second != nil {
		tasks = append(tasks, second(o, pick(o.dice, o.members(anyRole))))
	}
	return tasks
}

// raceWithFault injects the fault while commands are in flight.
func (o *operations) raceWithFault() {
	first := o.draw()
	for first == nil {
		first = o.draw()
	}
	o.injectDuring(o.tasksWith(first), time.Duration(o.dice.IntN(40))*time.Millisecond)
}

func (o *operations) injectDuring(tasks []task, delay time.Duration) {
	s, wait := o.newStep(), startTasks(tasks)
	time.Sleep(delay)
	s.Fault = o.inject()
	s.Commands = wait()
	o.fault = s.Fault
	o.finish(s)
}

func onMember(verb string) action {
	return func(o *operations, at string) task {
		name := pick(o.dice, slices.Concat(o.members(anyRole), o.healthy(hasVote))) // those can cost the quorum
		if verb == "remove" {
			return o.remove(at, name)
		}
		return o.cli(at, name, "cluster", verb, name)
	}
}

// prefer picks a member whose role matches, or any member if there is none.
func (o *operations) prefer(matches func(role string) bool) string {
	if names := o.members(matches); len(names) > 0 {
		return pick(o.dice, names)
	}
	return pick(o.dice, o.members(anyRole))
}

// timeoutAt is the timeout of a command whose answer the checker needs. A sick node need not answer.
func (o *operations) timeoutAt(at string) time.Duration {
	if o.fault.affects(at) || o.node(at) == o.target.Node {
		return commandTimeout
	}
	return mustHappen
}

// run runs the CLI at a node's socket. `target` is the member that the command acts on.
func (o *operations) run(at, target string, cli cluster.CLI) command {
	c := command{At: at, Target: target, Args: cli.Args, Begin: o.history.Now(), Outcome: history.Unknown}
	cli.Args = append(slices.Clone(cli.Args), "-socketPath", o.node(at).Socket)
	if !slices.Contains(cli.Args, "-timeout") {
		cli.Args = append(cli.Args, "-timeout", commandTimeout.String())
	}
	exit, err := o.cluster.Run(cli)
	c.End, c.Output, c.Error = o.history.Now(), exit.Stdout, exit.Stderr
	switch {
	case err != nil:
		c.Outcome, c.Error = history.Failed, err.Error()
	case exit.Code == 0 || (c.verb() == "remove" || c.verb() == "leave") && c.Output != "": // the keys may remain
		c.Outcome = history.OK
	case exit.Code == 1:
		c.Outcome = history.Failed
	}
	return c
}

func (o *operations) cli(at, target string, args ...string) task {
	return func() []command { return []command{o.run(at, target, cluster.CLI{Args: args})} }
}

// interrupted runs a command that may wait for a sick node without limit. The operator then presses Ctrl-C.
func (o *operations) interrupted(at string, after time.Duration, args ...string) task {
	return func() []command {
		c := o.run(at, "", cluster.CLI{Args: args, Signal: os.Interrupt, SignalAfter: after})
		if c.Outcome == history.Failed && c.End-c.Begin >= after {
			c.Outcome = history.Unknown
		}
		return []command{c}
	}
}

// rotation leaves out the JWT keys, whose rotation waits for minutes.
var rotation = []string{"ca", "rotate", "-yes", "-kind", "x509", "-bundleWait", "1s", "-svidWait", "5s"}

// rotateCA begins or continues a rotation. The last repair finishes it.
func rotateCA(o *operations, at string) task {
	return o.interrupted(at, time.Duration(2+o.dice.IntN(6))*time.Second, rotation...)
}

// remove runs `cluster remove`. A fixed -renewIn would be too long for a short run, or too short for a busy
// machine. So the operator interrupts the wait when the agent has renewed, and repeats the command to finish. If
// the agent does not renew soon, for example because its server is cut off, the keys stay tainted.
func (o *operations) remove(at, name string, flags ...string) task {
	args := append([]string{"cluster", "remove", name, "-yes"}, flags...)
	revocable := func(a cluster.Orphan) bool { return a.Node == name && a.Upstream == "" }
	return func() []command {
		renewed, giveUp := false, time.Now().Add(2*mayHappen)
		first := o.run(at, name, cluster.CLI{Args: append(slices.Clone(args), "-renewIn", "1h"),
			InterruptIf: func() bool {
				renewed = o.hasRenewed(at, revocable)
				return renewed || time.Now().After(giveUp)
			}})
		if !renewed || first.Outcome != history.OK {
			return []command{first}
		}
		return []command{first, o.run(at, name, cluster.CLI{Args: append(args, "-renewIn", "0s")})}
	}
}

// hasRenewed reports whether the selected orphaned authorities are tainted, and no longer in use at the agent.
func (o *operations) hasRenewed(at string, selected func(cluster.Orphan) bool) bool {
	s, err := o.node(at).Status()
	orphans := slices.DeleteFunc(s.Orphans, func(a cluster.Orphan) bool { return !selected(a) })
	return err == nil && len(orphans) > 0 && !slices.ContainsFunc(orphans, func(a cluster.Orphan) bool {
		return !a.Tainted || o.consumer.mayDependOn(a.ID)
	})
}

// joinAs adds a free machine. `flags` are those of `cluster token`.
func joinAs(o *operations, at string, flags ...string) task {
	free := slices.IndexFunc(o.machines, func(n *cluster.Node) bool {
		return o.view.Role(n.Name) == "" && !o.fault.affects(n.Name) && !n.Runs() &&
			!slices.Contains(o.joining, n)
	})
	if free < 0 {
		return func() []command { return nil }
	}
	n := o.machines[free]
	args := append([]string{"cluster", "token", "-timeout", o.timeoutAt(at).String()}, flags...)
	o.joining = append(o.joining, n)
	return func() []command {
		token := o.run(at, "", cluster.CLI{Args: args})
		if token.Outcome != history.OK {
			return []command{token}
		}
		join := command{At: n.Name, Target: n.Name, Args: []string{"run", "-join"},
			Outcome: history.OK, Begin: token.End}
		if err := n.JoinWith(token.Output); err != nil {
			join.Outcome, join.Error = history.Unknown, err.Error()
		}
		join.End, token.Output = o.history.Now(), ""
		return []command{token, join}
	}
}

// askToStop asks whether a node may stop.
func (o *operations) askToStop(at string, within time.Duration) command {
	return o.run(at, "", cluster.CLI{Args: []string{"cluster", "wait", "-may-stop", "-timeout", within.String()}})
}

// rollingRestart restarts the members one by one, until the cluster refuses. It runs beside no other command, because
// a permission to stop does not outlast a removal.
func (o *operations) rollingRestart() {
	names := slices.DeleteFunc(o.members(anyRole), o.fault.disables)
	o.dice.Shuffle(len(names), func(i, k int) { names[i], names[k] = names[k], names[i] })
	for _, name := range names {
		n, s := o.node(name), o.newStep()
		if !o.isFaulty() || !n.Runs() {
			return
		}
		s.Commands = []command{o.askToStop(name, commandTimeout)}
		if s.Commands[0].Outcome != history.OK {
			o.finish(s)
			return
		}
		s.Stopped, o.err = name, errors.Join(o.err, n.Stop(mustHappen))
		o.finish(s)
		o.start(n)
	}
}
