// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"fmt"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

const changePatience = 30 * time.Second // until the last change of the members is made, when no fault hinders it

// member: a further node joins, gets a vote, loses it, leads and is removed, in any order, while entries are made as for `set`.
type member struct {
	set
	cluster *cluster.Cluster
	spare   *cluster.Node
	joined  bool // by its last process, which still runs
}

func (m *member) Prepare(c *cluster.Cluster) (err error) {
	m.cluster = c
	m.spare, err = c.Spare("spare")
	return err
}

func (m *member) Work(w *Worker) error {
	if w.Number > 0 {
		return m.set.Work(w)
	}
	m.change(w)
	time.Sleep(100 * time.Millisecond)
	return nil
}

// change takes one step, as an operator would from any node. What faults hinder is tried again, or another step, by what the members say then.
func (m *member) change(w *Worker) {
	at := w.anywhere().node
	status, err := at.Status()
	if err != nil {
		return
	}
	role := status.Role(m.spare.Name)
	steps := []string{"remove"}
	switch {
	case role == "":
		steps = []string{"join", "join as signer"}
	case !m.joined: // it has ended on its way in
	case role == "signer":
		steps = []string{"promote", "remove"}
	case role == "leader":
		steps = []string{"transfer to another"}
	case role != "learner":
		steps = []string{"demote", "transfer", "remove"}
	}
	step := steps[w.Dice.IntN(len(steps))]
	op := history.Op{Worker: w.Number, Node: at.Name, Kind: step, Key: m.spare.Name, Outcome: history.OK, Begin: w.history.Now()}
	switch step {
	case "join":
		err = m.spare.JoinAnew(at)
		m.joined = err == nil
	case "join as signer":
		err = m.spare.JoinAnew(at, "-signer")
		m.joined = err == nil
	case "transfer to another":
		_, err = at.Command("cluster", "transfer", at.Name)
	default:
		_, err = at.Command("cluster", step, m.spare.Name)
	}
	if op.End = w.history.Now(); err != nil {
		op.Outcome, op.Error = history.Unknown, err.Error()
	}
	w.history.Add(op)
}

func (m *member) needs() string { return "join" }

// Check has the spare node removed: the others then are all that vote.
func (m *member) Check(c *cluster.Cluster, ops []history.Op) ([]string, error) {
	var creations []history.Op
	for _, op := range ops {
		if op.Kind == "create" {
			creations = append(creations, op)
		}
	}
	wrong, err := m.set.Check(c, creations)
	for end := time.Now().Add(changePatience); ; time.Sleep(100 * time.Millisecond) {
		status, failed := c.Nodes[0].Status()
		role := status.Role(m.spare.Name)
		if failed == nil && role == "" {
			break
		}
		if failed == nil && role == "leader" {
			_, failed = c.Nodes[0].Command("cluster", "transfer", c.Nodes[0].Name)
		} else if failed == nil {
			_, failed = c.Nodes[0].Command("cluster", "remove", m.spare.Name, "-renewIn", "3s", "-yes")
		}
		if time.Now().After(end) {
			return append(wrong, fmt.Sprintf("the spare node cannot be removed within %v: %v", changePatience, failed)), err
		}
	}
	if s, failed := c.Nodes[0].Status(); failed != nil || s.Voters != len(c.Nodes) {
		wrong = append(wrong, fmt.Sprintf("%d members vote in place of %d (%v)", s.Voters, len(c.Nodes), failed))
	}
	return wrong, err
}
