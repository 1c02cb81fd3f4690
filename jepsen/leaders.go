// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
	"trefoil.example/jepsen/report"
	"trefoil.example/jepsen/workload"
)

const (
	glance  = 100 * time.Millisecond // between two questions to a node
	silence = 300 * time.Millisecond // a node that says nothing for so long is asked again
)

// leaders notes who leads, as the nodes say that are heard.
type leaders struct {
	history *history.History
	over    chan struct{}
	all     sync.WaitGroup
	lock    sync.Mutex
	found   []report.Leadership
}

func watch(c *cluster.Cluster, h *history.History) *leaders {
	l := &leaders{history: h, over: make(chan struct{})}
	for _, n := range c.Nodes {
		conn, err := grpc.NewClient("unix:"+n.Socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			continue // the other nodes are asked, too
		}
		l.all.Go(func() {
			defer conn.Close()
			for {
				select {
				case <-l.over:
					return
				case <-time.After(glance):
					if name, term := leaderSaid(conn); name != "" {
						l.note(name, term)
					}
				}
			}
		})
	}
	return l
}

// stop ends the questions and has the answers, in the order of terms.
func (l *leaders) stop() []report.Leadership {
	close(l.over)
	l.all.Wait()
	return l.found
}

// note: who hears of a later term is right; a leader that was cut off goes on for a while to call itself one.
func (l *leaders) note(name string, term uint64) {
	l.lock.Lock()
	defer l.lock.Unlock()
	now, last := l.history.Now(), len(l.found)-1
	if last < 0 || term > l.found[last].Term {
		l.found = append(l.found, report.Leadership{Node: name, Term: term, Begin: now, End: now})
	} else if term == l.found[last].Term {
		l.found[last].End = now
	}
}

// leaderSaid asks a node for its status, and reads the two fields that count here.
func leaderSaid(conn *grpc.ClientConn) (leader string, term uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), silence)
	defer cancel()
	status, _ := workload.ReadStatus(ctx, conn) // empty if the node does not answer
	return status.Leader, status.Term
}
