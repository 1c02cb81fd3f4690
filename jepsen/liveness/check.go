// SPDX-License-Identifier: Apache-2.0

package liveness

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// The limits that hold for any single fault of one node or one link.
const (
	MaxPause     = 3 * time.Second // between two acknowledged writes at a healthy node
	Settled      = 5 * time.Second // from then on, latency must be near normal
	slowFactor   = 3
	slowMargin   = 20 * time.Millisecond
	MaxElections = 2
	Noticed      = 10 * time.Second // from then on, status must be right
	MaxStale     = 10 * time.Second // of signing for a deleted entry
	// Before Noticed and after healing, status may name a healthy node for this long, as during an election.
	maxConfusion = 2 * time.Second
)

// Violation of a rule: pause, latency, elections, named, survives, accused, stale, signing, exited, lost, recovery or
// calm. The rule "harness" means that the case itself went wrong.
type Violation struct {
	Rule string `json:"rule"`
	Text string `json:"text"`
}

// Verdict holds the measurements of a case, and the rules that it violates.
type Verdict struct {
	Pause      time.Duration `json:"pause_ns"`   // the longest at any healthy node
	Normal     time.Duration `json:"normal_ns"`  // the median write latency before the fault
	Latency    time.Duration `json:"latency_ns"` // the median at the slowest healthy node
	Elections  int           `json:"elections"`
	Named      time.Duration `json:"named_ns"` // from when all healthy nodes named the sick one, or Never
	Stale      time.Duration `json:"stale_ns"` // how long the deleted entry was still signed for
	Violations []Violation   `json:"violations"`
}

// Fail adds a violation, unless the rule is already violated: the first example is enough to start from.
func (v *Verdict) Fail(rule, format string, args ...any) {
	if !v.Violates(rule) {
		v.Violations = append(v.Violations, Violation{rule, fmt.Sprintf(format, args...)})
	}
}

func (v *Verdict) Violates(rule string) bool {
	return slices.ContainsFunc(v.Violations, func(one Violation) bool { return one.Rule == rule })
}

// Check applies all rules, including those about times.
func Check(r *Record) Verdict {
	v := CheckUntimed(r)
	v.Normal, v.Elections = median(r.ops(Write, "", r.Normal, r.Injecting)), r.elections()
	if v.Normal == Never {
		v.Fail("harness", "most writes failed before the fault")
		return v
	}
	v.measureWrites(r)
	if r.Truth.Calm {
		v.checkCalm(r)
		return v
	}
	v.checkWrites(r)
	if v.Elections > MaxElections {
		v.Fail("elections", "%d elections were won", v.Elections)
	}
	if !r.WritesOnly {
		v.checkStatus(r)
		v.checkAccusations(r)
		v.checkSigning(r)
	}
	return v
}

// CheckUntimed applies the rules that hold however slow the machine is.
func CheckUntimed(r *Record) Verdict {
	v := Verdict{Named: Never}
	if len(r.Lost) > 0 {
		v.Fail("lost", "%d acknowledged writes are missing, such as %s", len(r.Lost), r.Lost[0])
	}
	for _, node := range r.Exited {
		if !slices.Contains(r.Truth.Sick, node) {
			v.Fail("exited", "the healthy node %s exited", node)
		}
	}
	if missing := r.AwaitHealthy(r.Healed); len(missing) > 0 {
		v.Fail("recovery", "%s after healing, %s", Seconds(r.End-r.Healed), missing[0].Text)
	}
	return v
}

func (r *Record) pause(node string) time.Duration {
	last, longest := r.Injecting, time.Duration(0)
	for _, op := range acknowledged(r.ops(Write, node, 0, Never)) {
		if op.End > last {
			last, longest = op.End, max(longest, op.End-last)
		}
	}
	return max(longest, r.End-last)
}

func (r *Record) latency(node string) time.Duration {
	return median(r.ops(Write, node, r.Injected+Settled, r.Healing))
}

func (v *Verdict) latencyLimit() time.Duration { return slowFactor*v.Normal + slowMargin }

func (v *Verdict) measureWrites(r *Record) {
	for _, node := range r.healthy() {
		v.Pause, v.Latency = max(v.Pause, r.pause(node)), max(v.Latency, r.latency(node))
	}
}

func (v *Verdict) checkWrites(r *Record) {
	for _, node := range r.healthy() {
		if pause := r.pause(node); pause > MaxPause {
			v.Fail("pause", "%s acknowledged no write for %s", node, Seconds(pause))
		}
		if latency := r.latency(node); latency == Never {
			v.Fail("latency", "most writes at %s failed", node)
		} else if latency > v.latencyLimit() {
			v.Fail("latency", "the median write at %s took %s, and the limit is %s", node, Millis(latency),
				Millis(v.latencyLimit()))
		}
	}
}

func (v *Verdict) checkCalm(r *Record) {
	if v.Elections > 0 {
		v.Fail("elections", "%d elections were won in a healthy cluster", v.Elections)
	}
	for _, node := range r.Nodes {
		if r.latency(node) == Never {
			v.Fail("latency", "most writes at %s failed", node)
		}
		for _, s := range r.statuses(node, r.Injecting, r.Healing) {
			if !r.WritesOnly && !r.isHealthy(s) {
				v.Fail("calm", "%s says: %s", r.cite(s), s.summary())
			}
		}
	}
}

// cured reports whether the sick nodes work as well as healthy ones by the time that status would have to name them.
func (v *Verdict) cured(r *Record) bool {
	return r.Truth.Curable && !slices.ContainsFunc(r.Truth.Sick, func(node string) bool {
		return median(r.ops(Write, node, r.Injected+Noticed, r.Healing)) > v.latencyLimit()
	})
}

func (s Status) names(nodes []string) bool {
	return !slices.ContainsFunc(nodes, func(node string) bool { return !slices.Contains(s.Named, node) })
}

// untruth compares a healthy node's status with the truth.
func (t Truth) untruth(s Status) []Violation {
	if s.Error != "" {
		return []Violation{{"named", "does not answer: " + s.Error}}
	}
	var wrong []Violation
	switch {
	case !s.names(t.MustName):
		wrong = append(wrong, Violation{"named", "does not name " + strings.Join(t.MustName, " and ")})
	case s.Health == "no quorum" || s.Health == "healthy" && len(s.Named) > 0:
		wrong = append(wrong, Violation{"named", "has the verdict " + s.Health})
	}
	if !slices.Contains(t.Survives, s.Survives) {
		wrong = append(wrong, Violation{"survives", fmt.Sprintf("says survives %d", s.Survives)})
	}
	return wrong
}

func (v *Verdict) checkStatus(r *Record) {
	truth := r.Truth
	if v.cured(r) {
		truth.MustName, truth.Survives = nil, []int{len(r.Nodes) / 2}
	}
	for _, node := range r.healthy() {
		answers := slices.DeleteFunc(r.statuses(node, r.Injected, r.Healing), func(s Status) bool {
			return s.End < r.Injected+Noticed
		})
		if len(answers) == 0 {
			v.Fail("named", "status at %s does not answer", node)
		}
		for _, s := range answers {
			for _, wrong := range truth.untruth(s) {
				v.Fail(wrong.Rule, "%s %s", r.cite(s), wrong.Text)
			}
		}
	}
	if len(truth.MustName) > 0 {
		v.Named = r.namedSince()
	}
}

// namedSince is the time from which every healthy node named the sick nodes until the fault ended.
func (r *Record) namedSince() (latest time.Duration) {
	for _, node := range r.healthy() {
		since := Never
		for _, s := range r.statuses(node, r.Injecting, r.Healing) {
			if s.names(r.Truth.MustName) {
				since = min(since, s.End-r.Injected)
			} else {
				since = Never
			}
		}
		latest = max(latest, since)
	}
	return latest
}

// innocent returns the nodes that status must not name.
func (r *Record) innocent() []string {
	return slices.DeleteFunc(r.healthy(), func(node string) bool {
		return slices.Contains(r.Truth.MustName, node) || slices.Contains(r.Truth.MayName, node)
	})
}

func (v *Verdict) checkAccusations(r *Record) {
	for _, node := range r.healthy() {
		for _, innocent := range r.innocent() {
			since := Never
			for _, s := range r.statuses(node, r.Injecting, Never) {
				if !slices.Contains(s.Named, innocent) {
					since = Never
					continue
				}
				since = min(since, s.End)
				if s.End-since > maxConfusion || s.End >= r.Injected+Noticed && s.End < r.Healing {
					v.Fail("accused", "%s names the healthy node %s: %s", r.cite(s), innocent,
						s.summary())
				}
			}
		}
	}
}

// onFaultyLink reports whether a healthy node is one of the two on a faulty link. Those may go out of service.
func (t Truth) onFaultyLink(node string) bool {
	return len(t.MustName) == 2 && slices.Contains(t.MustName, node)
}

func (v *Verdict) checkSigning(r *Record) {
	for _, node := range r.healthy() {
		signed := acknowledged(r.ops(Sign, node, r.Injected+Noticed, r.Healing))
		if len(signed) == 0 && !r.Truth.onFaultyLink(node) {
			v.Fail("signing", "the healthy node %s signs nothing", node)
		}
	}
	deleted := r.deleted()
	if deleted > r.Healing-MaxStale {
		if !v.Violates("pause") {
			v.Fail("stale", "the entry's deletion was acknowledged too late to judge")
		}
		return
	}
	for _, op := range acknowledged(r.ops(SignDeleted, "", deleted, Never)) {
		if !slices.Contains(r.Truth.Isolated, op.Node) {
			v.Stale = max(v.Stale, op.Begin-deleted)
			if v.Stale > MaxStale {
				v.Fail("stale", "%s signs for an entry %s after its deletion (answered at %s)", op.Node,
					Seconds(v.Stale), Seconds(op.End-r.Injected))
			}
		}
	}
}

func (r *Record) cite(s Status) string {
	return fmt.Sprintf("at %s, status at %s", Seconds(s.End-r.Injected), s.Node)
}

func Seconds(d time.Duration) string {
	if d == Never {
		return "never"
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

func Millis(d time.Duration) string {
	if d == Never {
		return "failed"
	}
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}
