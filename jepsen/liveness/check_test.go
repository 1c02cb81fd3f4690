// SPDX-License-Identifier: Apache-2.0

package liveness

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"trefoil.example/jepsen/history"
)

const ms, s = time.Millisecond, time.Second

// The made-up records begin at 0, and have the fault from 4 s to 20 s. The helpers take times since the fault.
const onset, hold = 4 * s, 16 * s

// coping is a cluster that handles the failure of its leader n1 well: n2 leads after 0.6 s, status names n1 after 2 s,
// and the entry is deleted after 1.5 s.
func coping() *Record {
	r := &Record{Nodes: []string{"n1", "n2", "n3"}, Injecting: onset, Injected: onset, Healing: onset + hold,
		Healed: onset + hold, End: onset + hold + 5*s,
		Truth: Truth{Sick: []string{"n1"}, MustName: []string{"n1"}, Survives: []int{0}}}
	for at := time.Duration(0); at < r.End; at += 200 * ms {
		for _, node := range r.Nodes {
			for _, kind := range []string{Write, Sign, SignDeleted} {
				r.Ops = append(r.Ops,
					history.Op{Node: node, Kind: kind, Outcome: history.OK,
						Begin: at, End: at + 4*ms})
			}
			r.Statuses = append(r.Statuses, Status{Node: node, Begin: at, End: at + ms, Leader: "n1",
				Term: 1, Survives: 1, Health: "healthy"})
		}
	}
	r.Ops = append(r.Ops,
		history.Op{Node: "n2", Kind: Delete, Outcome: history.OK, Begin: onset, End: onset + 1500*ms})
	r.answer(Write, "", 0, 600*ms, fails)
	r.answer(Write, "n1", 0, hold, fails)
	r.answer(SignDeleted, "", 1500*ms, time.Hour, fails)
	r.say("", 600*ms, time.Hour, func(s *Status) { s.Leader, s.Term = "n2", 2 })
	r.say("", 2*s, hold+s, names(0, "n1"))
	return r
}

func (r *Record) answer(kind, node string, from, to time.Duration, change func(*history.Op)) {
	for i, op := range r.Ops {
		if op.Kind == kind && (node == "" || op.Node == node) && op.Begin >= onset+from && op.Begin < onset+to {
			change(&r.Ops[i])
		}
	}
	slices.SortStableFunc(r.Ops, func(a, b history.Op) int { return cmp.Compare(a.End, b.End) })
}

func (r *Record) say(node string, from, to time.Duration, change func(*Status)) {
	for i, status := range r.Statuses {
		if (node == "" || status.Node == node) && status.Begin >= onset+from && status.Begin < onset+to {
			change(&r.Statuses[i])
		}
	}
}

func fails(op *history.Op)    { op.Outcome = history.Unknown }
func succeeds(op *history.Op) { op.Outcome = history.OK }

func takes(d time.Duration) func(*history.Op) { return func(op *history.Op) { op.End = op.Begin + d } }

func names(survives int, nodes ...string) func(*Status) {
	return func(s *Status) {
		s.Survives, s.Named, s.Health = survives, nodes, "degraded"
		if len(nodes) == 0 {
			s.Health = "healthy"
		}
	}
}

func term(term uint64, leader string) func(*Status) {
	return func(s *Status) { s.Term, s.Leader = term, leader }
}

// cutLink turns the record into one of a faulty link between n1 and n3, which the cluster handles well.
func cutLink(r *Record) {
	r.Truth = Truth{MustName: []string{"n1", "n3"}, Survives: []int{0, 1}}
	r.answer(Write, "n1", s, hold, succeeds)
	r.say("", 2*s, hold+s, names(1, "n1", "n3"))
}

// calm turns the record into one of a slow cluster in which nothing happens.
func calm(r *Record) {
	r.Truth = Truth{Survives: []int{1}, Calm: true}
	r.answer(Write, "", 0, hold, succeeds)
	r.answer(Write, "", 0, hold, takes(200*ms))
	r.say("", 0, time.Hour, names(1))
	r.say("", 0, time.Hour, term(1, "n1"))
}

func rules(violations []Violation) string {
	var all []string
	for _, one := range violations {
		all = append(all, one.Rule)
	}
	return strings.Join(slices.Compact(all), " ")
}

type example struct {
	name, want string
	change     func(r *Record)
}

func try(t *testing.T, judge func(*Record) []Violation, examples []example) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			r := coping()
			e.change(r)
			if got := judge(r); rules(got) != e.want {
				t.Errorf("got %v, want the rules %q", got, e.want)
			}
		})
	}
}

func check(r *Record) []Violation { return Check(r).Violations }

func TestMeasurements(t *testing.T) {
	r := coping()
	r.answer(SignDeleted, "n1", 0, 4600*ms, succeeds)
	v := Check(r)
	if len(v.Violations) != 0 || v.Pause != 604*ms || v.Normal != 4*ms || v.Latency != 4*ms || v.Elections != 1 ||
		v.Named != 2001*ms || v.Stale != 2900*ms {
		t.Errorf("got %+v", v)
	}
}

func TestWrites(t *testing.T) {
	try(t, check, []example{
		{"a pause of 2.8 s", "", func(r *Record) { r.answer(Write, "", 0, 2800*ms, fails) }},
		{"a pause of 3.2 s at one node", "pause", func(r *Record) { r.answer(Write, "n3", 0, 3200*ms, fails) }},
		{"two writes, and then none", "pause latency", func(r *Record) { r.answer(Write, "", s, hold, fails) }},
		{"a pause at healing", "pause", func(r *Record) { r.answer(Write, "", hold, hold+4*s, fails) }},
		{"latency at the limit", "", func(r *Record) { r.answer(Write, "n3", 0, hold, takes(32*ms)) }},
		{"above the limit", "latency", func(r *Record) { r.answer(Write, "n3", 0, hold, takes(33*ms)) }},
		{"slow until 9 s", "", func(r *Record) { r.answer(Write, "", 0, 9*s, takes(300*ms)) }},
		{"no normal latency", "harness", func(r *Record) { r.answer(Write, "", -onset, 0, fails) }},
		{"a lost write", "lost", func(r *Record) { r.Lost = []string{"/probe/7 at n2"} }},
		{"the sick node exits", "", func(r *Record) { r.Exited = []string{"n1"} }},
		{"a healthy node exits", "exited", func(r *Record) { r.Exited = []string{"n3"} }},
	})
}

func TestElections(t *testing.T) {
	try(t, check, []example{
		{"a second one", "", func(r *Record) { r.say("", 8*s, time.Hour, term(9, "n3")) }},
		{"a third one at healing", "elections", func(r *Record) {
			r.say("", 8*s, time.Hour, term(3, "n3"))
			r.say("", hold+s, time.Hour, term(4, "n3"))
		}},
		{"terms that nobody wins", "", func(r *Record) {
			for i := range 5 {
				r.say("n1", time.Duration(i)*s, hold, term(uint64(10+i), ""))
			}
		}},
	})
}

func TestStatus(t *testing.T) {
	silent := func(s *Status) { *s = Status{Node: s.Node, Begin: s.Begin, End: s.End, Error: "DeadlineExceeded"} }
	try(t, check, []example{
		{"right after 9.8 s", "", func(r *Record) { r.say("", 0, 9800*ms, names(1)) }},
		{"one node is late", "named survives", func(r *Record) { r.say("n3", 0, 10200*ms, names(1)) }},
		{"it flaps", "named", func(r *Record) { r.say("n2", 13*s, 13200*ms, names(0)) }},
		{"survives is wrong", "survives", func(r *Record) { r.say("", 2*s, hold, names(1, "n1")) }},
		{"the verdict is wrong", "named", func(r *Record) {
			r.say("", 0, hold, func(s *Status) { s.Health = "healthy" })
		}},
		{"a healthy node is silent", "named", func(r *Record) { r.say("n2", 0, hold, silent) }},
		{"the sick node is wrong", "", func(r *Record) { r.say("n1", 0, hold, names(0, "n2", "n3")) }},
		{"a short confusion", "", func(r *Record) { r.say("n2", 0, s, names(0, "n3")) }},
		{"a long confusion", "accused", func(r *Record) { r.say("n2", 0, 3*s, names(0, "n3")) }},
		{"a late confusion", "accused", func(r *Record) { r.say("n2", 12*s, 12200*ms, names(0, "n1", "n3")) }},
		{"a curable fault is neither cured nor named", "named survives", func(r *Record) {
			r.Truth.Curable = true
			r.say("", 0, hold, names(1))
		}},
		{"a curable fault is cured", "", func(r *Record) {
			r.Truth.Curable = true
			r.say("", 0, hold, names(1))
			r.answer(Write, "n1", 3*s, hold, succeeds)
		}},
	})
}

func TestFaultyLink(t *testing.T) {
	try(t, check, []example{
		{"handled well", "", cutLink},
		{"one end is named", "named", func(r *Record) { cutLink(r); r.say("n2", 0, hold, names(1, "n1")) }},
		{"the third node is named", "accused", func(r *Record) {
			cutLink(r)
			r.say("n1", 0, hold, names(1, r.Nodes...))
		}},
		{"one end cannot write", "pause latency", func(r *Record) {
			cutLink(r)
			r.answer(Write, "n1", 0, hold, fails)
		}},
	})
}

func TestSigning(t *testing.T) {
	try(t, check, []example{
		{"stale for 9.9 s", "", func(r *Record) { r.answer(SignDeleted, "n1", 0, 11500*ms, succeeds) }},
		{"stale for 10.1 s", "stale", func(r *Record) { r.answer(SignDeleted, "n1", 0, 11700*ms, succeeds) }},
		{"an isolated node cannot know", "", func(r *Record) {
			r.Truth.Isolated = r.Truth.Sick
			r.answer(SignDeleted, "n1", 0, hold, succeeds)
		}},
		{"no deletion", "stale", func(r *Record) { r.answer(Delete, "", 0, hold, fails) }},
		{"a healthy node signs nothing", "signing", func(r *Record) { r.answer(Sign, "n3", 0, hold, fails) }},
	})
}

func TestRecovery(t *testing.T) {
	try(t, check, []example{
		{"no writes", "recovery", func(r *Record) { r.answer(Write, "n1", 0, time.Hour, fails) }},
		{"no signatures", "recovery", func(r *Record) { r.answer(Sign, "n1", 0, time.Hour, fails) }},
		{"status stays degraded", "recovery", func(r *Record) { r.say("n3", hold, time.Hour, names(1, "n1")) }},
		{"survives stays 0", "recovery", func(r *Record) { r.say("n3", hold, time.Hour, names(0)) }},
	})
}

func TestWritesOnly(t *testing.T) {
	etcd := func(r *Record) {
		r.WritesOnly = true
		r.say("", -onset, time.Hour, names(0))
		r.Ops = slices.DeleteFunc(r.Ops, func(op history.Op) bool { return op.Kind != Write })
	}
	try(t, check, []example{
		{"no status and no signatures", "", etcd},
		{"a pause", "pause", func(r *Record) { etcd(r); r.answer(Write, "", 0, 4*s, fails) }},
	})
}

func TestCalm(t *testing.T) {
	try(t, check, []example{
		{"slow writes", "", calm},
		{"one election", "elections", func(r *Record) { calm(r); r.say("", 7*s, time.Hour, term(2, "n1")) }},
		{"one degraded status", "calm", func(r *Record) { calm(r); r.say("n2", s, 1200*ms, names(1, "n3")) }},
		{"no writes", "latency", func(r *Record) { calm(r); r.answer(Write, "n2", 0, hold, fails) }},
	})
}

func TestAwaitCoping(t *testing.T) {
	duringFault := func(r *Record) []Violation {
		r.Ops = slices.DeleteFunc(r.Ops, func(op history.Op) bool { return op.End >= r.Healing })
		r.Statuses = slices.DeleteFunc(r.Statuses, func(s Status) bool { return s.End >= r.Healing })
		return r.AwaitCoping()
	}
	try(t, duringFault, []example{
		{"everything is late", "", func(r *Record) {
			r.answer(Write, "", 0, 13*s, fails)
			r.answer(SignDeleted, "n1", 0, 13*s, succeeds)
			r.say("", 0, 15*s, names(1))
		}},
		{"two writes, and then none", "pause", func(r *Record) { r.answer(Write, "n2", s, hold, fails) }},
		{"no deletion", "pause", func(r *Record) { r.answer(Delete, "", 0, hold, fails) }},
		{"not named", "named", func(r *Record) { r.say("n3", 0, hold, names(0)) }},
		{"survives is wrong", "named", func(r *Record) { r.say("n3", 0, hold, names(1, "n1")) }},
		{"everybody is named", "named", func(r *Record) { r.say("n3", 0, hold, names(0, r.Nodes...)) }},
		{"still signing", "stale", func(r *Record) { r.answer(SignDeleted, "n1", 0, hold, succeeds) }},
	})
}

func TestTimeline(t *testing.T) {
	text := coping().Timeline([]Event{{onset + 500*ms, "a log line"}})
	for _, want := range []string{
		"   0.50  a log line\n   0.60  status n1  term 2, leader n2, survives 1, healthy\n",
		"   3.00  load       term 2 leader n2 | n1 0/5  failed S- | n2 5/5    4 ms S- | n3 5/5    4 ms S-\n",
		"   1.50  ==== the entry is deleted\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the timeline lacks %q:\n%s", want, text)
		}
	}
}
