// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// partners: the cluster and a server of another trust domain revoke their CAs in turns, and fetch each other's
// bundles. Afterward, each side must hold the other's current bundle, or report a problem. Meanwhile, a third,
// simulated partner answers late, and none of its removed CAs may return.
type partners struct {
	cluster *cluster.Cluster
	sides   [2]side
	rounds  int
	late    lateAnswers
}

type side struct {
	domain string
	nodes  []*cluster.Node
}

func (*partners) needs() string { return "followed late-revoke late-replace late-set late-delete" }

func (p *partners) Prepare(c *cluster.Cluster) error {
	if err := new(bundles).Prepare(c); err != nil {
		return err
	}
	partner, err := c.StartPartner()
	if err != nil {
		return err
	}
	p.cluster, p.sides = c, [2]side{{domain.Name(), c.Nodes}, {cluster.PartnerDomain, []*cluster.Node{partner}}}
	for i, own := range p.sides {
		file, err := own.nodes[0].Command("federation", "export", "-url", own.nodes[0].EndpointURL())
		exit, failed := c.Run(cluster.CLI{Input: file, Args: []string{"federation", "add", "-yes",
			"-socketPath", p.sides[1-i].nodes[0].Socket, own.domain, "-"}})
		if err != nil || failed != nil || exit.Code != 0 {
			return errors.Join(err, failed, errors.New(exit.Stderr))
		}
	}
	p.late.cluster = c
	p.late.endpoint, err = startSlowEndpoint(c)
	return err
}

// holds refreshes at a node, and compares the result with the other side's bundle.
func holds(n *cluster.Node, other side) bool {
	n.Command("federation", "refresh", "-id", other.domain)
	held, err := n.Command("bundle", "list", "-id", other.domain)
	current, _ := other.nodes[0].Command("bundle", "show")
	return err == nil && held == current
}

func (p *partners) Work(w *Worker) error {
	record := func(op history.Op, isDone bool) {
		if op.Outcome, op.End = history.Unknown, w.history.Now(); isDone {
			op.Outcome = history.OK
		}
		w.history.Add(op)
	}
	if w.Number == 1 {
		return p.late.round(w)
	}
	if w.Number > 1 {
		time.Sleep(longestRest)
		readSlowBundle(w)
		n := pick(w.Dice, slices.Concat(p.sides[0].nodes, p.sides[1].nodes))
		op := history.Op{Worker: w.Number, Node: n.Name, Kind: "status", Begin: w.history.Now()}
		op.Value, _ = n.Command("federation", "status")
		record(op, op.Value != "")
		return nil
	}
	p.rounds++
	own, other := p.sides[p.rounds%2], p.sides[1-p.rounds%2]
	n := pick(w.Dice, own.nodes)
	op := history.Op{Node: n.Name, Kind: "rotate", Key: own.domain, Begin: w.history.Now()}
	exit, err := p.cluster.Run(cluster.CLI{InterruptIf: w.isOver,
		Args: strings.Fields("ca rotate -emergency -yes -bundleWait 1s -svidWait 1s -socketPath " + n.Socket)})
	if record(op, exit.Code == 0); exit.Code == 0 && own.domain != cluster.PartnerDomain {
		op.Kind = "followed"
		record(op, eventually(mayHappen, func() bool { return holds(other.nodes[0], own) }))
	}
	return err
}

func (p *partners) Check(c *cluster.Cluster, ops []history.Op) ([]string, error) {
	wrong := judgeRemovals(ops)
	for i, own := range p.sides {
		for _, n := range own.nodes {
			var held bool
			var problem error
			if !eventually(mustHappen, func() bool {
				deleteSlowPartner(c.Nodes[0], c.Nodes[0]) // the status must concern only the other side
				held = holds(n, p.sides[1-i])
				_, problem = n.Command("federation", "status", "-check")
				return held && problem == nil ||
					!held && problem != nil && strings.Contains(problem.Error(), "has a problem")
			}) {
				wrong = append(wrong, fmt.Sprintf("%s: current %t: %v", n.Name, held, problem))
			}
		}
	}
	return wrong, nil
}
