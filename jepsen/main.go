// SPDX-License-Identifier: Apache-2.0

// jepsen runs real nodes under load and faults, and judges what their clients were told.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/keymanager"
	"trefoil.example/jepsen/nemesis"
	"trefoil.example/jepsen/workload"
)

// options of all tests of a run.
type options struct {
	server, out string
	nodes       int
	workers     int
	seconds     int
	hold        time.Duration
	matrix      bool
}

func usage() {
	fmt.Fprintf(os.Stderr, "usage: jepsen/run [FLAG...]\n\nReal nodes, each with a network of its own, under load and faults. One line a test; exit status 1 if one failed.\n"+
		"Histories, logs, results.json and report.html stay in -out.\n\n  workloads: %s\n  faults:    %s\n\n", strings.Join(known(workload.Kinds), " "), strings.Join(known(nemesis.Kinds), " "))
	fmt.Fprintf(os.Stderr, "These workloads run only if you name them, and have their own faults:\n\n"+
		"  workloads: %s\n  faults:    %s\n\n",
		strings.Join(known(workload.Operators), " "), strings.Join(known(nemesis.AimedKinds), " "))
	flag.PrintDefaults()
	fmt.Fprint(os.Stderr, "\nLiveness tests (`jepsen/run COMMAND -h` lists their flags and cases):\n\n")
	for _, name := range known(livenessCommands) {
		fmt.Fprintf(os.Stderr, "  %-9s %s\n", name, livenessCommands[name].about)
	}
}

func known[T any](kinds map[string]T) []string {
	var names []string
	for name := range kinds {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// choose reads "a,b" or "all".
func choose[T any](what, text string, kinds map[string]T) ([]string, error) {
	if text == "all" {
		return known(kinds), nil
	}
	names := strings.Split(text, ",")
	for _, name := range names {
		if _, ok := kinds[name]; !ok {
			return nil, fmt.Errorf("no %s %q: there are %s", what, name, strings.Join(known(kinds), ", "))
		}
	}
	return names, nil
}

func main() {
	if len(os.Args) == 4 && os.Args[1] == "keymanager" { // a node starts the harness as its plugin
		keymanager.Serve(os.Args[2], os.Args[3])
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // the second signal kills the process
	if len(os.Args) > 1 {
		if command, found := livenessCommands[os.Args[1]]; found {
			exit(command.main(ctx, os.Args[1], os.Args[2:]))
		}
	}
	var o options
	flag.Usage = usage
	loads := flag.String("workload", "all", "Which, separated by commas")
	faults := flag.String("nemesis", "all", "Which faults; each workload runs with each, or with -mix with all of them at random")
	mix := flag.Bool("mix", false, "One test a workload, with faults of all given kinds")
	sample := flag.Int("sample", 0, "So many of these tests, by chance, and as different as they can be; 0: all")
	seed := flag.Uint64("seed", 0, "Of the sample, the faults and the load; 0: a new one")
	flag.StringVar(&o.server, "server", "build/release/trefoil", "The program under test")
	flag.StringVar(&o.out, "out", "build/jepsen/results", "Folder for what is found; it is emptied. With -matrix build/jepsen/matrix, which is not")
	flag.IntVar(&o.nodes, "nodes", 3, "Three to seven")
	flag.IntVar(&o.workers, "workers", 12, "Clients that ask at a time")
	flag.IntVar(&o.seconds, "seconds", 30, "How long each test takes")
	flag.DurationVar(&o.hold, "hold", 2*time.Second, "How long a fault lasts, at most")
	flag.BoolVar(&o.matrix, "matrix", false, "For hours: can be stopped, and goes on where it was. What has passed is done again only if the program or the flags are others; of passed tests only figures stay")
	flag.Parse()
	exit(run(ctx, o, choice{*loads, *faults, *mix, *sample}, *seed))
}

func exit(failed bool, err error) {
	switch {
	case errors.Is(err, errStopped):
		os.Exit(130)
	case err != nil:
		fmt.Fprintln(os.Stderr, "jepsen:", err)
		os.Exit(2)
	case failed:
		os.Exit(1)
	}
	os.Exit(0)
}

func (o *options) check() error {
	if flag.NArg() > 0 {
		return fmt.Errorf("%q is no flag: see jepsen/run -h", flag.Arg(0))
	}
	if o.nodes < 3 || o.nodes > 7 {
		return errors.New("-nodes: three to seven")
	}
	if o.workers < 1 || o.seconds < 1 || o.hold < time.Millisecond {
		return errors.New("-workers, -seconds and -hold: more than 0")
	}
	if os.Geteuid() != 0 {
		return errors.New("only root can give each node a network of its own")
	}
	if o.matrix && !isSet("out") {
		o.out = "build/jepsen/matrix"
	}
	var err error
	if o.server, err = filepath.Abs(o.server); err != nil {
		return err
	}
	if _, err := os.Stat(o.server); err != nil {
		return fmt.Errorf("%w: build it with `make`", err)
	}
	o.out, err = filepath.Abs(o.out)
	return err
}

func isSet(name string) bool {
	set := false
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

// planned is a test that is to be done.
type planned struct {
	load   string
	faults []string
}

// name has one kind of faults, or "mix".
func (p planned) name() string {
	if len(p.faults) > 1 {
		return p.load + "/mix"
	}
	return p.load + "/" + p.faults[0]
}

func plan(loads, faults []string, mix bool) []planned {
	var all []planned
	for _, load := range loads {
		if mix {
			all = append(all, planned{load, faults})
			continue
		}
		for _, fault := range faults {
			all = append(all, planned{load, []string{fault}})
		}
	}
	return all
}

// sampled has n tests of all. No load and no kind of fault comes again before each has had its turn.
// Seed 0 gives another sample each time.
func sampled(all []planned, n int, seed uint64) []planned {
	if seed == 0 {
		seed = rand.Uint64()
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	turns := map[string]int{}
	for i := range min(n, len(all)) {
		next := i
		for k := i; k < len(all); k++ {
			if turns[all[k].load]+turns[all[k].faults[0]] < turns[all[next].load]+turns[all[next].faults[0]] {
				next = k
			}
		}
		all[i], all[next] = all[next], all[i]
		turns[all[i].load]++
		turns[all[i].faults[0]]++
	}
	return all[:min(n, len(all))]
}

// choice of tests, as the flags say it.
type choice struct {
	loads, faults string
	mix           bool
	sample        int
}

// names returns the chosen workloads and faults. The first workload determines which others and which faults exist.
func (c choice) names() (loads, faults []string, err error) {
	var unknownFault error
	if first, _, _ := strings.Cut(c.loads, ","); workload.Operators[first] != nil {
		loads, err = choose("workload", c.loads, workload.Operators)
		faults, unknownFault = choose("nemesis", c.faults, nemesis.AimedKinds)
	} else {
		kinds := workload.Kinds
		if workload.Trust[first] != nil {
			kinds = workload.Trust
		}
		loads, err = choose("workload", c.loads, kinds)
		faults, unknownFault = choose("nemesis", c.faults, nemesis.Kinds)
	}
	return loads, faults, cmp.Or(err, unknownFault)
}

func (c choice) plan(seed uint64) ([]planned, error) {
	loads, faults, err := c.names()
	if err != nil {
		return nil, err
	}
	if c.faults == "all" && !cluster.HasLimits() {
		fmt.Println("cpu-limit, cpu-starved and memory-limit are left out: they need cgroup v1")
		faults = slices.DeleteFunc(faults, func(name string) bool {
			return strings.HasSuffix(name, "-limit") || name == "cpu-starved"
		})
	}
	if c.faults == "all" && c.mix {
		faults = slices.DeleteFunc(faults, func(name string) bool { return nemesis.GrayNamed(name).Alone })
	}
	if c.sample < 0 {
		return nil, errors.New("-sample: how many, or 0 for all")
	}
	all := plan(loads, faults, c.mix)
	if c.sample > 0 {
		all = sampled(all, c.sample, seed)
	}
	return all, nil
}

func run(ctx context.Context, o options, c choice, seed uint64) (bool, error) {
	all, err := c.plan(seed)
	if err != nil {
		return false, err
	}
	if err := o.check(); err != nil {
		return false, err
	}
	book, err := open(&o, all)
	if err != nil {
		return false, err
	}
	for _, p := range all {
		if book.hasPassed(p) {
			continue
		}
		t, err := test(ctx, o, p, seed)
		if errors.Is(err, errStopped) {
			return false, errors.Join(err, book.stop(t))
		}
		if err := book.add(t); err != nil {
			return false, err
		}
	}
	return book.sumUp(), nil
}
