// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/liveness"
	"trefoil.example/jepsen/nemesis"
)

// grayOptions are the flags of the liveness commands.
type grayOptions struct {
	server, etcd, out      string
	jobs, trials           int
	normal, hold, recovery time.Duration
	untimed, verbose, keep bool
	alone                  bool
}

// livenessCommand is a subcommand of jepsen/run.
type livenessCommand struct {
	about  string
	faults []nemesis.Gray
	hold   time.Duration // the default of -hold
	etcd   bool          // it runs each case on etcd too
	run    func(ctx context.Context, o *grayOptions, cases []grayCase) (failed bool, err error)
}

const faultHold = 16 * time.Second

var livenessCommands = map[string]livenessCommand{
	"gray": {"Injects one fault into each cluster and checks liveness and status.", nemesis.Grays, faultHold, false,
		runGray},
	"calm": {"Checks that a slow but healthy cluster has no election and no degraded status.", nemesis.Calms,
		10 * time.Minute, false, runGray},
	"table": {"Runs the cases of `gray` on Trefoil and on etcd, and prints a Markdown table.",
		nemesis.Grays, faultHold, true, runTable},
	"failover": {"Measures how soon writes resume after the leader fails, and prints a table beside etcd.",
		failoverFaults(), 0, true, runFailover},
}

func (c livenessCommand) flags(name string, o *grayOptions) *flag.FlagSet {
	flags := flag.NewFlagSet(name, flag.ExitOnError)
	flags.StringVar(&o.server, "server", "build/release/trefoil", "The program under test")
	flags.StringVar(&o.out, "out", "build/jepsen/"+name, "Folder for logs; each case replaces its own subfolder")
	flags.IntVar(&o.jobs, "j", 3, "Cases that run side by side")
	flags.BoolVar(&o.keep, "keep", false, "Keep the nodes' disks and configuration files")
	if c.etcd {
		flags.BoolVar(&o.alone, "alone", false, "Leave out etcd")
	}
	if name == "failover" {
		flags.IntVar(&o.trials, "trials", 100, "Trials of each case")
	} else {
		flags.DurationVar(&o.normal, "normal", 4*time.Second, "How long the normal latency is measured")
		flags.DurationVar(&o.hold, "hold", c.hold, "How long the fault lasts")
		flags.DurationVar(&o.recovery, "recovery", 30*time.Second, "How long the cluster may take to recover")
		flags.BoolVar(&o.verbose, "v", false, "Print each case's timeline")
	}
	if name == "gray" {
		flags.BoolVar(&o.untimed, "untimed", false, "For busy machines: wait for each condition, "+
			"and judge no times or elections. -hold and -recovery default to 2m")
	}
	flags.Usage = func() {
		fmt.Fprintf(os.Stderr, "usage: jepsen/run %s [FLAG...] [CASE...]\n\n%s\n"+
			"A CASE is FAULT or FAULT/PLACE, and may contain *. Default: all cases.\n\n", name, c.about)
		for _, fault := range c.faults {
			fmt.Fprintf(os.Stderr, "  %-20s %s %v\n", fault.Name, fault.Title, fault.AllPlaces())
		}
		fmt.Fprintln(os.Stderr)
		flags.PrintDefaults()
	}
	return flags
}

// cases returns the cases that match any of the patterns.
func (c livenessCommand) cases(patterns []string, withEtcd bool) ([]grayCase, error) {
	var cases []grayCase
	used := map[string]bool{}
	for _, fault := range c.faults {
		for _, place := range fault.AllPlaces() {
			g, wanted := grayCase{fault: fault, place: place, system: trefoil}, len(patterns) == 0
			for _, pattern := range patterns {
				whole, _ := path.Match(pattern, g.name())
				if short, _ := path.Match(pattern, fault.Name); whole || short {
					wanted, used[pattern] = true, true
				}
			}
			if wanted && fault.Name == "cpu-starved" && !cluster.HasLimits() {
				fmt.Fprintf(os.Stderr, "skip %s: it needs control groups of version 1\n", g.name())
			} else if wanted {
				cases = append(cases, g)
				if withEtcd && !fault.Needs.Plugin {
					cases = append(cases, grayCase{fault, place, defaultEtcd},
						grayCase{fault, place, tunedEtcd})
				}
			}
		}
	}
	if i := slices.IndexFunc(patterns, func(pattern string) bool { return !used[pattern] }); i >= 0 {
		return nil, fmt.Errorf("no case matches %q; put flags before cases, and see -h", patterns[i])
	}
	return cases, nil
}

func (o *grayOptions) check(name string, flags *flag.FlagSet) error {
	if o.untimed {
		given := map[string]bool{}
		flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
		defaults := map[string]time.Duration{"hold": generous, "recovery": generous, "normal": time.Second}
		for key, value := range defaults {
			if !given[key] {
				flags.Set(key, value.String())
			}
		}
	}
	shortest := deleteAfter + liveness.MaxStale + 3*time.Second
	if name == "calm" {
		shortest = liveness.Settled + time.Second
	}
	switch {
	case o.jobs < 1 || name == "failover" && o.trials < 1:
		return errors.New("-j and -trials must be at least 1")
	case name != "failover" && (o.hold < shortest || o.normal < time.Second):
		return fmt.Errorf("the rules need -hold of at least %v and -normal of at least 1s", shortest)
	case os.Geteuid() != 0:
		return errors.New("only root can give each node a network of its own")
	}
	if _, err := os.Stat(o.server); err != nil {
		return fmt.Errorf("%w: build it with `make`", err)
	}
	var notServer, notOut error
	o.server, notServer = filepath.Abs(o.server)
	o.out, notOut = filepath.Abs(o.out)
	return errors.Join(notServer, notOut)
}

func findEtcd() (string, error) {
	tool := exec.Command("tests/peer/tool", "etcd")
	tool.Stderr = os.Stderr
	out, err := tool.Output()
	if err != nil {
		return "", fmt.Errorf("tests/peer/tool etcd: %w; pass -alone to leave out etcd", err)
	}
	return strings.TrimSpace(string(out)), nil
}

func (c livenessCommand) main(ctx context.Context, name string, args []string) (bool, error) {
	var o grayOptions
	flags := c.flags(name, &o)
	flags.Parse(args)
	withEtcd := c.etcd && !o.alone
	cases, err := c.cases(flags.Args(), withEtcd)
	if err := errors.Join(err, o.check(name, flags)); err != nil {
		return false, err
	}
	if withEtcd {
		if o.etcd, err = findEtcd(); err != nil {
			return false, err
		}
	}
	// All cases test the same program, even if it is rebuilt meanwhile.
	program := filepath.Join(o.out, fmt.Sprintf("program-%d", os.Getpid()), "trefoil")
	if err := copyProgram(o.server, program); err != nil {
		return false, err
	}
	defer os.RemoveAll(filepath.Dir(program))
	o.server = program
	return c.run(ctx, &o, cases)
}

// sideBySide calls run for each case, at most o.jobs at a time.
func sideBySide(ctx context.Context, o *grayOptions, cases []grayCase, run func(i int, g grayCase)) error {
	var all sync.WaitGroup
	slots := make(chan struct{}, o.jobs)
	for i, g := range cases {
		if slots <- struct{}{}; ctx.Err() != nil {
			break
		}
		all.Go(func() {
			defer func() { <-slots }()
			run(i, g)
		})
	}
	if all.Wait(); ctx.Err() != nil {
		return errStopped
	}
	return nil
}

// judgeAll runs the cases and prints each result as it arrives. It counts the failures of Trefoil.
func judgeAll(ctx context.Context, o *grayOptions, cases []grayCase, out io.Writer) ([]liveness.Verdict, int, error) {
	verdicts := make([]liveness.Verdict, len(cases))
	err := sideBySide(ctx, o, cases, func(i int, g grayCase) {
		verdicts[i] = g.run(ctx, o)
		text := g.describe(o, verdicts[i])
		if timeline, err := os.ReadFile(o.folder(g) + "/timeline.txt"); o.verbose && err == nil {
			text = strings.TrimPrefix(string(timeline), text) + text
		}
		if ctx.Err() == nil {
			io.WriteString(out, text)
		}
	})
	failed := 0
	for i, v := range verdicts {
		if len(v.Violations) > 0 && !cases[i].system.isEtcd() {
			failed++
		}
	}
	return verdicts, failed, err
}

func runGray(ctx context.Context, o *grayOptions, cases []grayCase) (bool, error) {
	_, failed, err := judgeAll(ctx, o, cases, os.Stdout)
	if err == nil {
		fmt.Printf("%d passed, %d failed\n", len(cases)-failed, failed)
	}
	return failed > 0, err
}
