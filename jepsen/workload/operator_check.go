// SPDX-License-Identifier: Apache-2.0

package workload

// The checker of the workloads `operator` and `remedies`. Each round injects one fault, runs commands through the CLI,
// heals the fault, and restores the number of voters. These rules must hold:
//
//   - After each command, every healthy voter and spare acknowledges a write. mayLoseQuorum has the only exception.
//   - A refused command changes no member and no role. A successful command has its effect.
//   - A transfer to a voter that the status reports as faulty is refused. `ca rotate` does not advise stopping a voter
//     that the quorum needs.
//   - The cluster accepts a remedy's command, unless the state has changed. The remedies remove a lost member.
//     None asks to stop or remove a healthy member, or advises a recovery after another member has reported a
//     leader.
//   - A workload always has a valid X509-SVID. It gets a new one after each fault, and during each fault other than a
//     partition.
//   - Invalid settings are refused, and no setting makes a node exit. After each round, the bad settings can be taken
//     back, and all members apply the good ones.
//   - After each round, all members are up. At the end, no node reports a problem other than slowness or packet loss.
//
// The rules wait 45 s or more for each condition, so they also hold on a busy machine.

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
	"trefoil.example/jepsen/nemesis"
)

const (
	replaceAfter    = time.Minute // the autopilot's default
	autopilotVoters = 3           // with fewer voters, the autopilot promotes a spare
)

func anyRole(string) bool          { return true }
func isLearner(role string) bool   { return role == "learner" }
func hasVote(role string) bool     { return role == "leader" || role == "follower" || role == "candidate" }
func takesWrites(role string) bool { return hasVote(role) || role == "spare" }

// roleOf is "voter", "learner", "spare", "signer" or "no member". An election changes none of them.
func roleOf(s cluster.Status, name string) string {
	switch role := s.Role(name); {
	case hasVote(role):
		return "voter"
	case role == "":
		return "no member"
	default:
		return role
	}
}

func votersOf(s cluster.Status) []string {
	var names []string
	for _, m := range s.Members {
		if hasVote(m.Role) && m.State != "removed" {
			names = append(names, m.Name)
		}
	}
	return names
}

func isReported(s cluster.Status, name string) bool {
	return slices.ContainsFunc(s.Problems, func(p cluster.Problem) bool {
		return p.Degrades && slices.Contains(p.Members, name) && !isDueToLoad(p)
	})
}

// isDueToLoad reports whether a busy machine, or an earlier partition, can cause the problem.
func isDueToLoad(p cluster.Problem) bool {
	return strings.Contains(p.Code, "slow") || p.Code == "packet_loss" || p.Code == "link_lossy"
}

// outage is the fault that is in place. Its zero value is no fault.
type outage struct {
	What   string
	Effect nemesis.Effect
	Node   string
	Other  string        // the other end of a bad link
	Since  time.Duration // when the injection was complete
}

func (f outage) affects(name string) bool  { return name == f.Node || name == f.Other }
func (f outage) disables(name string) bool { return name == f.Node && f.Effect != nemesis.BadLink }

// command is one run of the CLI. The outcome Failed is a refusal.
type command struct {
	At, Target    string
	Args          []string
	Outcome       history.Outcome
	Output, Error string
	Begin, End    time.Duration
}

// verb is the second word, such as "remove" for `cluster remove`.
func (c command) verb() string { return c.Args[min(1, len(c.Args)-1)] }

func (c command) String() string {
	text := fmt.Sprintf("`%s` at %s: %s", strings.Join(c.Args, " "), c.At, c.Outcome)
	if lines := strings.Split(c.Error, "\n"); c.Outcome != history.OK {
		text += " (" + strings.Join(lines[max(0, len(lines)-2):], " ") + ")"
	}
	return text
}

// results are the roles that the commands give their targets.
var results = map[string]string{
	"remove": "no member", "leave": "no member", "demote": "signer", "replace": "spare", "promote": "voter",
}

func (c command) takesVote() bool { return results[c.verb()] != "" && c.verb() != "promote" }

// step is a set of concurrent commands, and the state of the cluster around them.
type step struct {
	Key           string
	Fault         outage
	Before, After cluster.Status // the leader's
	Commands      []command
	Open          []command // recent commands with an unknown outcome, which may still take effect
	Stopped       string    // the node that got SIGTERM after the commands had allowed it
	Silent        []string  // the healthy members that acknowledged no write after the commands
	Begin, End    time.Duration
}

// awaited is the result of a wait. Why is empty if the event has happened.
type awaited struct{ When, Why string }

// effective returns the commands that may have changed something during the step.
func (s step) effective() []command {
	return slices.DeleteFunc(slices.Concat(s.Open, s.Commands), func(c command) bool {
		return c.Outcome == history.Failed
	})
}

// mayLoseQuorum reports whether the cluster may have accepted a change before the fault began, and that change leaves
// two voters that need the faulty node or link. Nothing else excuses an outage: a command that begins later can know.
func (s step) mayLoseQuorum() bool {
	voters, changed := votersOf(s.Before), false
	for _, c := range s.effective() {
		switch {
		case c.Begin >= s.Fault.Since:
		case c.takesVote() && !s.Fault.affects(c.Target):
			voters, changed = without(voters, c.Target), true
		case c.verb() == "promote" && s.Fault.affects(c.Target):
			voters = append(without(voters, c.Target), c.Target)
		}
	}
	return changed && len(voters) <= 2 && slices.Contains(voters, s.Fault.Node) &&
		(s.Fault.Other == "" || slices.Contains(voters, s.Fault.Other))
}

func (s step) describe() string {
	text := fmt.Sprintf("%s, with the voters %s", s.Key, strings.Join(votersOf(s.Before), " "))
	if s.Fault.What != "" {
		text += " and " + s.Fault.What
	}
	return text
}

// checkOperations applies the rules of the workloads `operator` and `remedies` to a history.
func checkOperations(ops []history.Op) []string {
	var wrong []string
	hasInvalidSVID, seen := false, map[string]bool{} // these findings repeat while their cause lasts
	for _, op := range ops {
		switch detail := op.Detail.(type) {
		case step:
			for _, what := range checkStep(detail) {
				wrong = append(wrong, detail.describe()+": "+what)
			}
		case reading:
			for _, what := range checkReading(detail) {
				if !seen[what] {
					seen[what] = true
					wrong = append(wrong, op.Key+": "+what)
				}
			}
		case awaited:
			if detail.Why != "" {
				wrong = append(wrong, detail.When+": "+detail.Why)
			}
		}
		if op.Kind == "svid" && op.Outcome == history.Failed && !hasInvalidSVID {
			hasInvalidSVID = true
			wrong = append(wrong, op.Key+": the workload has no valid X509-SVID: "+op.Error)
		}
	}
	return wrong
}

func checkStep(s step) []string {
	return slices.Concat(checkWrites(s), checkRoles(s), checkAnswers(s), checkSettings(s))
}

func checkWrites(s step) []string {
	if len(s.Silent) == 0 || s.mayLoseQuorum() {
		return nil
	}
	what := fmt.Sprintf("no write succeeds at %s after %v", strings.Join(s.Silent, " "), s.Commands)
	if s.Stopped != "" {
		what += " and SIGTERM to " + s.Stopped
	}
	return []string{what}
}

// checkRoles requires a cause for each change of a role, and a change for each command that succeeded.
func checkRoles(s step) []string {
	var wrong, seen []string
	for _, m := range slices.Concat(s.Before.Members, s.After.Members) {
		if slices.Contains(seen, m.Name) {
			continue
		}
		seen = append(seen, m.Name)
		before, after := roleOf(s.Before, m.Name), roleOf(s.After, m.Name)
		causes := slices.DeleteFunc(s.effective(), func(c command) bool {
			return c.Target != m.Name || c.verb() == "transfer"
		})
		if s.isAutomatic(m.Name, before, after) {
			continue
		}
		if len(causes) == 0 && before != after {
			wrong = append(wrong, fmt.Sprintf(
				"%s changed from %s to %s, but no accepted command explains it: %v",
				m.Name, before, after, s.Commands))
		}
		if len(causes) != 1 || causes[0].Outcome != history.OK {
			continue
		}
		// The replaced voter is a spare, so it may get a vote again.
		want := results[causes[0].verb()]
		if want != "" && want != after && !s.isAutomatic(m.Name, want, after) {
			wrong = append(wrong, fmt.Sprintf("%s is %s after %v", m.Name, after, causes[0]))
		}
	}
	return wrong
}

// isAutomatic reports whether a change can happen without a command that names the member.
func (s step) isAutomatic(name, before, after string) bool {
	// The autopilot's timer may start a little before the injection is complete.
	mayReplace := s.Fault.Node != "" && s.End-s.Fault.Since >= replaceAfter*9/10
	switch {
	case before == "learner":
		return after == "voter" || after == "spare"
	case before == "voter":
		return after == "spare" && mayReplace && s.Fault.affects(name)
	case before == "spare" && (after == "voter" || after == "learner"):
		return mayReplace || len(votersOf(s.Before)) < autopilotVoters ||
			slices.ContainsFunc(s.effective(), command.takesVote)
	}
	return false
}

// checkAnswers checks what commands say about a fault that the status has already reported.
func checkAnswers(s step) []string {
	sick := s.Fault.Node
	if !s.Fault.disables(sick) || !isReported(s.Before, sick) || roleOf(s.Before, sick) != "voter" {
		return nil
	}
	var wrong []string
	for _, c := range s.Commands {
		if c.At == sick || sick == s.Before.Leader || !takesWrites(s.Before.Role(c.At)) ||
			c.Begin < s.Fault.Since {
			continue
		}
		undisturbed := len(s.Commands) == 1 && s.Before.Term == s.After.Term
		explains := c.Outcome == history.Failed && strings.Contains(c.Error, sick)
		hadTime := slices.Contains(c.Args, "-timeout")
		if c.verb() == "transfer" && c.Target == sick && hadTime && undisturbed && !explains {
			wrong = append(wrong, "the transfer must be refused with the cause: "+c.String())
		}
		if c.verb() == "rotate" && undisturbed && len(votersOf(s.Before)) <= 4 {
			if name := voterToStop(c.Error, without(votersOf(s.Before), sick)); name != "" {
				wrong = append(wrong, "`ca rotate` advises stopping "+name+", which the quorum needs")
			}
		}
	}
	return wrong
}

func voterToStop(output string, voters []string) string {
	for line := range strings.Lines(output) {
		for _, name := range toldToStop(line, nil) {
			if slices.Contains(voters, name) {
				return name
			}
		}
	}
	return ""
}

// unhealthy lists why the members' statuses do not show a working cluster. `strict` also counts all other problems
// that degrade the health.
func unhealthy(statuses []cluster.Status, strict bool) []string {
	var why []string
	for _, s := range statuses {
		if !s.Quorum || s.Leader == "" {
			why = append(why, s.Node+" has no leader")
			continue
		}
		for _, m := range s.Members {
			if m.State != "removed" && (m.State != "up" || isLearner(m.Role)) {
				why = append(why, s.Node+" sees "+m.Name+" as "+m.Role+" and "+m.State)
			} else if roleOf(s, m.Name) != roleOf(statuses[0], m.Name) {
				why = append(why, s.Node+" and "+statuses[0].Node+" differ on the role of "+m.Name)
			}
		}
		for _, p := range s.Problems {
			if p.Degrades && !isDueToLoad(p) && (strict || p.Code == "link_down") {
				why = append(why, s.Node+" reports: "+p.Text)
			}
		}
	}
	return why
}
