// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

const (
	slots       = 8   // entry names in a set
	padding     = 500 // with fewer entries, a server reuses revision numbers as SPIRE does
	undoDepth   = 4   // an undo chooses among this many recent changes
	historySize = 10_000_000
)

var setNames = []string{"a", "ab", "b"} // "a" must not own the entries of "ab"

// applies runs the commands `apply -prune` and `history undo` concurrently on a few sets, and reads the sets meanwhile.
// Half of the commands use a node's socket. The others use the API ports, where the CLI retries at the next node.
// One command in eight gets SIGKILL or SIGINT. The workload does not test the pruning of the history, or plans that are
// written in parts. apply_check.go has the rules.
type applies struct {
	cluster *cluster.Cluster
	sets    []*entrySet
}

// entrySet is what the clients have recently learned about a set. It only guides the choice of commands.
type entrySet struct {
	name    string
	lock    sync.Mutex
	file    hints    // the last that was read or applied
	changes []uint64 // the last acknowledged ones
}

// hints is the content of a set: the hint of each entry, by the entry's name. No hint is empty.
type hints map[string]string

func (h hints) String() string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(h)) {
		words = append(words, name+"="+h[name])
	}
	return strings.Join(words, " ")
}

// invocation is the Detail of an apply or an undo.
type invocation struct {
	Set    string `json:"set"`
	File   hints  `json:"file,omitempty"`   // of an apply
	Undoes uint64 `json:"undoes,omitempty"` // the change
	Since  bool   `json:"since,omitempty"`  // the undo includes all later changes of the set
	Skips  bool   `json:"skips,omitempty"`  // -skipConflicts

	// From the command's output.
	Change uint64     `json:"change,omitempty"`
	Steps  []planStep `json:"steps,omitempty"`
}

// planStep is a step of a printed plan. An absent entry has the hint "".
type planStep struct {
	Name   string `json:"name"`
	State  string `json:"state"`
	Before string `json:"before"`
	After  string `json:"after"`
}

func (s planStep) isConflict() bool { return s.State == "problem" || s.State == "skipped" }

func (*applies) needs() string { return "undo" }

func (p *applies) svidDir() string { return p.cluster.Dir() + "/admin" }

func (p *applies) Prepare(c *cluster.Cluster) error {
	p.cluster = c
	for _, name := range setNames {
		p.sets = append(p.sets, &entrySet{name: name, file: hints{}})
	}
	// The checker needs every record.
	if err := c.Set("history", "max_records", fmt.Sprint(historySize)); err != nil {
		return err
	}
	if err := errors.Join(awaitRecording(c.Nodes[0]), os.MkdirAll(p.svidDir(), 0o700)); err != nil {
		return err
	}
	filler, admin, local := hints{}, idText("/operator"), []string{"-socketPath", c.Nodes[0].Socket}
	for i := range padding {
		filler[fmt.Sprint("e", i)] = "padding"
	}
	for _, cli := range []cluster.CLI{
		{Args: append([]string{"entry", "create", "-admin", "-spiffeID", admin, "-parentID", idText("/node"),
			"-selector", "unix:uid:0"}, local...)},
		{Args: append([]string{"x509", "mint", "-spiffeID", admin, "-ttl", "6h", "-write", p.svidDir()},
			local...)},
		{Args: append([]string{"apply", "-f", "-", "-set", "padding"}, p.remoteFlags(0)...),
			Input: fileText("padding", filler)},
	} {
		if exit, err := c.Run(cli); err != nil || exit.Code != 0 {
			return errors.Join(err, fmt.Errorf("%s: %s", strings.Join(cli.Args, " "), exit.Stderr))
		}
	}
	return nil
}

// remoteFlags name all nodes, beginning with the given one.
func (p *applies) remoteFlags(first int) []string {
	var servers []string
	for i := range p.cluster.Nodes {
		servers = append(servers, p.cluster.Nodes[(first+i)%len(p.cluster.Nodes)].APIAddress())
	}
	return []string{"-server", strings.Join(servers, ","), "-svid", p.svidDir()}
}

func idText(path string) string { return domain.IDString() + path }

func setPath(set string) string { return "/apply/" + set }

func fileText(set string, file hints) string {
	var entries []map[string]any
	for name, hint := range file {
		entries = append(entries, map[string]any{
			"entry_id":  name,
			"spiffe_id": idText(setPath(set) + "/" + name),
			"parent_id": idText(setPath(set)),
			"selectors": []map[string]string{{"type": "unix", "value": "user:" + name}},
			"hint":      hint,
		})
	}
	return string(must(json.Marshal(map[string]any{"entries": entries})))
}

func (p *applies) Work(w *Worker) error {
	time.Sleep(time.Duration(w.Dice.Int64N(int64(pace))))
	set := p.sets[w.Dice.IntN(len(p.sets))]
	switch n := w.Dice.IntN(10); {
	case n < 5:
		return set.read(w)
	case n < 8:
		name := w.unique()
		return p.run(w, set, name, invocation{Set: set.name, File: set.nextFile(w.Dice, name)})
	default:
		return p.undo(w, set)
	}
}

// nextFile changes, adds or removes up to three entries. Concurrent files thus differ from the set in different
// entries, and only the server's guard of the set keeps their plans from mixing.
func (s *entrySet) nextFile(dice *rand.Rand, hint string) hints {
	s.lock.Lock()
	file := maps.Clone(s.file)
	s.lock.Unlock()
	for edits := dice.IntN(4); edits > 0 || len(file) == 0; edits-- {
		if name := fmt.Sprint("e", dice.IntN(slots)); dice.IntN(3) == 0 {
			delete(file, name)
		} else {
			file[name] = hint
		}
	}
	return file
}

// undo takes back a recent change, sometimes with two commands at once.
func (p *applies) undo(w *Worker, set *entrySet) error {
	set.lock.Lock()
	recent := slices.Clone(set.changes)
	set.lock.Unlock()
	if len(recent) == 0 {
		return nil
	}
	what := invocation{Set: set.name, Undoes: recent[len(recent)-1], Since: w.Dice.IntN(4) == 0}
	what.Skips = !what.Since && w.Dice.IntN(3) == 0
	if w.Dice.IntN(2) == 0 {
		what.Undoes = recent[w.Dice.IntN(len(recent))]
	}
	if w.Dice.IntN(3) > 0 {
		return p.run(w, set, w.unique(), what)
	}
	twin, name, done := w.twin(), w.unique(), make(chan error)
	go func() { done <- p.run(twin, set, name, what) }()
	return errors.Join(p.run(w, set, w.unique(), what), <-done)
}

func (v invocation) command() (cli cluster.CLI, op history.Op) {
	number := fmt.Sprint(v.Undoes)
	switch {
	case v.Undoes == 0:
		cli = cluster.CLI{Args: []string{"apply", "-f", "-", "-set", v.Set, "-prune",
			"-allowDelete", fmt.Sprint(slots)}, Input: fileText(v.Set, v.File)}
		return cli, history.Op{Kind: "apply", Value: v.File.String()}
	case v.Since:
		cli.Args = []string{"history", "undo", "-since", number, "-path", setPath(v.Set) + "/", "-yes"}
	case v.Skips:
		cli.Args = []string{"history", "undo", number, "-skipConflicts"}
	default:
		cli.Args = []string{"history", "undo", number}
	}
	return cli, history.Op{Kind: "undo", Value: strings.Join(cli.Args[2:], " ")}
}

// run runs a command and records it. The operation's key is the command's note, which identifies it in the history.
func (p *applies) run(w *Worker, set *entrySet, name string, what invocation) error {
	cli, op := what.command()
	first := w.Dice.IntN(len(p.cluster.Nodes))
	op.Key, op.Node = set.name+"/"+name, p.cluster.Nodes[first].Name
	cli.Args = append(cli.Args, "-note", op.Key, "-output", "json")
	if w.Dice.IntN(2) == 0 {
		cli.Args = append(cli.Args, "-socketPath", p.cluster.Nodes[first].Socket, "-timeout", deadline.String())
	} else {
		cli.Args = append(append(cli.Args, p.remoteFlags(first)...), "-timeout", (3 * deadline).String())
	}
	if w.Dice.IntN(8) == 0 {
		cli.Signal = []os.Signal{syscall.SIGKILL, syscall.SIGINT}[w.Dice.IntN(2)]
		cli.SignalAfter = time.Millisecond << w.Dice.IntN(8) // a command's duration depends on the machine
	}
	op.Begin = w.history.Now()
	exit, err := p.cluster.Run(cli)
	if err != nil {
		return err
	}
	a, err := what.readExit(cli, exit)
	op.Detail = what
	w.heard(op, a)
	if err != nil {
		return fmt.Errorf("%s %s at %s: %w", op.Kind, op.Key, op.Node, err)
	}
	if a.outcome == history.OK {
		set.learn(what.File, what.Change)
	}
	return nil
}

// readExit interprets the exit code as the manual defines it, and copies the printed plan into v.
func (v *invocation) readExit(cli cluster.CLI, exit cluster.Exit) (answer, error) {
	unknown := answer{outcome: history.Unknown, code: codes.Unavailable, text: exit.Stderr}
	if exit.Signal != nil && exit.Signal == cli.Signal {
		return answer{outcome: history.Unknown, code: codes.Canceled, text: exit.Signal.String()}, nil
	}
	if exit.Code < 0 || exit.Code > 2 {
		return unknown, fmt.Errorf("exit code %d, signal %v: %s", exit.Code, exit.Signal, exit.Stderr)
	}
	var plan struct {
		Change uint64 `json:"history_change"`
		Steps  []struct {
			Name, State   string
			Before, After struct{ Hint string }
		}
	}
	if exit.Code == 0 || exit.Stdout != "" {
		if err := json.Unmarshal([]byte(exit.Stdout), &plan); err != nil {
			return unknown, fmt.Errorf("the output %q is not a plan: %w", exit.Stdout, err)
		}
	}
	v.Change = plan.Change
	for _, step := range plan.Steps {
		name := strings.TrimPrefix(step.Name, "set."+v.Set+".")
		v.Steps = append(v.Steps, planStep{name, step.State, step.Before.Hint, step.After.Hint})
	}
	switch {
	case exit.Code == 0:
		return answer{outcome: history.OK}, nil
	case exit.Code == 2:
		return unknown, nil
	case exit.Stdout == "": // it could not make a plan
		return answer{outcome: history.Failed, code: codes.Unavailable, text: exit.Stderr}, nil
	default:
		return answer{outcome: history.Failed, code: codes.Aborted, text: exit.Stderr}, nil
	}
}

func (s *entrySet) learn(file hints, change uint64) {
	s.lock.Lock()
	defer s.lock.Unlock()
	if file != nil {
		s.file = file
	}
	if change != 0 {
		s.changes = append(s.changes[max(0, len(s.changes)+1-undoDepth):], change)
	}
}

func (s *entrySet) read(w *Worker) error {
	at := w.anywhere()
	op := history.Op{Node: at.node.Name, Kind: "read", Key: s.name + "/" + w.unique(), Begin: w.history.Now()}
	state, a := at.setState(s.name)
	if a.stale {
		op.Kind = "stale read"
	} else if a.outcome == history.OK {
		s.learn(state.hints(), 0)
	}
	op.Value = state.String()
	return w.did(op, a)
}

func (p *applies) Check(c *cluster.Cluster, ops []history.Op) ([]string, error) {
	for end := time.Now().Add(settling); time.Now().Before(end); {
		final, wrong, err := compare(c, "sets", (*client).setStates)
		if err != nil {
			return nil, err
		}
		records, differences, err := compare(c, "history", (*client).records)
		if err != nil {
			return nil, err
		}
		again, _, err := compare(c, "sets", (*client).setStates)
		if err != nil {
			return nil, err
		}
		if maps.Equal(final, again) { // otherwise a command with an unknown outcome has just taken effect
			ordered := slices.SortedFunc(maps.Values(records), byNumber)
			return firstOf(slices.Concat(wrong, differences, checkApplies(ordered, final, ops))), nil
		}
	}
	return nil, errors.New("the sets keep changing after the last command")
}

// firstOf shortens a list of anomalies, because one defect can cause thousands.
func firstOf(wrong []string) []string {
	const most = 20
	if len(wrong) <= most {
		return wrong
	}
	return append(wrong[:most], fmt.Sprintf("%d more anomalies", len(wrong)-most))
}
