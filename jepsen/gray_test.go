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
	want := "link-cut/leader etcd/link-cut/leader link-slow/leader etcd/link-slow/leader plugin-hangs/follower " +
		"restored/follower etcd/restored/follower"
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
	verdicts := []liveness.Verdict{good, good, good, good}
	verdicts[1].Fail("pause", "")
	verdicts[2].Fail("survives", "")
	verdicts[3].Fail("harness", "")
	want := "| `kill -9` | leader | 0.3 s, 4 ms, 1 | 0.3 s, 4 ms, 1; **fails: pause** | named after 1.0 s |\n" +
		"| `kill -9` | follower | 0.3 s, 4 ms, 1 | not measured | named after 1.0 s; **fails: survives** |\n" +
		"| **Cases passed** | | 2 of 2 | 0 of 1 | 1 of 2 |\n"
	if got := faultTable(cases, verdicts); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s", got)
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
