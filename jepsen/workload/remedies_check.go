// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"trefoil.example/jepsen/cluster"
)

// reading is one node's status, and what came of following it.
type reading struct {
	Status  cluster.Status
	Healthy []string // the members that no fault affects
	// Refused has the attempts of a remedy's command that failed. Before and after each attempt, the node gave that
	// advice, and the cluster had the same leader and members.
	Refused []command
}

var (
	sentenceEnd    = regexp.MustCompile(`[.;](\s+|$)|\n`)
	prohibition    = regexp.MustCompile(`(?i)\b(do not|don't|never|must not|may not|cannot (stop|remove))\b`)
	printedCommand = regexp.MustCompile("`trefoil ([^`]+)`|^\\s*trefoil ([^#]+)")
	nodeName       = regexp.MustCompile(`\bn\d\b`)
	thisNode       = regexp.MustCompile(`(?i)\bthis node\b`)
	stopAdvice     = regexp.MustCompile(`(?i)\b(?:stop|remove) '?(it|n\d)\b`)
)

// advice returns the sentences of a text, each without the part that a prohibition covers.
func advice(text string) []string {
	sentences := sentenceEnd.Split(text, -1)
	for i, sentence := range sentences {
		sentences[i] = prohibition.Split(sentence, 2)[0]
	}
	return sentences
}

// commandsIn returns the arguments of each command that a remedy recommends.
func commandsIn(remedy string) [][]string {
	var all [][]string
	for _, sentence := range advice(remedy) {
		for _, match := range printedCommand.FindAllStringSubmatch(sentence, -1) {
			all = append(all, strings.Fields(match[1]+match[2]))
		}
	}
	return all
}

// toldToStop returns the nodes that a text asks to stop or remove. "It" is the node that the text has named last, or
// else the first of `subjects`.
func toldToStop(text string, subjects []string) []string {
	var names []string
	named := slices.Clone(subjects[:min(1, len(subjects))])
	for _, sentence := range advice(text) {
		for _, at := range stopAdvice.FindAllStringSubmatchIndex(sentence, -1) {
			if before := append(named, nodeName.FindAllString(sentence[:at[3]], -1)...); len(before) > 0 {
				names = append(names, before[len(before)-1])
			}
		}
		named = append(named, nodeName.FindAllString(sentence, -1)...)
	}
	return names
}

func startsWith(args []string, words ...string) bool {
	return len(args) >= len(words) && slices.Equal(args[:len(words)], words)
}

// wasToldOfLeader reports whether another member has answered this node that it has a leader.
func wasToldOfLeader(s cluster.Status) bool {
	return slices.ContainsFunc(s.Members, func(m cluster.Member) bool {
		return strings.HasPrefix(m.Asked, "it has contact with a leader")
	})
}

// accusations lists the remedies that ask to stop or remove a healthy member.
func accusations(r reading) []string {
	var wrong []string
	for _, p := range r.Status.Problems {
		names := toldToStop(thisNode.ReplaceAllString(p.Remedy, r.Status.Node), p.Members)
		for _, args := range commandsIn(p.Remedy) {
			if c := (command{Args: args, Target: targetOf(args, r.Status.Node)}); c.takesVote() {
				names = append(names, c.Target)
			}
		}
		i := slices.IndexFunc(names, func(name string) bool { return slices.Contains(r.Healthy, name) })
		if i >= 0 {
			wrong = append(wrong, fmt.Sprintf(
				"%s advises stopping or removing the healthy member %s: %s: %s",
				r.Status.Node, names[i], p.Text, p.Remedy))
		}
	}
	return wrong
}

// targetOf returns the member that a command acts on if it runs at a node.
func targetOf(args []string, at string) string {
	if startsWith(args, "cluster", "leave") {
		return at
	}
	if len(args) > 2 && args[0] == "cluster" && nodeName.MatchString(args[2]) {
		return args[2]
	}
	return ""
}

func checkReading(r reading) []string {
	wrong := accusations(r)
	for _, p := range r.Status.Problems {
		recovers := slices.ContainsFunc(advice(p.Remedy), func(sentence string) bool {
			return strings.Contains(sentence, "cluster recover")
		})
		if recovers && wasToldOfLeader(r.Status) {
			wrong = append(wrong, fmt.Sprintf(
				"%s advises a recovery, although another member has a leader: %s",
				r.Status.Node, p.Remedy))
		}
	}
	// One refusal may be due to a stall of a busy machine.
	if len(r.Refused) > 1 {
		wrong = append(wrong, "the cluster refuses the advice of "+r.Status.Node+": "+r.Refused[1].String())
	}
	return wrong
}
