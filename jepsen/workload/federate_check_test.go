// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"strings"
	"testing"
	"time"

	"trefoil.example/jepsen/history"
)

// A step is "KIND OUTCOME CA...". A step that begins with "&" overlaps the previous one.
func TestRemovals(t *testing.T) {
	const returns = `the partner's CA a returns after "set"`
	for story, want := range map[string]string{
		"read ok a b, remove ok a, read ok b, read ok": "",
		"remove ok a, read ok b a, read ok a":          returns,
		"remove ok a, read ok ab":                      "",
		"remove ok a, & read ok a":                     "",
		"remove ok a, read fail a":                     "",
		"store unknown a b, remove ok a, read ok a":    "",
		"store unknown b, remove ok a, read ok a b":    returns,
		"store ok a, remove ok a, read ok, read ok a":  returns,
	} {
		var ops []history.Op
		var begin time.Duration
		for _, step := range strings.Split(story, ", ") {
			step, overlaps := strings.CutPrefix(step, "& ")
			if !overlaps {
				begin += 2
			}
			words := strings.Fields(step)
			op := history.Op{Kind: words[0], Outcome: history.Outcome(words[1]),
				Value: strings.Join(words[2:], " "), Begin: begin, End: begin + 1}
			if op.Kind == "remove" {
				op.Key, op.Value = op.Value, "set"
			}
			ops = append(ops, op)
		}
		if got := strings.Join(judgeRemovals(ops), "; "); got != want {
			t.Errorf("%s: got %q, want %q", story, got, want)
		}
	}
}

func TestFederateNeedsEachRemoval(t *testing.T) {
	ops := make([]history.Op, 100)
	for i := range ops {
		ops[i].Outcome = history.OK
	}
	for i, kind := range []string{"followed", "late-revoke", "late-replace", "late-set", "late-delete"} {
		if got := Lacks(&partners{}, ops); !strings.Contains(got, kind) {
			t.Errorf("without %s: got %q", kind, got)
		}
		ops[i].Kind = kind
	}
	if got := Lacks(&partners{}, ops); got != "" {
		t.Errorf("with all kinds: got %q", got)
	}
}
