// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
	"time"

	"trefoil.example/jepsen/liveness"
)

func TestCases(t *testing.T) {
	patterns := []string{"link-*/leader", "plugin-hangs/follower", "restored"}
	cases, err := livenessCommands["table"].cases(patterns, true)
	var names []string
	for _, g := range cases {
		names = append(names, g.name())
	}
	want := "link-cut/leader etcd/link-cut/leader etcd-tuned/link-cut/leader " +
		"link-slow/leader etcd/link-slow/leader etcd-tuned/link-slow/leader plugin-hangs/follower " +
		"restored/follower etcd/restored/follower etcd-tuned/restored/follower"
	if got := strings.Join(names, " "); err != nil || got != want {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := livenessCommands["gray"].cases([]string{"kill", "kil"}, false); err == nil {
		t.Error("a pattern that matches nothing was accepted")
	}
}

func TestFaultTable(t *testing.T) {
	cases, _ := livenessCommands["table"].cases([]string{"kill"}, true)
	good := liveness.Verdict{Pause: 300 * time.Millisecond, Latency: 4 * time.Millisecond, Elections: 1,
		Named: time.Second}
	verdicts := []liveness.Verdict{good, good, good, good, good, good}
	verdicts[1].Fail("pause", "")
	verdicts[2].Fail("latency", "")
	verdicts[3].Fail("survives", "")
	verdicts[4].Fail("harness", "")
	const cell = "0.3 s, 4 ms, 1"
	want := "| `kill -9` | leader | " + cell + " | " + cell + "; **fails: pause** | " +
		cell + "; **fails: latency** | after 1.0 s |\n" +
		"| `kill -9` | follower | " + cell + " | not measured | " +
		cell + " | after 1.0 s; **fails: survives** |\n" +
		"| **Cases passed** | | 1 of 2 | 0 of 1 | 1 of 2 | |"
	lines, named := faultTable(cases, verdicts)
	if got := strings.Join(lines[2:], "\n"); got != want {
		t.Errorf("got\n%s", got)
	}
	if named["etcd.only_latency"] != 0 || named["etcd-tuned.only_latency"] != 1 || named["trefoil.pause_s"] != 0.3 {
		t.Errorf("got %v", named)
	}
}

func TestPercentile(t *testing.T) {
	var times []time.Duration
	for i := range 100 {
		times = append(times, time.Duration(i+1))
	}
	if percentile(times, 50) != 50 || percentile(times, 99) != 99 || percentile(times, 100) != 100 ||
		percentile(times[:3], 99) != 3 {
		t.Error("the percentiles are not those of the nearest rank")
	}
}
