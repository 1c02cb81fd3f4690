// SPDX-License-Identifier: Apache-2.0

// Package liveness judges whether a cluster kept working during one fault, and whether its status told the truth.
package liveness

import (
	"math"
	"slices"
	"time"

	"trefoil.example/jepsen/history"
)

// The kinds of operations in a record.
const (
	Write       = "create"
	Sign        = "sign"         // a JWT-SVID for an entry that stays
	Delete      = "delete"       // of the other entry, during the fault
	SignDeleted = "sign-deleted" // a JWT-SVID for that entry, before and after its deletion
)

// Truth is what the harness knows about a fault that it has injected.
type Truth struct {
	Sick     []string `json:"sick"`      // nodes that need not serve during the fault; all others are healthy
	MustName []string `json:"must_name"` // nodes that status must name
	MayName  []string `json:"may_name"`  // further nodes that status may name
	Survives []int    `json:"survives"`  // the correct values
	Isolated []string `json:"isolated"`  // nodes that can reach no healthy member
	// The product may overcome the fault. If the sick node then writes as fast as a healthy one must,
	// status need not name it.
	Curable bool `json:"curable"`
	Calm    bool `json:"calm"` // all nodes are equally affected, so nothing may happen
}

// Status is one answer of a node to a status request.
type Status struct {
	Node     string        `json:"node"`
	Begin    time.Duration `json:"begin_ns"`
	End      time.Duration `json:"end_ns"`
	Error    string        `json:"error,omitempty"`
	Leader   string        `json:"leader"`
	Term     uint64        `json:"term"`
	Survives int           `json:"survives"`
	Health   string        `json:"health,omitempty"`
	Named    []string      `json:"named,omitempty"` // the members that it calls sick
	Problems []Problem     `json:"problems,omitempty"`
}

type Problem struct {
	Code    string   `json:"code"`
	Members []string `json:"members"`
	Text    string   `json:"text"`
}

// Record is everything that was observed in one case. Times count from its start.
type Record struct {
	Nodes []string `json:"nodes"`
	Truth Truth    `json:"truth"`
	// The system has no health summary and signs nothing, as etcd. The rules about these do not apply.
	WritesOnly bool `json:"writes_only"`

	Normal    time.Duration `json:"normal_ns"`    // from here to Injecting, the cluster is healthy
	Injecting time.Duration `json:"injecting_ns"` // the injection begins
	Injected  time.Duration `json:"injected_ns"`  // the fault is in place; deadlines count from here
	Healing   time.Duration `json:"healing_ns"`   // its removal begins
	Healed    time.Duration `json:"healed_ns"`
	End       time.Duration `json:"end_ns"`

	Ops      []history.Op `json:"operations"` // in the order of completion
	Statuses []Status     `json:"statuses"`   // likewise
	Exited   []string     `json:"exited"`     // nodes whose process exited unasked
	Lost     []string     `json:"lost"`       // acknowledged writes that a node lacks at the end
}

// Never stands for the duration of something that did not happen.
const Never = time.Duration(math.MaxInt64)

func (r *Record) healthy() []string {
	return slices.DeleteFunc(slices.Clone(r.Nodes), func(n string) bool { return slices.Contains(r.Truth.Sick, n) })
}

// ops returns the operations of a kind that began in a period, at a node or, if node is "", at any node.
func (r *Record) ops(kind, node string, from, to time.Duration) []history.Op {
	var found []history.Op
	for _, op := range r.Ops {
		if op.Kind == kind && (node == "" || op.Node == node) && op.Begin >= from && op.Begin < to {
			found = append(found, op)
		}
	}
	return found
}

func acknowledged(ops []history.Op) []history.Op {
	return slices.DeleteFunc(ops, func(op history.Op) bool { return op.Outcome != history.OK })
}

// statuses returns a node's answers to the requests that began and ended in a period.
func (r *Record) statuses(node string, from, to time.Duration) []Status {
	var found []Status
	for _, s := range r.Statuses {
		if s.Node == node && s.Begin >= from && s.End < to {
			found = append(found, s)
		}
	}
	return found
}

// median counts an operation that was not acknowledged as infinitely slow.
func median(ops []history.Op) time.Duration {
	if len(ops) == 0 {
		return Never
	}
	var all []time.Duration
	for _, op := range ops {
		if op.Outcome == history.OK {
			all = append(all, op.End-op.Begin)
		} else {
			all = append(all, Never)
		}
	}
	slices.Sort(all)
	return all[len(all)/2]
}

// deleted is when the deletion of the entry was acknowledged.
func (r *Record) deleted() time.Duration {
	if done := acknowledged(r.ops(Delete, "", 0, Never)); len(done) > 0 {
		return done[0].End
	}
	return Never
}

// Leader returns the leader of the highest term that any node has reported before a time.
func (r *Record) Leader(before time.Duration) (name string, term uint64) {
	for _, s := range r.Statuses {
		if s.End < before && s.Leader != "" && s.Term > term {
			name, term = s.Leader, s.Term
		}
	}
	return name, term
}

// elections counts the terms with a leader since the injection began. A term without a leader is not an election won.
func (r *Record) elections() int {
	_, before := r.Leader(r.Injecting)
	won := map[uint64]bool{}
	for _, s := range r.Statuses {
		if s.Leader != "" && s.Term > before {
			won[s.Term] = true
		}
	}
	return len(won)
}
