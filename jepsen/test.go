// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
	"trefoil.example/jepsen/nemesis"
	"trefoil.example/jepsen/report"
	"trefoil.example/jepsen/workload"
)

// convergence is how long after the last fault all nodes may take to be the same again.
const convergence = 10 * time.Second

// overtime is how much longer a test goes on, at most, while too little has happened in it.
const overtime = time.Minute

var errStopped = errors.New("stopped")

// test is one workload under faults of some kinds. An error other than errStopped is in the result, too.
func test(ctx context.Context, o options, p planned, seed uint64) (report.Test, error) {
	for seed == 0 {
		seed = rand.Uint64() >> 33
	}
	t := report.Test{Name: p.name(), Seed: seed, Command: again(p, seed), Ops: report.Outcomes{}}
	t.Folder = filepath.Join(o.out, strings.ReplaceAll(t.Name, "/", "-"))
	if o.matrix { // an earlier failure stays
		t.Folder += fmt.Sprintf("-%d", seed)
	}
	ops, wrong, err := put(ctx, o, p, &t)
	if err != nil {
		wrong = append(wrong, err.Error())
	}
	t.Wrong = report.Explain(wrong, ops)
	return t, err
}

// put puts a cluster through it, and has what was asked for and what is wrong.
func put(ctx context.Context, o options, p planned, t *report.Test) (ops []history.Op, wrong []string, err error) {
	load := workload.Named(p.load)
	server, err := workload.First(load, o.server)
	if err != nil {
		return nil, nil, err
	}
	operator, operates := load.(workload.Operator)
	needs := cluster.Options{ShortLog: t.Seed%2 == 0, Upstream: operates && t.Seed%4 >= 2 || p.load == "revoke",
		Endpoint: p.load == "federate"}
	for _, name := range p.faults {
		more := nemesis.GrayNamed(name).Needs
		needs.Names, needs.Plugin = needs.Names || more.Names, needs.Plugin || more.Plugin
	}
	c, err := cluster.Start(server, t.Folder, o.nodes, needs)
	if err != nil {
		return nil, nil, err
	}
	defer c.Close()
	if err := load.Prepare(c); err != nil {
		return nil, nil, err
	}
	h, over := history.New(), make(chan struct{})
	troubled := make(chan error, 1)
	leaders := watch(c, h)
	go func() {
		var err error
		t.Faults, err = trouble(ctx, o, c, load, h, p.faults, t.Seed)
		close(over)
		troubled <- err
	}()
	worked := workload.Run(load, c, h, o.workers, t.Seed, over)
	hindered := <-troubled
	if operates && ctx.Err() == nil {
		hindered = errors.Join(hindered, operator.Settle())
	}
	t.Length, t.Leaderships = h.Now(), leaders.stop()
	if ctx.Err() != nil {
		return nil, nil, errStopped
	}
	if err := errors.Join(worked, hindered); err != nil {
		wrong = append(wrong, err.Error())
	}
	ops = h.Ops()
	for _, op := range ops {
		t.Ops[op.Outcome]++
	}
	t.Pace = report.PaceOf(ops, t.Length)
	saved := errors.Join(h.Save(t.Folder+"/history.json"), history.SaveEDN(t.Folder+"/history.edn", ops, t.Faults))
	for _, n := range c.Nodes {
		if n.Crashed() {
			wrong = append(wrong, n.Name+" has ended by itself: see "+t.Folder+"/"+n.Name+"/log")
		}
	}
	began := time.Now()
	if err := c.Converge(convergence); err != nil {
		return ops, wrong, errors.Join(err, saved)
	}
	t.Converge = time.Since(began).Seconds()
	if err := c.SameDigests(); err != nil {
		wrong = append(wrong, err.Error())
	}
	found, err := load.Check(c, ops)
	return ops, append(append(wrong, found...), floors(load, ops, t.Faults)...), errors.Join(err, saved)
}

// trouble does one fault after the other, with a pause between them.
func trouble(ctx context.Context, o options, c *cluster.Cluster, load workload.Workload, h *history.History, kinds []string, seed uint64) ([]history.Fault, error) {
	dice := rand.New(rand.NewPCG(seed, 0))
	var faults []history.Fault
	for end := time.Now().Add(time.Duration(o.seconds) * time.Second); ctx.Err() == nil; {
		if over := time.Since(end); over > overtime || over > 0 && len(floors(load, h.Ops(), faults)) == 0 {
			break
		}
		time.Sleep(time.Duration(500+dice.IntN(1000)) * time.Millisecond)
		hold := o.hold/4 + time.Duration(dice.Int64N(int64(o.hold*3/4)+1))
		c.Hands.Lock()
		fault, err := strike(c, load, h, kinds[dice.IntN(len(kinds))], dice, hold)
		c.Hands.Unlock()
		faults = append(faults, fault)
		if err != nil {
			return faults, fmt.Errorf("%s: %w", fault.What, err)
		}
	}
	return faults, nil
}

// strike injects one fault, and returns when the fault is over.
func strike(c *cluster.Cluster, load workload.Workload, h *history.History, kind string, dice *rand.Rand,
	hold time.Duration) (fault history.Fault, err error) {
	if operator, is := load.(workload.Operator); is {
		return operator.Round(h, kind, dice, hold)
	}
	fault = history.Fault{Kind: kind, Begin: h.Now()}
	fault.What, fault.Seen, err = nemesis.Kinds[kind](c, dice, hold)
	fault.End = h.Now()
	return fault, err
}

// floors: a test in which little happened shows nothing.
func floors(load workload.Workload, ops []history.Op, faults []history.Fault) []string {
	var wrong []string
	if why := workload.Lacks(load, ops); why != "" {
		wrong = append(wrong, why)
	}
	if !slices.ContainsFunc(faults, func(f history.Fault) bool { return f.Seen }) {
		wrong = append(wrong, "no fault has had an effect")
	}
	return wrong
}
