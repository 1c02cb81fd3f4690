// SPDX-License-Identifier: Apache-2.0

package liveness

import (
	"fmt"
	"slices"
	"time"
)

// The functions in this file list what has not happened yet in a record that is still growing. They judge no times, so
// a test can wait for them on a busy machine.

func (r *Record) isHealthy(s Status) bool {
	if s.Error != "" || s.Leader == "" {
		return false
	}
	degraded := len(s.Named) > 0 || s.Health != "" && s.Health != "healthy"
	return r.WritesOnly || !degraded && s.Survives == len(r.Nodes)/2
}

func missing(rule, format string, args ...any) Violation {
	return Violation{rule, fmt.Sprintf(format, args...)}
}

func lastWord(answers []Status) string {
	if len(answers) == 0 {
		return "no answer"
	}
	return answers[len(answers)-1].summary()
}

// AwaitHealthy waits for every node to have written, signed and reported a healthy cluster since a time.
func (r *Record) AwaitHealthy(since time.Duration) []Violation {
	var open []Violation
	for _, node := range r.Nodes {
		if len(acknowledged(r.ops(Write, node, since, Never))) == 0 {
			open = append(open, missing("recovery", "%s acknowledges no write", node))
		}
		if !r.WritesOnly && len(acknowledged(r.ops(Sign, node, since, Never))) == 0 {
			open = append(open, missing("recovery", "%s signs nothing", node))
		}
		if answers := r.statuses(node, since, Never); !slices.ContainsFunc(answers, r.isHealthy) {
			open = append(open, missing("recovery", "status at %s says: %s", node, lastWord(answers)))
		}
	}
	return open
}

// AwaitReady also waits for every node to have signed for the entry that will be deleted. Otherwise a refusal after the
// deletion would prove nothing.
func (r *Record) AwaitReady(since time.Duration) []Violation {
	open := r.AwaitHealthy(since)
	for _, node := range r.Nodes {
		if !r.WritesOnly && len(acknowledged(r.ops(SignDeleted, node, since, Never))) == 0 {
			open = append(open, missing("harness", "%s does not sign for the entry to be deleted", node))
		}
	}
	return open
}

// A leader with a hung disk still acknowledges a few writes, and a single refusal may be chance.
const enough = 10

// AwaitCoping waits for the cluster to cope with the fault: the healthy nodes write and tell the truth, and no node
// signs for the deleted entry.
func (r *Record) AwaitCoping() []Violation {
	if r.deleted() == Never {
		return []Violation{missing("pause", "the entry's deletion is not acknowledged")}
	}
	var open []Violation
	for _, node := range r.healthy() {
		if !r.writesAgain(node) {
			open = append(open, missing("pause", "%s acknowledges no writes", node))
		}
		if answers := r.statuses(node, r.deleted(), Never); !slices.ContainsFunc(answers, r.isTrue) {
			open = append(open, missing("named", "status at %s says: %s", node, lastWord(answers)))
		}
	}
	for _, node := range r.Nodes {
		asked := r.ops(SignDeleted, node, r.deleted(), Never)
		stopped := len(asked) >= enough && len(acknowledged(asked[len(asked)-enough:])) == 0
		if !stopped && !slices.Contains(r.Truth.Isolated, node) {
			open = append(open, missing("stale", "%s still signs for the deleted entry", node))
		}
	}
	return open
}

func (r *Record) writesAgain(node string) bool {
	return len(acknowledged(r.ops(Write, node, r.deleted(), Never))) >= enough
}

func (r *Record) isTrue(s Status) bool {
	if r.Truth.Curable && r.isHealthy(s) {
		return !slices.ContainsFunc(r.Truth.Sick, func(node string) bool { return !r.writesAgain(node) })
	}
	accuses := slices.ContainsFunc(r.innocent(), func(node string) bool { return slices.Contains(s.Named, node) })
	return !accuses && len(r.Truth.untruth(s)) == 0
}
