// SPDX-License-Identifier: Apache-2.0

package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"trefoil.example/jepsen/history"
)

// Event is a line of a timeline.
type Event struct {
	At   time.Duration
	Text string
}

func (s Status) summary() string {
	if s.Error != "" {
		return "no answer: " + s.Error
	}
	text := fmt.Sprintf("term %d, leader %s, survives %d", s.Term, cmp.Or(s.Leader, "none"), s.Survives)
	if s.Health != "" {
		text += ", " + s.Health
	}
	for _, p := range s.Problems {
		text += fmt.Sprintf(", %s(%s)", p.Code, strings.Join(p.Members, " "))
	}
	return text
}

const legend = `Times are seconds since the fault. A "load" line covers the requests of the next second. For each
node it has the writes acknowledged/sent and their median latency, S if the node signed, and D if it signed
for the entry that is deleted during the fault. A "status" line appears when a node's answer changes.

`

// Timeline shows a record in the order of time, together with further events such as log lines.
func (r *Record) Timeline(more []Event) string {
	events := slices.Concat(more, r.seconds(), r.statusChanges(), r.errorChanges(), []Event{
		{r.Injecting, "==== injecting the fault"}, {r.Injected, "==== the fault is in place"},
		{r.Healing, "==== healing"}, {r.Healed, "==== healed"}})
	if r.deleted() != Never {
		events = append(events, Event{r.deleted(), "==== the entry is deleted"})
	}
	slices.SortStableFunc(events, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	var text strings.Builder
	text.WriteString(legend)
	for _, e := range events {
		if e.At >= r.Normal {
			fmt.Fprintf(&text, "%7.2f  %s\n", (e.At - r.Injected).Seconds(), e.Text)
		}
	}
	return text.String()
}

func (r *Record) seconds() []Event {
	var events []Event
	for at := r.Injected - (r.Injected - r.Normal).Truncate(time.Second); at < r.End; at += time.Second {
		leader, term := r.Leader(at + time.Second)
		text := fmt.Sprintf("load       term %d leader %s", term, leader)
		for _, node := range r.Nodes {
			mark := func(kind, letter string) string {
				if len(acknowledged(r.ops(kind, node, at, at+time.Second))) > 0 {
					return letter
				}
				return "-"
			}
			writes := r.ops(Write, node, at, at+time.Second)
			text += fmt.Sprintf(" | %s %d/%d %7s %s%s", node, len(acknowledged(slices.Clone(writes))),
				len(writes), Millis(median(writes)), mark(Sign, "S"), mark(SignDeleted, "D"))
		}
		events = append(events, Event{at, text})
	}
	return events
}

func (r *Record) statusChanges() []Event {
	var events []Event
	last := map[string]string{}
	for _, s := range r.Statuses {
		text := s.summary()
		if r.WritesOnly {
			text = strings.Replace(text, ", survives 0", "", 1)
		}
		if s.End < r.Normal || last[s.Node] == text {
			continue
		}
		last[s.Node] = text
		for _, p := range s.Problems {
			if p.Text != "" {
				text += "\n                      " + p.Text
			}
		}
		events = append(events, Event{s.End, fmt.Sprintf("status %s  %s", s.Node, text)})
	}
	return events
}

// errorChanges shows each different error once for each node and kind of operation.
func (r *Record) errorChanges() []Event {
	var events []Event
	seen := map[string]bool{}
	for _, op := range r.Ops {
		text := fmt.Sprintf("error  %s  %s: %.160s", op.Node, op.Kind, op.Error)
		if op.Outcome != history.OK && op.End >= r.Normal && !seen[text] {
			seen[text] = true
			events = append(events, Event{op.End, text})
		}
	}
	return events
}
