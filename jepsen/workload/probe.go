// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	svidv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/svid/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
	"trefoil.example/jepsen/liveness"
)

const (
	writeInterval  = 200 * time.Millisecond // at each node
	statusInterval = 250 * time.Millisecond
	signInterval   = 400 * time.Millisecond
	probeDeadline  = 5 * time.Second
	setupDeadline  = 2 * time.Minute
	largeWrite     = 2000 // bytes, in every fifth write: more than fits in one packet
)

// Probe is the light, steady load of the liveness tests. It sends on a schedule and does not wait for answers, so one
// request that hangs does not hide the moment when the cluster works again.
type Probe struct {
	History *history.History

	system       system
	admins       []*client
	agent        *guest // nil for etcd
	kept, doomed string // the ids of the agent's two entries
	serial       atomic.Int64

	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
	lock     sync.Mutex
	statuses []liveness.Status
}

// NewProbe connects to all nodes. The connections end with the cluster.
func NewProbe(c *cluster.Cluster) (*Probe, error) {
	p := &Probe{History: history.New(), system: trefoil{}}
	if c.IsEtcd() {
		p.system = &etcd{cluster: c}
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	c.AtEnd(p.Stop)
	for _, n := range c.Nodes {
		at, err := p.system.dial(n)
		if err != nil {
			return nil, err
		}
		c.AtEnd(func() { at.conn.Close() })
		p.admins = append(p.admins, at)
	}
	return p, nil
}

// Attest adds an agent with two entries, whose JWT-SVIDs the probe will ask for.
func (p *Probe) Attest(c *cluster.Cluster) error {
	m, err := newMachines(c)
	if err != nil {
		return err
	}
	w := &Worker{Dice: rand.New(rand.NewPCG(1, 1)), history: history.New(), clients: p.admins}
	create := func() string {
		entry := newEntry("/workload/" + w.unique())
		entry.ParentId = idOf("/host")
		id, _ := w.anywhere().create(entry, "")
		return id
	}
	for end := time.Now().Add(setupDeadline); time.Now().Before(end); {
		switch {
		case p.agent == nil:
			if p.agent, err = m.join(w, "/host"); err != nil {
				return err
			}
		case p.kept == "":
			p.kept = create()
		case p.doomed == "":
			p.doomed = create()
		default:
			return nil
		}
		time.Sleep(refusal)
	}
	return errors.New("cannot attest an agent and create its entries")
}

// every starts a request after each interval, until ctx is done. Pending requests continue until Stop.
func (p *Probe) every(ctx context.Context, interval time.Duration, request func(ctx context.Context, nth int)) {
	p.running.Go(func() {
		for nth := 0; ; nth++ {
			select {
			case <-ctx.Done():
				return
			case <-time.After(interval*9/10 + rand.N(interval/5)): // no fixed phase to the heartbeats
			}
			p.running.Go(func() {
				ctx, cancel := context.WithTimeout(p.ctx, probeDeadline)
				defer cancel()
				request(ctx, nth)
			})
		}
	})
}

// Start sends writes, status requests and, with an agent, signing requests to every node until Stop.
func (p *Probe) Start() {
	for i, at := range p.admins {
		p.every(p.ctx, writeInterval, func(ctx context.Context, nth int) {
			if nth%5 == 0 {
				p.write(ctx, at, largeWrite)
			} else {
				p.write(ctx, at, 0)
			}
		})
		p.every(p.ctx, statusInterval, func(ctx context.Context, _ int) { p.askStatus(ctx, at) })
		if p.agent == nil {
			continue
		}
		for kind, entry := range map[string]string{liveness.Sign: p.kept, liveness.SignDeleted: p.doomed} {
			p.every(p.ctx, signInterval, func(ctx context.Context, _ int) {
				p.sign(ctx, p.agent.at[i], kind, entry)
			})
		}
	}
}

// Stop cancels the requests that are under way, and leaves them out of the history.
func (p *Probe) Stop() {
	p.cancel()
	p.running.Wait()
}

func (p *Probe) record(at *client, kind, key string, request func() answer) answer {
	op := history.Op{Node: at.node.Name, Kind: kind, Key: key, Begin: p.History.Now()}
	a := request()
	op.Outcome, op.End = a.outcome, p.History.Now()
	if a.code != codes.OK {
		op.Error = a.code.String() + ": " + a.text
	}
	if p.ctx.Err() == nil {
		p.History.Add(op)
	}
	return a
}

func (p *Probe) write(ctx context.Context, at *client, padding int) answer {
	key := fmt.Sprintf("/probe/%d", p.serial.Add(1))
	return p.record(at, liveness.Write, key, func() answer { return p.system.write(ctx, at, key, padding) })
}

func (p *Probe) sign(ctx context.Context, at *client, kind, entry string) {
	p.record(at, kind, entry, func() answer {
		audience := []string{fmt.Sprint(p.serial.Add(1))}
		_, err := at.svid.NewJWTSVID(ctx, &svidv1.NewJWTSVIDRequest{EntryId: entry, Audience: audience})
		return judge(err, nil, nil)
	})
}

func (p *Probe) askStatus(ctx context.Context, at *client) {
	begin := p.History.Now()
	s, err := p.system.status(ctx, at)
	if err != nil {
		s.Error = status.Code(err).String()
	}
	p.lock.Lock()
	defer p.lock.Unlock()
	s.Node, s.Begin, s.End = at.node.Name, begin, p.History.Now()
	if p.ctx.Err() == nil {
		p.statuses = append(p.statuses, s)
	}
}

// DeleteEntry deletes one of the agent's entries after a delay. It tries all nodes except the sick ones until one
// acknowledges the deletion, and returns at once.
func (p *Probe) DeleteEntry(after time.Duration, sick []string) {
	if p.agent == nil {
		return
	}
	p.running.Go(func() {
		time.Sleep(after)
		for i := 0; p.ctx.Err() == nil; i++ {
			at := p.admins[i%len(p.admins)]
			if slices.Contains(sick, at.node.Name) {
				continue
			}
			a := p.record(at, liveness.Delete, p.doomed, func() answer {
				a := at.delete(p.doomed, "")
				if a.code == codes.NotFound { // an earlier attempt has succeeded
					return answer{outcome: history.OK}
				}
				return a
			})
			if a.code == codes.OK {
				return
			}
			time.Sleep(longestRest)
		}
	})
}

// FirstWrite sends a write to one of the nodes after each interval, and returns when the first one was acknowledged.
func (p *Probe) FirstWrite(nodes []*cluster.Node, interval, within time.Duration) time.Duration {
	ctx, cancel := context.WithTimeout(p.ctx, within)
	defer cancel()
	clients := slices.DeleteFunc(slices.Clone(p.admins), func(at *client) bool {
		return !slices.Contains(nodes, at.node)
	})
	first := make(chan time.Duration, 1)
	p.every(ctx, interval, func(ctx context.Context, nth int) {
		if p.write(ctx, clients[nth%len(clients)], 0).code == codes.OK {
			select {
			case first <- p.History.Now():
			default:
			}
		}
	})
	select {
	case at := <-first:
		return at
	case <-ctx.Done():
		return liveness.Never
	}
}

// Update copies what the probe has observed so far into a record.
func (p *Probe) Update(r *liveness.Record) {
	p.lock.Lock()
	defer p.lock.Unlock()
	r.Ops, r.Statuses, r.End = p.History.Ops(), slices.Clone(p.statuses), p.History.Now()
}

// Lost lists the acknowledged writes that a node lacks. It skips nodes that do not answer, unless none does.
func (p *Probe) Lost() ([]string, error) {
	var lost []string
	var failures []error
	ops := p.History.Ops()
	for _, at := range p.admins {
		found, err := p.system.keys(at)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		for _, op := range ops {
			if op.Kind == liveness.Write && op.Outcome == history.OK && found[op.Key] == 0 {
				lost = append(lost, op.Key+" at "+at.node.Name)
			}
		}
	}
	if len(failures) == len(p.admins) {
		return nil, errors.Join(failures...)
	}
	return lost, nil
}
