// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"trefoil.example/jepsen/liveness"
	"trefoil.example/jepsen/nemesis"
)

const (
	failoverResolution = 10 * time.Millisecond // between two writes while no leader is known
	failoverRest       = time.Second           // between two trials, on average
)

func failoverFaults() []nemesis.Gray {
	faults := []nemesis.Gray{nemesis.GrayNamed("kill"), nemesis.GrayNamed("freeze")}
	for i := range faults {
		faults[i].Places = []nemesis.Place{nemesis.AtLeader}
	}
	return faults
}

// trial returns the time from the leader's failure to the first acknowledgement of a write that was sent after it.
func (b *bench) trial(g grayCase) (time.Duration, error) {
	if err := b.awaitReady(); err != nil {
		return 0, err
	}
	b.sleep(failoverRest/2 + rand.N(failoverRest))
	target := nemesis.Aim(b.cluster, b.cluster.Nodes, b.leader(), g.place)
	began := b.now()
	undo, err := g.fault.Inject(target)
	if err != nil {
		return 0, err
	}
	resumed := b.probe.FirstWrite(target.Others, failoverResolution, 30*time.Second)
	if _, err = undo(); resumed == liveness.Never {
		return 0, errors.New("writes did not resume within 30 s")
	}
	return resumed - began, err
}

// failovers returns the sorted times of all trials, which follow each other on one cluster.
func (g grayCase) failovers(ctx context.Context, o *grayOptions) (times []time.Duration, err error) {
	b, err := newBench(ctx, o, g, false)
	if err != nil {
		return nil, err
	}
	defer func() {
		b.cluster.Close()
		err = errors.Join(err, b.save(o, fmt.Sprintf("%s: %v\n", g.name(), times)))
		slices.Sort(times)
	}()
	for len(times) < o.trials && ctx.Err() == nil {
		took, err := b.trial(g)
		if err != nil {
			return times, fmt.Errorf("trial %d: %w", len(times)+1, err)
		}
		times = append(times, took.Round(time.Millisecond))
	}
	if err := b.awaitReady(); err != nil {
		return times, err
	}
	lost, err := b.probe.Lost()
	if len(lost) > 0 {
		err = fmt.Errorf("%d acknowledged writes are missing, such as %s", len(lost), lost[0])
	}
	return times, err
}

// percentile uses the nearest rank: p99 of 100 values is the second largest.
func percentile(sorted []time.Duration, percent int) time.Duration {
	return sorted[(len(sorted)*percent+99)/100-1]
}

func runFailover(ctx context.Context, o *grayOptions, cases []grayCase) (bool, error) {
	etcd, err := describeEtcd(o)
	if err != nil {
		return false, err
	}
	times, failures := make([][]time.Duration, len(cases)), make([]error, len(cases))
	if err := sideBySide(ctx, o, cases, func(i int, g grayCase) {
		if times[i], failures[i] = g.failovers(ctx, o); failures[i] == nil {
			fmt.Fprintf(os.Stderr, "ok %s\n", g.name())
		} else if ctx.Err() == nil {
			fmt.Fprintf(os.Stderr, "FAIL %s: %v; see %s\n", g.name(), failures[i], o.folder(g))
		}
	}); err != nil {
		return false, err
	}
	fmt.Print("| Fault of the leader | System | p50 | p90 | Maximum |\n|---|---|--:|--:|--:|\n")
	named := figures{"trials": o.trials}
	for i, g := range cases {
		fmt.Printf("| %s | %s |", g.fault.Title, g.system.title)
		for _, percent := range []int{50, 90, 100} {
			cell := "not measured"
			if failures[i] == nil {
				took := percentile(times[i], percent)
				cell = liveness.Millis(took)
				name := fmt.Sprintf("%s.%s.p%d_ms", g.fault.Name, g.system.name, percent)
				named[name] = took.Milliseconds()
			}
			fmt.Printf(" %s |", cell)
		}
		fmt.Println()
	}
	fmt.Printf("\nThe time until writes resume, in %d trials each, with a resolution of %v. "+
		"Trefoil used its default timers.%s\n", o.trials, failoverResolution, etcd)
	return errors.Join(failures...) != nil, named.emit()
}
