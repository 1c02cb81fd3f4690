// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"trefoil.example/jepsen/cluster"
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
	fmt.Printf("%s\nEach fault lasted %v, and %d cases ran side by side. Trefoil used its default timers.%s\n",
		faultTable(cases, verdicts), o.hold, o.jobs, etcd)
	return failed > 0, nil
}

func describeEtcd(o *grayOptions) (string, error) {
	if o.etcd == "none" {
		return "", nil
	}
	version, err := cluster.EtcdVersion(o.etcd)
	return fmt.Sprintf("\netcd %s ran with pre-vote and its default timers: "+
		"a heartbeat of %v and an election timeout of %v.",
		version, cluster.EtcdHeartbeat, cluster.EtcdElection), err
}

// faultTable expects each case of etcd directly after the same case of Trefoil.
func faultTable(cases []grayCase, verdicts []liveness.Verdict) string {
	text := "| Fault | Where | Trefoil: pause, median, elections | etcd: pause, median, elections | " +
		"Trefoil's status and signing |\n|---|---|---|---|---|\n"
	var ours, theirs, status tally
	for i, g := range cases {
		if g.etcd {
			continue
		}
		etcd := "not measured"
		if i+1 < len(cases) && cases[i+1].etcd {
			etcd = theirs.count(writesCell(verdicts[i+1]))
		} else if g.fault.Needs.Plugin {
			etcd = "does not apply"
		}
		text += fmt.Sprintf("| %s | %s | %s | %s | %s |\n", g.fault.Title, g.where(),
			ours.count(writesCell(verdicts[i])), etcd, status.count(statusCell(verdicts[i])))
	}
	return text + fmt.Sprintf("| **Cases passed** | | %v | %v | %v |\n", ours, theirs, status)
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

type tally struct{ passed, measured int }

func (t tally) String() string { return fmt.Sprintf("%d of %d", t.passed, t.measured) }

// count adds the violated rules to a cell's figures. A cell without figures was not measured.
func (t *tally) count(figures string, violated []string) string {
	if figures == "" {
		return "not measured"
	}
	t.measured++
	if len(violated) > 0 {
		return fmt.Sprintf("%s; **fails: %s**", figures, strings.Join(violated, ", "))
	}
	t.passed++
	return figures
}

func violated(v liveness.Verdict, ofStatus bool) []string {
	var rules []string
	for _, one := range v.Violations {
		if slices.Contains(statusRules, one.Rule) == ofStatus {
			rules = append(rules, one.Rule)
		}
	}
	return rules
}

func writesCell(v liveness.Verdict) (string, []string) {
	if v.Violates("harness") {
		return "", nil
	}
	return fmt.Sprintf("%s, %s, %d", liveness.Seconds(v.Pause), liveness.Millis(v.Latency), v.Elections),
		violated(v, false)
}

func statusCell(v liveness.Verdict) (string, []string) {
	switch {
	case v.Violates("harness"):
		return "", nil
	case v.Named != liveness.Never:
		return "named after " + liveness.Seconds(v.Named), violated(v, true)
	case v.Violates("named"):
		return "not named", violated(v, true)
	}
	return "nothing to name", violated(v, true)
}
