// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/liveness"
	"trefoil.example/jepsen/nemesis"
	"trefoil.example/jepsen/workload"
)

const (
	deleteAfter = 1500 * time.Millisecond // since the fault
	afterglow   = 5 * time.Second         // of watching after healing: a returning node may cause an election
	generous    = 2 * time.Minute         // a deadline that only guards against a hang
)

// grayCase is one fault at one place of one system.
type grayCase struct {
	fault  nemesis.Gray
	place  nemesis.Place
	system system
}

func (g grayCase) name() string {
	name := g.fault.Name
	if g.place != nemesis.Everywhere {
		name += "/" + string(g.place)
	}
	if g.system.isEtcd() {
		return g.system.name + "/" + name
	}
	return name
}

// bench is a cluster of three under the probe's load.
type bench struct {
	ctx     context.Context
	folder  string
	cluster *cluster.Cluster
	probe   *workload.Probe
	record  liveness.Record
	began   time.Time // the zero of the record's times
}

func (o *grayOptions) folder(g grayCase) string {
	return filepath.Join(o.out, strings.ReplaceAll(g.name(), "/", "-"))
}

// newBench starts the cluster and the load. The caller closes the cluster.
func newBench(ctx context.Context, o *grayOptions, g grayCase, signs bool) (*bench, error) {
	b := &bench{ctx: ctx, folder: o.folder(g)}
	program, options := o.server, g.fault.Needs
	if g.system.isEtcd() {
		program, options.Etcd, options.EtcdTimers = o.etcd, true, g.system.timers
	}
	err := os.RemoveAll(b.folder)
	if err != nil {
		return nil, err
	}
	if b.cluster, err = cluster.Start(program, b.folder, 3, options); err != nil {
		return nil, err
	}
	b.record.WritesOnly = !signs
	for _, n := range b.cluster.Nodes {
		b.record.Nodes = append(b.record.Nodes, n.Name)
	}
	b.began = time.Now()
	if b.probe, err = workload.NewProbe(b.cluster); err == nil && signs {
		err = b.probe.Attest(b.cluster)
	}
	if err != nil {
		b.cluster.Close()
		return nil, err
	}
	b.probe.Start()
	return b, nil
}

func (b *bench) now() time.Duration { return b.probe.History.Now() }

func (b *bench) sleep(d time.Duration) {
	select {
	case <-b.ctx.Done():
	case <-time.After(d):
	}
	b.probe.Update(&b.record)
}

// await waits until nothing is missing, and returns what still is at the deadline.
func (b *bench) await(within time.Duration, missing func() []liveness.Violation) []liveness.Violation {
	for end := time.Now().Add(within); ; {
		b.sleep(200 * time.Millisecond)
		if open := missing(); len(open) == 0 || time.Now().After(end) || b.ctx.Err() != nil {
			return open
		}
	}
}

func (b *bench) awaitReady() error {
	since := b.now()
	if open := b.await(generous, func() []liveness.Violation { return b.record.AwaitReady(since) }); len(open) > 0 {
		return fmt.Errorf("before the fault, %s", open[0].Text)
	}
	return nil
}

func (b *bench) leader() *cluster.Node {
	name, _ := b.record.Leader(liveness.Never)
	return b.cluster.Nodes[slices.Index(b.record.Nodes, name)]
}

// aim picks the target and measures the normal latency. It starts over if the leader changes meanwhile.
func (b *bench) aim(o *grayOptions, g grayCase) (nemesis.Target, error) {
	for end := time.Now().Add(generous); ; {
		if err := b.awaitReady(); err != nil {
			return nemesis.Target{}, err
		}
		leader := b.leader()
		target := nemesis.Aim(b.cluster, b.cluster.Nodes, leader, g.place)
		if g.fault.Prepare != nil {
			if err := errors.Join(g.fault.Prepare(target), b.awaitReady()); err != nil {
				return target, err
			}
		}
		b.record.Normal = b.now()
		if b.sleep(o.normal); b.leader() == leader {
			return target, nil
		}
		if time.Now().After(end) {
			return target, errors.New("the leader keeps changing before the fault")
		}
	}
}

// restartExited does what a supervisor would do.
func (b *bench) restartExited() {
	for _, n := range b.cluster.Nodes {
		if n.Ends(0) {
			b.record.Exited = append(b.record.Exited, n.Name)
			n.Start() // a node that stays down fails the recovery rule
		}
	}
}

// endure injects the fault, heals it, and judges the record.
func (b *bench) endure(o *grayOptions, g grayCase) (v liveness.Verdict, err error) {
	r := &b.record
	target, err := b.aim(o, g)
	if err != nil {
		return v, err
	}
	r.Truth, r.Injecting = g.fault.Truth(target), b.now()
	if g.system.isEtcd() { // only Trefoil promises that such a fault does not even harm the node that has it
		r.Truth.Sick = append(r.Truth.Sick, r.Truth.MayName...)
	}
	undo, err := g.fault.Inject(target)
	if err != nil {
		return v, err
	}
	r.Injected = b.now()
	if !r.Truth.Calm {
		b.probe.DeleteEntry(deleteAfter, r.Truth.Sick)
	}
	var open []liveness.Violation
	if o.untimed {
		open = b.await(o.hold, r.AwaitCoping)
	} else {
		b.sleep(o.hold)
	}
	r.Healing = b.now()
	hits, err := undo()
	b.restartExited()
	r.Healed = b.now()
	if !o.untimed {
		b.sleep(afterglow)
	}
	b.await(o.recovery-(b.now()-r.Healed), func() []liveness.Violation { return r.AwaitHealthy(r.Healed) })
	b.probe.Stop()
	b.restartExited()
	var unread error
	r.Lost, unread = b.probe.Lost()
	if o.untimed {
		v = liveness.CheckUntimed(r)
		v.Violations = append(open, v.Violations...)
	} else {
		v = liveness.Check(r)
	}
	if hits == 0 {
		v.Fail("harness", "the fault had no effect")
	}
	return v, errors.Join(err, unread)
}

// logEvents returns the nodes' log lines, up to a limit for each node and second.
func (b *bench) logEvents() []liveness.Event {
	const perSecond = 6
	var events []liveness.Event
	logs, _ := filepath.Glob(b.folder + "/*/log")
	for _, log := range logs {
		text, _ := os.ReadFile(log)
		count := map[int64]int{}
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, " subsystem_name=api") {
				continue // the timeline has the errors that clients got
			}
			stamp, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
			at, err := time.Parse(cluster.LogTime, stamp)
			if count[at.Unix()]++; err != nil || count[at.Unix()] > perSecond {
				continue
			}
			if strings.HasPrefix(rest, "time=") {
				_, rest, _ = strings.Cut(rest, " ")
			}
			event := fmt.Sprintf("log    %s  %.240s", filepath.Base(filepath.Dir(log)), rest)
			events = append(events, liveness.Event{At: at.Sub(b.began), Text: event})
		}
	}
	return events
}

// save writes the timeline and the record, and removes the disks unless the user wants them.
func (b *bench) save(o *grayOptions, heading string) error {
	if !o.keep {
		if err := prune(b.folder); err != nil {
			return err
		}
	}
	record, err := json.Marshal(b.record)
	timeline := fmt.Sprintf("%s\nThe truth: %+v\n\n%s", heading, b.record.Truth, b.record.Timeline(b.logEvents()))
	return errors.Join(err, os.WriteFile(b.folder+"/record.json", record, 0o644),
		os.WriteFile(b.folder+"/timeline.txt", []byte(timeline), 0o644))
}

func (g grayCase) run(ctx context.Context, o *grayOptions) (v liveness.Verdict) {
	b, err := newBench(ctx, o, g, !g.system.isEtcd())
	if err != nil {
		v.Fail("harness", "%v", err)
		return v
	}
	if v, err = b.endure(o, g); err != nil {
		v.Fail("harness", "%v", err)
	}
	b.cluster.Close()
	if err := b.save(o, g.describe(o, v)); err != nil {
		v.Fail("harness", "%v", err)
	}
	return v
}

// describe returns the result line of a case, and a further line for each violation.
func (g grayCase) describe(o *grayOptions, v liveness.Verdict) string {
	figures := ""
	if v.Normal != 0 {
		figures = fmt.Sprintf("pause %s, median %s (normally %s), elections %d", liveness.Seconds(v.Pause),
			liveness.Millis(v.Latency), liveness.Millis(v.Normal), v.Elections)
		if v.Named != liveness.Never {
			figures += ", named after " + liveness.Seconds(v.Named)
		}
		if v.Stale > 0 {
			figures += ", stale for " + liveness.Seconds(v.Stale)
		}
	}
	if len(v.Violations) == 0 {
		return strings.TrimSuffix("ok "+g.name()+": "+figures, ": ") + "\n"
	}
	var rules []string
	details := ""
	for _, one := range v.Violations {
		rules = append(rules, one.Rule)
		details += fmt.Sprintf("     %s: %s\n", one.Rule, one.Text)
	}
	if figures != "" {
		details += "     " + figures + "\n"
	}
	return fmt.Sprintf("FAIL %s: %s; see %s\n%s", g.name(), strings.Join(slices.Compact(rules), ", "),
		o.folder(g), details)
}
