// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// lastRelease is the version that an upgrade starts from. tests/peer/tool builds it.
const lastRelease = "0.6.0"

// upgrade: a cluster of the released version becomes one of this version, node by node, while entries are made, and agents come, ask and are
// thrown out. Members of both versions have to come to the same state.
type upgrade struct {
	set
	ban
	cluster *cluster.Cluster
	today   string
	begun   bool
}

// from returns the server of the last release, and builds it if needed.
func (u *upgrade) from(server string) (string, error) {
	u.today = server
	out, err := exec.Command("tests/peer/tool", lastRelease).Output()
	var failed *exec.ExitError
	if errors.As(err, &failed) {
		return "", fmt.Errorf("no server of release %s: %s", lastRelease, strings.TrimSpace(string(failed.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}

func (u *upgrade) Prepare(c *cluster.Cluster) error {
	u.cluster = c
	return u.ban.Prepare(c)
}

func (u *upgrade) Work(w *Worker) error {
	if w.Number == 0 && !u.begun {
		u.begun = true
		return u.update(w)
	}
	if w.Number%2 == 0 {
		return u.ban.Work(w)
	}
	return u.set.Work(w)
}

func (u *upgrade) update(w *Worker) error {
	op := history.Op{Kind: "update", Begin: w.history.Now()}
	for _, n := range u.cluster.Nodes {
		time.Sleep(2 * time.Second)
		u.cluster.Hands.Lock()
		err := n.Update(u.today)
		u.cluster.Hands.Unlock()
		if err != nil {
			return err
		}
	}
	return w.did(op, answer{outcome: history.OK})
}

func (u *upgrade) needs() string { return "update" }

func (u *upgrade) Check(c *cluster.Cluster, ops []history.Op) ([]string, error) {
	var creations []history.Op
	for _, op := range ops {
		if op.Kind == "create" {
			creations = append(creations, op)
		}
	}
	entries, one := u.set.Check(c, creations)
	agents, other := u.ban.Check(c, ops)
	return append(entries, agents...), errors.Join(one, other)
}
