// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// scenario builds a history of the set "a". Unless a test changes their times, its operations do not overlap.
type scenario struct {
	records []record
	ops     []history.Op
	states  []setState // after each change
	highest int64      // of all revision numbers
}

// parseHints reads "e0=x e1=", in which e1 is absent.
func parseHints(text string) hints {
	found := hints{}
	for _, word := range strings.Fields(text) {
		name, hint, _ := strings.Cut(word, "=")
		found[name] = hint
	}
	return found
}

func (s *scenario) add(kind, name string, detail any) *history.Op {
	begin := time.Duration(len(s.ops)+1) * time.Second
	s.ops = append(s.ops, history.Op{Kind: kind, Key: "a/" + name, Outcome: history.OK, Detail: detail,
		Begin: begin, End: begin + time.Second/2})
	return &s.ops[len(s.ops)-1]
}

// write adds a change, unless `writes` is empty, and returns its number.
func (s *scenario) write(name, writes string) uint64 {
	if writes == "" {
		return 0
	}
	state, change, wanted := maps.Clone(s.states[len(s.states)-1]), uint64(len(s.states)), parseHints(writes)
	for _, entry := range slices.Sorted(maps.Keys(wanted)) {
		r := record{number: uint64(len(s.records) + 1), change: change, timeMs: 1000, note: "a/" + name,
			object: "set.a." + entry, before: state[entry]}
		if delete(state, entry); wanted[entry] != "" {
			s.highest++
			r.after = version{wanted[entry], s.highest, 100}
			state[entry] = r.after
		}
		s.records = append(s.records, r)
	}
	s.states = append(s.states, state)
	return change
}

func (s *scenario) apply(name, file, writes string, steps ...planStep) *history.Op {
	return s.add("apply", name, invocation{Set: "a", File: parseHints(file), Change: s.write(name, writes),
		Steps: steps})
}

func (s *scenario) undo(name string, what invocation, writes string) *history.Op {
	what.Set, what.Change = "a", s.write(name, writes)
	return s.add("undo", name, what)
}

func (s *scenario) read(change int) *history.Op {
	op := s.add("read", "read", nil)
	op.Value = s.states[change].String()
	return op
}

// rewrite changes the version that the last record wrote.
func (s *scenario) rewrite(v version) {
	r := &s.records[len(s.records)-1]
	r.after, s.states[len(s.states)-1][strings.TrimPrefix(r.object, "set.a.")] = v, v
}

// overlap makes the operation begin during the previous one.
func overlap(op *history.Op) *history.Op {
	op.Begin -= time.Second
	return op
}

// Each case continues after two applies, which leave the set as e0=y e1=y.
func checkScenario(t *testing.T, name, want string, build func(s *scenario)) {
	t.Helper()
	s := &scenario{states: []setState{{}}}
	s.apply("first", "e0=x e1=x e2=x", "e0=x e1=x e2=x")
	s.apply("second", "e0=y e1=y", "e0=y e1=y e2=")
	build(s)
	speaks(t, name, checkApplies(s.records, map[string]string{"a": s.states[len(s.states)-1].String()}, s.ops),
		want)
}

var (
	ofSecond    = invocation{Undoes: 2}
	undoSecond  = "e0=x e1=x e2=x"
	conflictOn0 = []planStep{{Name: "e0", State: "problem", Before: "y", After: "x"}}
)

func TestApplyCheckerAcceptsCorrectHistories(t *testing.T) {
	for name, build := range map[string]func(s *scenario){
		"a repeated apply": func(s *scenario) { s.apply("again", "e0=y e1=y", "") },
		"two undos, of which one writes": func(s *scenario) {
			s.undo("one", ofSecond, undoSecond)
			overlap(s.undo("two", ofSecond, ""))
		},
		"an undo is undone and repeated": func(s *scenario) {
			s.undo("one", ofSecond, undoSecond)
			s.undo("redo", invocation{Undoes: 3}, "e0=y e1=y e2=")
			s.undo("two", ofSecond, undoSecond)
		},
		"an undo of several changes": func(s *scenario) {
			s.apply("third", "e0=z e1=y e3=z", "e0=z e3=z")
			s.undo("all", invocation{Undoes: 2, Since: true}, undoSecond+" e3=")
		},
		"a conflict is refused, and then skipped": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z")
			s.undo("refused", invocation{Undoes: 2, Steps: conflictOn0}, "").Outcome = history.Failed
			s.undo("rest", invocation{Undoes: 2, Skips: true}, "e1=x e2=x")
		},
		"an undo between the plan and the write of an apply": func(s *scenario) {
			s.undo("one", ofSecond, undoSecond)
			overlap(s.apply("third", "e0=y e1=y e3=z", "e3=z"))
		},
		"a killed command takes effect late": func(s *scenario) {
			killed := s.apply("killed", "e0=z e1=y", "e0=z")
			killed.Outcome = history.Unknown
			s.read(2)
			s.read(3)
		},
		"a killed command has no effect": func(s *scenario) {
			s.apply("killed", "e0=z", "").Outcome = history.Unknown
		},
		"a read during an apply":  func(s *scenario) { overlap(s.read(1)) },
		"a read without a leader": func(s *scenario) { s.read(0).Kind = "stale read" },
		"a version repeats after the clock has jumped back": func(s *scenario) {
			s.apply("third", "e0=y e1=y e2=z", "e2=z")
			s.rewrite(version{"z", 3, 100})
			s.records[len(s.records)-1].timeMs = 999
		},
	} {
		checkScenario(t, name, "", build)
	}
}

func TestApplyCheckerRejectsWrongHistories(t *testing.T) {
	for want, build := range map[string]func(s *scenario){
		// The history alone.
		"has no record between 5 and 7": func(s *scenario) { s.records[5].number++ },
		"but it was x@1/100":            func(s *scenario) { s.records[3].before.revision = 7 },
		"replaying the history gives":   func(s *scenario) { s.records = s.records[:5] },
		"no such command ran":           func(s *scenario) { s.write("stranger", "e0=z") },
		"a/first took effect twice":     func(s *scenario) { s.write("first", undoSecond) },
		"a/second wrote e0 twice": func(s *scenario) {
			s.write("second", "e0=z")
			s.records[6].change = 2
		},
		"change 1 of a/third follows change 2": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z")
			s.records[6].change = 1
		},

		// Versions.
		"which is no later version": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z")
			s.rewrite(version{"z", 4, 100})
		},
		"but it has had revision 3": func(s *scenario) {
			s.undo("one", ofSecond, undoSecond)
			s.rewrite(version{"x", 3, 100})
		},
		"but x had the same version": func(s *scenario) {
			s.apply("third", "e0=y e1=y e2=z", "e2=z")
			s.rewrite(version{"z", 3, 100})
		},
		"with another creation time": func(s *scenario) {
			s.undo("one", ofSecond, undoSecond)
			s.rewrite(version{"x", 9, 101})
		},

		// Reads.
		"which no change has left": func(s *scenario) { s.read(2).Value = "e0=y@4/100 e1=x@2/100 e2=x@3/100" },
		"returned {e0=y@4/100}": func(s *scenario) {
			op := s.read(2)
			op.Kind, op.Value = "stale read", "e0=y@4/100"
		},
		"missed a/second": func(s *scenario) { s.read(1) },
		"missed a/killed": func(s *scenario) {
			s.apply("killed", "e0=z e1=y", "e0=z").Outcome = history.Unknown
			s.read(3)
			s.read(2)
		},
		"saw a/second too early": func(s *scenario) {
			op := s.read(2)
			op.Begin, op.End = s.ops[0].Begin, s.ops[0].End
		},

		// Exit codes.
		"but made change 3": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z").Outcome = history.Failed
		},
		"reported change 3, but the history has change 0": func(s *scenario) {
			s.add("apply", "lost", invocation{Set: "a", File: hints{"e0": "z"}, Change: 3})
		},
		"reported change 0, but the history has change 3": func(s *scenario) {
			s.write("silent", "e0=z")
			s.add("apply", "silent", invocation{Set: "a", File: parseHints("e0=z e1=y")})
		},
		"a/third took effect before a/fourth": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z").Outcome = history.Unknown
			s.apply("fourth", "e0=z e1=w", "e1=w")
			s.ops[2].Begin, s.ops[2].End = time.Minute, time.Minute
		},
		"apply a/idle is incomplete": func(s *scenario) { s.apply("idle", "e0=x e1=y", "") },
		"undo a/idle is incomplete": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z")
			s.undo("idle", invocation{Undoes: 3}, "")
		},

		// Applies.
		"wanted e0=y, but left z@6/100 from the state after a/third": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z")
			overlap(s.apply("mixed", "e0=y e1=w", "e1=w"))
		},
		"wanted e1=absent": func(s *scenario) { s.apply("unpruned", "e0=z", "e0=z") },
		"apply a/killed is incomplete": func(s *scenario) {
			s.apply("killed", "e0=z e1=z", "e0=z").Outcome = history.Unknown
		},
		"changed e0 from y@4/100 to w@6/100": func(s *scenario) { s.apply("third", "e0=z e1=y", "e0=w") },
		"changed e0 from y@4/100 to y@6/100": func(s *scenario) { s.apply("again", "e0=y e1=y", "e0=y") },
		"which its plan does not show": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z", planStep{"e0", "written", "x", "z"})
		},
		"reported that it wrote e3": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z", planStep{"e0", "written", "y", "z"},
				planStep{"e3", "written", "", "z"})
		},

		// Undos.
		"undo a/half is incomplete": func(s *scenario) { s.undo("half", ofSecond, "e0=x e1=x") },
		"undo a/two changed e0": func(s *scenario) {
			s.undo("one", ofSecond, undoSecond)
			overlap(s.undo("two", ofSecond, "e0=x"))
		},
		"undo a/one changed e3": func(s *scenario) { s.undo("one", ofSecond, undoSecond+" e3=x") },
		"undo a/one overwrote e0": func(s *scenario) {
			s.apply("third", "e0=z e1=y", "e0=z")
			overlap(s.undo("one", ofSecond, undoSecond))
		},
		"undo a/rest is incomplete": func(s *scenario) {
			s.undo("rest", invocation{Undoes: 2, Skips: true}, "e1=x e2=x")
		},
		"a conflict on e0, but there was none": func(s *scenario) {
			s.undo("refused", invocation{Undoes: 2, Steps: conflictOn0}, "").Outcome = history.Failed
		},
	} {
		checkScenario(t, want, want, build)
	}
}

func TestExitCodesGiveOutcomes(t *testing.T) {
	interrupted := cluster.CLI{Signal: syscall.SIGINT}
	for _, c := range []struct {
		exit    cluster.Exit
		want    history.Outcome
		isWrong bool
	}{
		{cluster.Exit{Stdout: "{}"}, history.OK, false},
		{cluster.Exit{Code: 1}, history.Failed, false},
		{cluster.Exit{Code: 2, Stdout: "{}"}, history.Unknown, false},
		{cluster.Exit{Code: -1, Signal: syscall.SIGINT}, history.Unknown, false},
		{cluster.Exit{Code: -1, Signal: syscall.SIGSEGV}, history.Unknown, true},
		{cluster.Exit{Code: 127}, history.Unknown, true},
		{cluster.Exit{}, history.Unknown, true},
	} {
		a, err := new(invocation).readExit(interrupted, c.exit)
		if a.outcome != c.want || (err != nil) != c.isWrong {
			t.Errorf("%+v gives %s and the error %v", c.exit, a.outcome, err)
		}
	}
}
