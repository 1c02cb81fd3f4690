// SPDX-License-Identifier: Apache-2.0

package workload

// The checker of the workload "apply". The cluster's history claims an order of all writes. The checker replays it, and
// verifies that this order explains the final entries, every read, and every command's exit code and printed plan.
//
// All nodes must return the same records, without a gap. A command that exits with 0 made exactly the change that it
// printed. A command that exits with 1 made no change, and any other command made at most one.
//
// A command reads first and writes later, and the server compares only the entries that the command writes. So an entry
// that the command leaves alone must have had the wanted content at some moment during the command, but a concurrent
// undo may have changed it since. A concurrent apply may not: the server refuses a plan that is older than the set's
// last apply.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"trefoil.example/jepsen/history"
)

// setChange is a change in the history that wrote to a set.
type setChange struct {
	number    uint64
	note      string
	records   map[string]record // by the entry's name
	state     setState          // afterwards
	lastApply int               // the index of the latest earlier change that was an apply
	begun     time.Duration     // when the last of the commands up to this change began
}

// timeline has the changes of one set. Index 0 is the empty set at the start.
type timeline struct {
	changes  []setChange
	byNumber map[uint64]int
	byNote   map[string]int
	byState  map[string][]int
	floors   []floor
}

// floor says that an operation which begins after `end` must see the change `index`.
type floor struct {
	end   time.Duration
	index int
}

type applyChecker struct {
	commands map[string]history.Op // by their notes
	sets     map[string]*timeline
	wrong    []string
}

func (c *applyChecker) report(format string, args ...any) {
	c.wrong = append(c.wrong, fmt.Sprintf(format, args...))
}

// checkApplies takes the whole history in order, the text of each set's final state, and the clients' operations.
func checkApplies(records []record, final map[string]string, ops []history.Op) []string {
	c := &applyChecker{commands: map[string]history.Op{}, sets: map[string]*timeline{}}
	for _, op := range ops {
		if _, is := op.Detail.(invocation); is {
			c.commands[op.Key] = op
		}
	}
	for _, set := range setNames {
		c.sets[set] = &timeline{
			changes:  []setChange{{state: setState{}}},
			byNumber: map[uint64]int{}, byNote: map[string]int{}, byState: map[string][]int{},
		}
	}
	c.replay(records)
	for _, set := range setNames {
		t := c.sets[set]
		if got := t.changes[len(t.changes)-1].state.String(); got != final[set] {
			c.report("the set %s ends as {%s}, but replaying the history gives {%s}", set, final[set], got)
		}
	}
	if len(c.wrong) > 0 { // the other rules would only repeat these anomalies
		return c.wrong
	}
	c.checkVersions(records)
	for _, t := range c.sets {
		for i, change := range t.changes {
			text := change.state.String()
			t.byState[text] = append(t.byState[text], i)
		}
	}
	for _, op := range slices.SortedStableFunc(slices.Values(ops), byEnd) {
		set, _, _ := strings.Cut(op.Key, "/")
		if what, is := op.Detail.(invocation); is {
			c.checkCommand(c.sets[set], op, what)
		} else if op.Outcome == history.OK {
			c.checkRead(c.sets[set], op)
		}
	}
	return c.wrong
}

func byEnd(a, b history.Op) int { return cmp.Compare(a.End, b.End) }

// --- the history alone ---

// owner returns the set and the name of a record's entry. The timeline is nil for other objects, such as members.
func (c *applyChecker) owner(r record) (t *timeline, set, name string) {
	if parts := strings.Split(r.object, "."); len(parts) == 3 && parts[0] == "set" {
		return c.sets[parts[1]], parts[1], parts[2]
	}
	return nil, "", ""
}

func (c *applyChecker) replay(records []record) {
	var previous record
	for _, r := range records {
		if r.number != previous.number+1 {
			c.report("the history has no record between %d and %d", previous.number, r.number)
		}
		if t, set, name := c.owner(r); t != nil {
			if r.change != previous.change || r.change != t.changes[len(t.changes)-1].number {
				c.openChange(t, set, r)
			}
			change := t.changes[len(t.changes)-1]
			if r.before != change.state[name] {
				c.report("record %d of %s says that %s was %v, but it was %v", r.number, r.note, name,
					r.before, change.state[name])
			}
			if _, twice := change.records[name]; twice {
				c.report("%s wrote %s twice", r.note, name)
			}
			change.records[name], change.state[name] = r, r.after
			if !r.after.exists() {
				delete(change.state, name)
			}
		}
		previous = r
	}
}

func (c *applyChecker) openChange(t *timeline, set string, r record) {
	index := len(t.changes)
	last, op := t.changes[index-1], c.commands[r.note]
	what, _ := op.Detail.(invocation)
	switch {
	case what.Set != set:
		c.report("change %d with the note %q wrote to the set %s, but no such command ran", r.change, r.note,
			set)
	case t.byNote[r.note] != 0:
		c.report("%s took effect twice, the second time at record %d", r.note, r.number)
	case r.change <= last.number:
		c.report("change %d of %s follows change %d", r.change, r.note, last.number)
	}
	change := setChange{number: r.change, note: r.note, records: map[string]record{}, state: maps.Clone(last.state),
		lastApply: last.lastApply, begun: max(last.begun, op.Begin)}
	if c.commands[last.note].Kind == "apply" {
		change.lastApply = index - 1
	}
	t.changes, t.byNumber[r.change], t.byNote[r.note] = append(t.changes, change), index, index
}

// checkVersions verifies what agents rely on: they fetch an entry only if its revision number or creation time differs.
func (c *applyChecker) checkVersions(records []record) {
	type key struct {
		id                string
		revision, created int64
	}
	used, highest := map[key]string{}, map[string]int64{}
	var previousMs int64
	for _, r := range records {
		if r.timeMs < previousMs { // after a clock has jumped back, a creation time can occur again
			clear(used)
		}
		previousMs = r.timeMs
		if t, _, _ := c.owner(r); t == nil || !r.after.exists() {
			continue
		}
		k := key{r.object, r.after.revision, r.after.created}
		top, existed := highest[r.object]
		switch {
		case r.before.exists() &&
			(r.after.revision <= r.before.revision || r.after.created != r.before.created):
			c.report("%s updated %s from %v to %v, which is no later version", r.note, r.object, r.before,
				r.after)
		case c.commands[r.note].Kind == "undo" && existed && r.after.revision <= top:
			c.report("%s restored %s as %v, but it has had revision %d", r.note, r.object, r.after, top)
		case used[k] != "" && used[k] != r.after.hint:
			c.report("%s wrote %s as %v, but %s had the same version", r.note, r.object, r.after, used[k])
		}
		used[k], highest[r.object] = r.after.hint, max(top, r.after.revision)
	}
}

// --- real time ---

// window returns the first and the last state that can have been current during the operation. The caller has called
// `observe` for all operations that ended earlier.
func (t *timeline) window(op history.Op) (first, last int) {
	if n := sort.Search(len(t.floors), func(i int) bool { return t.floors[i].end >= op.Begin }); n > 0 {
		first = t.floors[n-1].index
	}
	return first, sort.Search(len(t.changes), func(i int) bool { return t.changes[i].begun > op.End }) - 1
}

func (t *timeline) observe(op history.Op, index int) {
	if len(t.floors) == 0 || index > t.floors[len(t.floors)-1].index {
		t.floors = append(t.floors, floor{op.End, index})
	}
}

// ever reports whether the entry's hint passes the test in one of the states from `first` to `last`.
func (t *timeline) ever(first, last int, name string, test func(hint string) bool) bool {
	for i := first; i <= last; i++ {
		if test(t.changes[i].state[name].hint) {
			return true
		}
	}
	return false
}

// checkRead assigns the earliest possible state to a read, which constrains later operations least. A read without a
// leader may be outdated, but must not show half of a change either.
func (c *applyChecker) checkRead(t *timeline, op history.Op) {
	first, last := t.window(op)
	if op.Kind != "read" {
		first = 0
	}
	states := t.byState[op.Value]
	switch i := sort.SearchInts(states, first); {
	case len(states) == 0:
		c.report("read %s at %s returned {%s}, which no change has left", op.Key, op.Node, op.Value)
	case i == len(states):
		c.report("read %s at %s missed %s, which was already visible", op.Key, op.Node, t.changes[first].note)
	case states[i] > last:
		c.report("read %s at %s saw %s too early", op.Key, op.Node, t.changes[states[i]].note)
	default:
		t.observe(op, states[i])
	}
}

// --- commands ---

func (c *applyChecker) checkCommand(t *timeline, op history.Op, what invocation) {
	first, last := t.window(op)
	index := t.byNote[op.Key]
	switch number := t.changes[index].number; {
	case op.Outcome == history.Failed && index != 0:
		c.report("%s %s exited with 1 (%s), but made change %d", op.Kind, op.Key, op.Error, number)
		return
	case op.Outcome == history.OK && what.Change != number:
		c.report("%s %s reported change %d, but the history has change %d for it (0: none)", op.Kind, op.Key,
			what.Change, number)
		return
	case index != 0 && index <= first:
		c.report("%s %s took effect before %s, which was visible earlier", op.Kind, op.Key,
			t.changes[first].note)
		return
	case what.Undoes != 0 && t.byNumber[what.Undoes] == 0:
		return // the command that reported this change has its own anomaly
	}
	if index != 0 {
		last = index - 1
		if op.Kind == "apply" {
			first = max(first, t.changes[index].lastApply)
		}
		c.checkWrites(t, index, op, what)
	}
	if op.Outcome == history.OK {
		t.observe(op, index)
	}
	c.checkSteps(t, index, first, last, op, what)
	if index != 0 || op.Outcome == history.OK {
		c.checkUnwritten(t, index, first, last, op, what)
	}
}

// goal returns the hint that the command wants for each entry that concerns it.
func (t *timeline) goal(what invocation) map[string]string {
	goal, undone := map[string]string{}, t.byNumber[what.Undoes]
	for slot := range slots {
		name := fmt.Sprint("e", slot)
		if what.Undoes == 0 {
			goal[name] = what.File[name]
		} else if _, wrote := t.changes[undone].records[name]; wrote || what.Since {
			goal[name] = t.changes[undone-1].state[name].hint
		}
	}
	return goal
}

// checkWrites compares a change with its command. An undo writes only over what the undone change has left, so the
// second of two undos cannot write an entry, unless a third command has put that content back.
func (c *applyChecker) checkWrites(t *timeline, index int, op history.Op, what invocation) {
	goal, undone, records := t.goal(what), t.changes[t.byNumber[what.Undoes]], t.changes[index].records
	for _, name := range slices.Sorted(maps.Keys(records)) {
		r, old := records[name], undone.records[name]
		want, concerned := goal[name]
		isPrinted := func(s planStep) bool {
			return s.Name == name && s.Before == r.before.hint && s.After == r.after.hint && !s.isConflict()
		}
		switch {
		case !concerned || r.after.hint != want || r.before.hint == want:
			c.report("%s %s changed %s from %v to %v, which it should not", op.Kind, op.Key, name, r.before,
				r.after)
		case op.Kind == "undo" && !what.Since && r.before.hint != old.after.hint:
			c.report("undo %s overwrote %s, which was %v, and not as %s left it", op.Key, name, r.before,
				undone.note)
		case op.Kind == "undo" && !what.Since && !r.before.exists() && r.after.created != old.before.created:
			c.report("undo %s restored %s as %v, with another creation time than %v", op.Key, name, r.after,
				old.before)
		case len(what.Steps) > 0 && !slices.ContainsFunc(what.Steps, isPrinted):
			c.report("%s %s changed %s from %v to %v, which its plan does not show", op.Kind, op.Key, name,
				r.before, r.after)
		}
	}
}

// checkSteps verifies that each printed conflict existed, and that the written steps held right after the change.
func (c *applyChecker) checkSteps(t *timeline, index, first, last int, op history.Op, what invocation) {
	for _, step := range what.Steps {
		isForeign := func(hint string) bool { return hint != step.Before && hint != step.After }
		switch {
		case step.isConflict() && !t.ever(first, last, step.Name, isForeign):
			c.report("%s %s reported a conflict on %s, but there was none", op.Kind, op.Key, step.Name)
		case step.State == "written" && index != 0 && t.changes[index].state[step.Name].hint != step.After:
			c.report("%s %s reported that it wrote %s, but did not", op.Kind, op.Key, step.Name)
		}
	}
}

// checkUnwritten verifies that the command had no reason to write the other entries.
func (c *applyChecker) checkUnwritten(t *timeline, index, first, last int, op history.Op, what invocation) {
	goal, undone := t.goal(what), t.changes[t.byNumber[what.Undoes]]
	for _, name := range slices.Sorted(maps.Keys(goal)) {
		isSettled := func(hint string) bool {
			return hint == goal[name] || what.Skips && hint != undone.records[name].after.hint
		}
		if _, wrote := t.changes[index].records[name]; !wrote && !t.ever(first, last, name, isSettled) {
			c.report("%s %s is incomplete: it wanted %s=%s, but left %v from the state after %s", op.Kind,
				op.Key, name, cmp.Or(goal[name], "absent"),
				t.changes[last].state[name], cmp.Or(t.changes[last].note, "the start"))
		}
	}
}
