// SPDX-License-Identifier: Apache-2.0

// Package workload asks a cluster for what its users ask for, and judges the answers.
package workload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// Workload is one way to use a cluster, and what has to be true of it.
type Workload interface {
	Prepare(c *cluster.Cluster) error
	// Work is one operation of a worker, or a few that belong together.
	Work(w *Worker) error
	// Check names what is wrong, a line each. The cluster is whole again.
	Check(c *cluster.Cluster, ops []history.Op) ([]string, error)
}

// First is the program that the nodes begin with: an older one, if the workload is about an update to `server`.
func First(load Workload, server string) (string, error) {
	if update, is := load.(*upgrade); is {
		return update.from(server)
	}
	return server, nil
}

// Lacks says why there is too little in these operations to judge by; "" if there is enough.
func Lacks(load Workload, ops []history.Op) string {
	var needed []string // beginnings of kinds
	if one, is := load.(interface{ needs() string }); is {
		needed = strings.Fields(one.needs())
	}
	ok := 0
	for _, op := range ops {
		if op.Outcome == history.OK {
			ok++
			needed = slices.DeleteFunc(needed, func(kind string) bool { return strings.HasPrefix(op.Kind, kind) })
		}
	}
	if ok < 100 || ok < len(ops)/20 {
		return fmt.Sprintf("too little was acknowledged to judge by: %d of %d operations", ok, len(ops))
	}
	if len(needed) > 0 {
		return fmt.Sprintf("no %q was acknowledged", needed[0])
	}
	return ""
}

// Kinds of workloads by their names.
var Kinds = map[string]func() Workload{
	"register": func() Workload { return &register{} },
	"set":      func() Workload { return &set{} },
	"retry":    func() Workload { return &retry{} },
	"token":    func() Workload { return &token{} },
	"ban":      func() Workload { return &ban{} },
	"append":   func() Workload { return &appends{} },
	"apply":    func() Workload { return &applies{} },
	"authz":    func() Workload { return &authz{} },
	"issue":    func() Workload { return &issue{} },
	"bundle":   func() Workload { return &bundles{} },
	"quorum":   func() Workload { return &quorum{} },
	"upgrade":  func() Workload { return &upgrade{} },
	"member":   func() Workload { return &member{} },
}

// Operators are the workloads that implement Operator. They have their own faults, so "all" does not include them.
var Operators = map[string]func() Workload{"operator": newOperator, "remedies": newRemedies}

// Trust has the workloads that need more servers, and members that keep their disks. "all" does not include them.
var Trust = map[string]func() Workload{
	"revoke":   func() Workload { return &revocations{} },
	"federate": func() Workload { return &partners{} },
}

// Named returns a new workload.
func Named(name string) Workload {
	if create, found := Trust[name]; found {
		return create()
	}
	if create, found := Operators[name]; found {
		return create()
	}
	return Kinds[name]()
}

const (
	refusal     = 5 * time.Millisecond
	settling    = 10 * time.Second
	longestRest = 100 * time.Millisecond
)

// Worker is one client that does one thing after the other, at any node.
type Worker struct {
	Number  int
	Dice    *rand.Rand
	Over    <-chan struct{} // closed when the time is over
	mine    any             // what its workload keeps for it
	history *history.History
	clients []*client
	count   int
	refused atomic.Int32 // times in a row
}

// Run has n workers work until `over` is closed. The first thing that no fault explains ends the test.
func Run(load Workload, c *cluster.Cluster, h *history.History, n int, seed uint64, over <-chan struct{}) error {
	var all sync.WaitGroup
	problems := make(chan error, n)
	for number := range n {
		w := &Worker{Number: number, Dice: rand.New(rand.NewPCG(seed, uint64(number)+1)), Over: over, history: h}
		for _, node := range c.Nodes {
			client, err := dial(node)
			if err != nil {
				return err
			}
			defer client.conn.Close()
			w.clients = append(w.clients, client)
		}
		all.Go(func() {
			for !w.isOver() {
				if err := load.Work(w); err != nil {
					problems <- fmt.Errorf("worker %d: %w", number, err)
					return
				}
			}
		})
	}
	all.Wait()
	close(problems)
	return <-problems // nil if there is none
}

func (w *Worker) isOver() bool {
	select {
	case <-w.Over:
		return true
	default:
		return false
	}
}

// twin works beside a worker, for it.
func (w *Worker) twin() *Worker {
	return &Worker{Number: w.Number, Dice: rand.New(rand.NewPCG(w.Dice.Uint64(), 0)), Over: w.Over, history: w.history, clients: w.clients}
}

// anywhere is the client of a node by chance.
func (w *Worker) anywhere() *client { return w.clients[w.Dice.IntN(len(w.clients))] }

// unique is a name that no other operation of this test has.
func (w *Worker) unique() string {
	w.count++
	return fmt.Sprintf("%d-%d", w.Number, w.count)
}

// heard notes an operation and its answer, whatever that is. Who is refused again and again waits longer each time: when no node is there,
// refusals cost nothing, and would be all that is heard.
func (w *Worker) heard(op history.Op, a answer) {
	op.Worker, op.Outcome, op.End = w.Number, a.outcome, w.history.Now()
	if a.code != codes.OK {
		op.Error = a.code.String() + ": " + a.text
	}
	w.history.Add(op)
	if a.isHindered() {
		time.Sleep(min(time.Duration(w.refused.Add(1))*refusal, longestRest))
	} else {
		w.refused.Store(0)
	}
}

// did notes an operation. UNAVAILABLE and its kin are what faults do; any other refusal is a wrong answer.
func (w *Worker) did(op history.Op, a answer) error {
	w.heard(op, a)
	if a.code == codes.OK || a.isHindered() {
		return nil
	}
	return fmt.Errorf("%s of %s at %s: %v: %s", op.Kind, op.Key, op.Node, a.code, a.text)
}

// sameOnAll has each node's entries, and says where they differ.
func sameOnAll(c *cluster.Cluster) (map[string]int, []string, error) {
	return compare(c, "entries", (*client).list)
}

// compare has what all nodes hold, and says where they differ. A change whose caller has given up may be carried out while they are read,
// so a difference counts when it stays.
func compare[T comparable](c *cluster.Cluster, what string, list func(*client) (map[string]T, error)) (map[string]T, []string, error) {
	for end := time.Now().Add(settling); ; time.Sleep(longestRest) {
		found, wrong, err := compareOnce(c, what, list)
		if len(wrong) == 0 || time.Now().After(end) {
			return found, wrong, err
		}
	}
}

func compareOnce[T comparable](c *cluster.Cluster, what string, list func(*client) (map[string]T, error)) (map[string]T, []string, error) {
	var first map[string]T
	var wrong []string
	for _, n := range c.Nodes {
		client, err := dial(n)
		if err != nil {
			return nil, nil, err
		}
		found, err := list(client)
		client.conn.Close()
		if err != nil {
			return nil, nil, err
		}
		if first == nil {
			first = found
		}
		for path := range first {
			if found[path] != first[path] {
				wrong = append(wrong, fmt.Sprintf("%s of %s: %s has %v, %s has %v", what, path, n.Name, found[path], c.Nodes[0].Name, first[path]))
			}
		}
		if len(found) != len(first) {
			wrong = append(wrong, fmt.Sprintf("%s: %s has %d, %s has %d", what, n.Name, len(found), c.Nodes[0].Name, len(first)))
		}
	}
	return first, wrong, nil
}
