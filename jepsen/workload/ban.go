// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"google.golang.org/grpc/codes"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

const (
	staleness = 2 * time.Second // `max_staleness` of the nodes
	outcasts  = 4               // how many agents that were thrown out a worker still asks with
)

// ban: agents renew and fetch SVIDs at all nodes, until they are banned or evicted. Nobody gets anything after the acknowledgement, and
// nobody is denied anything before.
type ban struct {
	machines *machines
	entry    string
}

// wards are the agents that a worker looks after.
type wards struct {
	guest *guest
	gone  []*guest
}

func (b *ban) Prepare(c *cluster.Cluster) error {
	err := c.Set("cluster", "max_staleness", staleness.String())
	if err != nil {
		return err
	}
	if b.machines, err = newMachines(c); err != nil {
		return err
	}
	b.entry, err = prepareEntry(c, "/web", "/host")
	return err
}

// prepareEntry makes an entry before the test begins.
func prepareEntry(c *cluster.Cluster, path, parent string) (string, error) {
	at, err := dial(c.Nodes[0])
	if err != nil {
		return "", err
	}
	defer at.conn.Close()
	entry := newEntry(path)
	entry.ParentId = idOf(parent)
	id, a := at.create(entry, "")
	if a.code != codes.OK {
		return "", fmt.Errorf("create the entry %s: %s", path, a.text)
	}
	return id, nil
}

func (b *ban) Work(w *Worker) error {
	if w.mine == nil {
		w.mine = &wards{}
	}
	own := w.mine.(*wards)
	if len(own.gone) > 0 && w.Dice.IntN(3) == 0 {
		gone := own.gone[w.Dice.IntN(len(own.gone))]
		return b.ask(w, gone, gone.anywhere(w))
	}
	if own.guest == nil {
		var err error
		own.guest, err = b.machines.join(w, "/host")
		return err
	}
	if w.Dice.IntN(40) > 0 {
		return b.ask(w, own.guest, own.guest.anywhere(w))
	}
	leaver := own.guest
	own.guest = nil
	if own.gone = append(own.gone, leaver); len(own.gone) > outcasts {
		b.machines.hangUp(own.gone[0].at...)
		own.gone = own.gone[1:]
	}
	return b.throwOut(w, leaver)
}

// ask has the agent do what agents do. What it hears is judged at the end.
func (b *ban) ask(w *Worker, g *guest, at *client) error {
	op := history.Op{Node: at.node.Name, Kind: "fetch", Key: g.path, Begin: w.history.Now()}
	var svid *x509svid.SVID
	var a answer
	if g.isDue() && w.Dice.IntN(4) == 0 {
		op.Kind = "renew"
		if svid, a = at.renew(); svid != nil {
			w.heard(op, a)
			return g.takes(b.machines, svid)
		}
	} else {
		ctx, cancel := within("")
		_, a = at.fetch(ctx, b.entry)
		cancel()
	}
	if a.code == codes.PermissionDenied || a.code == codes.NotFound {
		w.heard(op, a)
		return nil
	}
	return w.did(op, a)
}

// throwOut repeats a ban or an eviction until it is acknowledged. The agent goes on asking meanwhile, and asks each node right after.
func (b *ban) throwOut(w *Worker, g *guest) error {
	kind := []string{"ban", "evict"}[w.Dice.IntN(2)]
	done := make(chan error, 1)
	admin := w.twin()
	var busy sync.WaitGroup
	busy.Go(func() {
		done <- surely(admin, kind, g.path, strings.TrimPrefix(g.path, joinPath), func(at *client, requestID string) (string, answer) { return at.throwOut(kind, g.path, requestID) })
	})
	for {
		select {
		case err := <-done:
			for _, at := range g.at {
				err = errors.Join(err, b.ask(w, g, at))
			}
			return err
		default:
			if err := b.ask(w, g, g.anywhere(w)); err != nil {
				return errors.Join(err, <-done)
			}
		}
	}
}

func (b *ban) Check(c *cluster.Cluster, ops []history.Op) ([]string, error) {
	_, wrong, err := compare(c, "agents", (*client).agents)
	return append(wrong, judgeBans(ops)...), err
}

// end of an agent's right, as its admins know it.
type end struct {
	begun, acknowledged time.Duration // 0: not yet
	pending             []string      // nodes that may not know of it
}

// judgeBans looks at what each agent was told before somebody began to throw it out, and after that was acknowledged.
func judgeBans(ops []history.Op) []string {
	ends := map[string]end{}
	for _, op := range ops {
		if op.Kind != "ban" && op.Kind != "evict" || op.Outcome == history.Failed {
			continue
		}
		e, known := ends[op.Key]
		if !known || op.Begin < e.begun {
			e.begun = op.Begin
		}
		if op.Outcome == history.OK && e.acknowledged == 0 {
			e.acknowledged, e.pending = op.End, strings.Split(op.Value, ",")
		}
		ends[op.Key] = e
	}
	var wrong []string
	for _, op := range ops {
		if op.Kind != "fetch" && op.Kind != "renew" {
			continue
		}
		e, known := ends[op.Key]
		isDenied := strings.HasPrefix(op.Error, codes.PermissionDenied.String()) || strings.HasPrefix(op.Error, codes.NotFound.String())
		may := e.acknowledged == 0 || op.Begin < e.acknowledged || slices.Contains(e.pending, op.Node) && op.Begin < e.acknowledged+staleness
		switch {
		case isDenied && (!known || op.End < e.begun):
			wrong = append(wrong, fmt.Sprintf("%s was in order, and heard at %s: %s", op.Key, op.Node, op.Error))
		case op.Outcome == history.OK && !may:
			wrong = append(wrong, fmt.Sprintf("%s had its way at %s (%s) %v after its end was acknowledged", op.Key, op.Node, op.Kind, op.Begin-e.acknowledged))
		}
	}
	return wrong
}
