// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"trefoil.example/jepsen/liveness"
	"trefoil.example/jepsen/nemesis"
)

// statusRules apply to Trefoil only: etcd has no health summary and signs nothing.
var statusRules = []string{"named", "survives", "accused", "stale", "signing"}

func runTable(ctx context.Context, o *grayOptions, cases []grayCase) (bool, error) {
	etcd, err := describeEtcd(o)
	if err != nil {
		return false, err
	}
	verdicts, failed, err := judgeAll(ctx, o, cases, os.Stderr)
	if err != nil {
		return false, err
	}
	lines, named := faultTable(cases, verdicts)
	named["table"], named["hold_s"], named["jobs"] = lines, o.hold.Seconds(), o.jobs
	fmt.Printf("%s\n\nEach fault lasted %v, and %d cases ran side by side. Trefoil used its default timers.%s\n",
		strings.Join(lines, "\n"), o.hold, o.jobs, etcd)
	return failed > 0, named.emit()
}

// faultTable returns the lines of the table, and each system's totals. It expects the cases of a row in the order of
// `systems`.
func faultTable(cases []grayCase, verdicts []liveness.Verdict) ([]string, figures) {
	lines := []string{"| Fault | Where | Trefoil | etcd | Tuned etcd | Reported by Trefoil |",
		"|---|---|---|---|---|---|"}
	totals := make([]tally, len(systems))
	for i, g := range cases {
		if g.system.isEtcd() {
			continue
		}
		cells := []string{g.fault.Title, g.where()}
		for k, s := range systems {
			switch {
			case s.isEtcd() && g.fault.Needs.Plugin:
				cells = append(cells, "does not apply")
			case i+k >= len(cases) || cases[i+k].system != s || verdicts[i+k].Violates("harness"):
				cells = append(cells, "not measured")
			default:
				totals[k].count(g.fault, verdicts[i+k])
				cells = append(cells, writesCell(verdicts[i+k]))
			}
		}
		lines = append(lines, "| "+strings.Join(append(cells, statusCell(verdicts[i])), " | ")+" |")
	}
	named, last := figures{}, "| **Cases passed** | |"
	for k, s := range systems {
		t := totals[k]
		named[s.name+".measured"], named[s.name+".passed"] = t.measured, t.passed
		named[s.name+".only_latency"], named[s.name+".copied_disk"] = t.onlyLatency, t.copiedDisk
		named[s.name+".pause_s"] = t.longestPause.Round(100 * time.Millisecond).Seconds()
		last += fmt.Sprintf(" %d of %d |", t.passed, t.measured)
	}
	return append(lines, last+" |"), named
}

func (g grayCase) where() string {
	if !strings.HasPrefix(g.fault.Name, "link-") {
		return string(g.place)
	}
	if g.place == nemesis.AtLeader {
		return "leader to follower"
	}
	return "between followers"
}

// tally sums up the cases of one system. onlyLatency and copiedDisk count two kinds of failed cases.
type tally struct {
	measured, passed, onlyLatency, copiedDisk int
	longestPause                              time.Duration
}

func (t *tally) count(fault nemesis.Gray, v liveness.Verdict) {
	t.measured++
	t.longestPause = max(t.longestPause, v.Pause)
	switch {
	case len(v.Violations) == 0:
		t.passed++
	case fault.Name == "restored" || fault.Name == "cloned":
		t.copiedDisk++
	case !slices.ContainsFunc(v.Violations, func(one liveness.Violation) bool { return one.Rule != "latency" }):
		t.onlyLatency++
	}
}

// violated returns the end of a cell, which lists either the violated status rules or the other violated rules.
func violated(v liveness.Verdict, ofStatus bool) string {
	var rules []string
	for _, one := range v.Violations {
		if slices.Contains(statusRules, one.Rule) == ofStatus && !slices.Contains(rules, one.Rule) {
			rules = append(rules, one.Rule)
		}
	}
	if len(rules) == 0 {
		return ""
	}
	return "; **fails: " + strings.Join(rules, ", ") + "**"
}

func writesCell(v liveness.Verdict) string {
	return fmt.Sprintf("%s, %s, %d%s", liveness.Seconds(v.Pause), liveness.Millis(v.Latency), v.Elections,
		violated(v, false))
}

func statusCell(v liveness.Verdict) string {
	switch {
	case v.Violates("harness"):
		return "not measured"
	case v.Named != liveness.Never:
		return "after " + liveness.Seconds(v.Named) + violated(v, true)
	case v.Violates("named"):
		return "not reported" + violated(v, true)
	}
	return "no problem to report" + violated(v, true)
}
