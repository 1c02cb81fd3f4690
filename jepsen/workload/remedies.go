// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
	"trefoil.example/jepsen/nemesis"
)

// complications cause further problems beside the fault, so that the status prints further remedies.
var complications = []action{
	func(o *operations, at string) task { return o.cli(at, "", "cluster", "autopilot", "pause") },
	func(o *operations, at string) task { return joinAs(o, at) },
	func(o *operations, at string) task { return joinAs(o, at, "-spare") },
	onMember("remove"),
	rotateCA,
}

// newRemedies returns the workload `remedies`: it reads the status at every node, and runs the commands in it.
func newRemedies() Workload {
	o := &operations{}
	o.act = func() {
		o.fault = o.inject()
		o.step()
		if o.isFaulty() && o.dice.IntN(2) == 0 {
			o.step(pick(o.dice, complications)(o, o.view.Leader))
		}
		if o.isFaulty() && o.view.Role(o.fault.Node) != "" {
			o.awaitReport()
		}
		o.readEverywhere()
		if victim := o.fault.Node; o.aimed.Lasting && o.isFaulty() {
			why := ""
			isOver := func() bool { return o.view.Role(victim) == "" || !o.readEverywhere() }
			if !eventually(mustHappen, isOver) {
				why = "following the remedies does not remove the lost member"
			}
			o.expect("while "+o.span.What, why)
		}
	}
	return o
}

// readEverywhere follows the advice of each member. It begins with the faulty node, before any remedy removes it. It
// returns false if the round is over.
func (o *operations) readEverywhere() bool {
	names := without(o.members(anyRole), o.fault.Node)
	o.dice.Shuffle(len(names), func(i, k int) { names[i], names[k] = names[k], names[i] })
	if o.aimed.Effect != nemesis.Down {
		names = slices.Insert(names, 0, o.fault.Node)
	}
	tried := map[string]bool{}
	for _, name := range names {
		if o.isFaulty() && o.view.Role(name) != "" {
			o.followAdvice(name, tried)
		}
	}
	return o.isFaulty()
}

// readStatus returns an empty status if the node does not answer.
func (o *operations) readStatus(at string) reading {
	r := reading{Healthy: o.healthy(anyRole)}
	c := o.run(at, "", cluster.CLI{Args: []string{"status", "-output", "json"}})
	json.Unmarshal([]byte(c.Output), &r.Status)
	return r
}

// readSettled waits for a node that is cut off to notice it. It also waits for an accusation to pass, because a busy
// machine can stall a healthy node for a moment.
func (o *operations) readSettled(at string) (r reading) {
	eventually(mustHappen/3, func() bool {
		r = o.readStatus(at)
		if o.fault.disables(at) && o.aimed.Effect == nemesis.CutOff {
			return !r.Status.Quorum && (!o.aimed.ReachAPI || wasToldOfLeader(r.Status))
		}
		return true
	})
	eventually(mustHappen/2, func() bool {
		if len(accusations(r)) == 0 {
			return true
		}
		r = o.readStatus(at)
		return false
	})
	return r
}

func advisedCommands(s cluster.Status) [][]string {
	var all [][]string
	for _, p := range s.Problems {
		all = append(all, commandsIn(p.Remedy)...)
	}
	return all
}

// followAdvice runs one command at a time and reads the status again, because each command changes the advice.
func (o *operations) followAdvice(at string, tried map[string]bool) {
	for o.isFaulty() && o.view.Role(at) != "" {
		begin, r := o.history.Now(), o.readSettled(at)
		advised := advisedCommands(r.Status)
		next := slices.IndexFunc(advised, func(args []string) bool {
			return !tried[strings.Join(args, " ")] && len(tried) < 8 && o.mayFollow(args, r)
		})
		if next >= 0 {
			tried[strings.Join(advised[next], " ")] = true
			r.Refused = o.follow(at, advised[next])
		}
		o.record("status", fmt.Sprintf("step-%d", o.steps), begin, r)
		if next < 0 {
			return
		}
	}
}

// mayFollow allows only commands that act through the API, and need no argument from the operator. The harness never
// recovers, because the other nodes always have a quorum.
func (o *operations) mayFollow(args []string, r reading) bool {
	groups := []string{"cluster", "ca", "localauthority", "upstreamauthority"}
	if len(args) < 2 || !slices.Contains(groups, args[0]) || args[1] == "recover" || len(accusations(r)) > 0 {
		return false
	}
	c := command{Args: args, Target: targetOf(args, r.Status.Node)}
	return (results[c.verb()] == "" || c.Target != "") &&
		!slices.ContainsFunc(args, func(arg string) bool { return arg == "NAME" || arg == "ID" })
}

// follow runs a remedy's command, and repeats it once after a refusal. It returns the value of reading.Refused.
func (o *operations) follow(adviser string, args []string) (refused []command) {
	for range 2 {
		at := adviser // the manual says to run such commands on a healthy voter
		if voters := o.healthy(hasVote); !slices.Contains(voters, at) && args[1] != "leave" {
			at = pick(o.dice, append(voters, o.view.Leader))
		}
		s := o.step(o.remedyTask(at, args))
		if len(s.Commands) == 0 || s.Commands[0].Outcome != history.Failed || !o.isFaulty() {
			return nil
		}
		if !o.isUnchanged(s, adviser, args) {
			return nil
		}
		refused = append(refused, s.Commands[0])
	}
	return refused
}

// isUnchanged reports whether a node still gives that advice after a step, and in the state that the leader had
// throughout. A faulty node's view of the authorities may be outdated.
func (o *operations) isUnchanged(s step, adviser string, args []string) bool {
	now := o.readStatus(adviser).Status
	for _, n := range o.machines {
		if role := roleOf(s.Before, n.Name); role != roleOf(s.After, n.Name) || role != roleOf(now, n.Name) {
			return false
		}
	}
	return s.Before.Term == s.After.Term && (args[0] == "cluster" || !o.fault.affects(adviser)) &&
		slices.ContainsFunc(advisedCommands(now), func(a []string) bool { return slices.Equal(a, args) })
}

// remedyTask runs the command as printed, but replaces its long waits by waits for the agent.
func (o *operations) remedyTask(at string, args []string) task {
	timeout := []string{"-timeout", o.timeoutAt(at).String()}
	plain := o.cli(at, targetOf(args, at), slices.Concat(args, timeout)...)
	switch {
	case startsWith(args, "cluster", "remove"):
		return o.remove(at, args[2], timeout...)
	case startsWith(args, "cluster", "token"):
		return joinAs(o, at, args[2:]...)
	case startsWith(args, "ca", "rotate"):
		return rotateCA(o, at)
	case args[0] == "localauthority" && slices.Contains(args, "revoke"):
		return func() []command {
			named := func(a cluster.Orphan) bool { return slices.Contains(args, a.ID) }
			if !eventually(mayHappen, func() bool { return o.hasRenewed(at, named) }) {
				return nil
			}
			return plain()
		}
	}
	return plain
}
