// SPDX-License-Identifier: Apache-2.0

// Package history keeps what clients asked for and what they were told.
package history

import (
	"bufio"
	"encoding/json"
	"os"
	"slices"
	"sync"
	"time"
)

// Outcome of an operation, as its client knows it.
type Outcome string

const (
	OK      Outcome = "ok"
	Failed  Outcome = "fail"    // it has not happened, and will not
	Unknown Outcome = "unknown" // it may have happened, or may yet
)

// Op is one operation of one client.
type Op struct {
	Worker  int           `json:"worker"`
	Node    string        `json:"node"`
	Kind    string        `json:"kind"` // "read", "write", "create", "delete"
	Key     string        `json:"key"`
	Value   string        `json:"value,omitempty"`
	Outcome Outcome       `json:"outcome"`
	Begin   time.Duration `json:"begin_ns"` // since the start of the test
	End     time.Duration `json:"end_ns"`
	Error   string        `json:"error,omitempty"`
	Detail  any           `json:"detail,omitempty"` // for a checker that needs more than Value
}

// History of a test. Its methods may be called from any goroutine.
type History struct {
	began time.Time
	lock  sync.Mutex
	ops   []Op
}

func New() *History { return &History{began: time.Now()} }

// Now is the time since the test began.
func (h *History) Now() time.Duration { return time.Since(h.began) }

func (h *History) Add(op Op) {
	h.lock.Lock()
	defer h.lock.Unlock()
	h.ops = append(h.ops, op)
}

// Ops is a copy of all that has ended, in the order of its ends.
func (h *History) Ops() []Op {
	h.lock.Lock()
	defer h.lock.Unlock()
	return slices.Clone(h.ops)
}

// Save writes a line of JSON for each operation.
func (h *History) Save(path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	out := bufio.NewWriter(file)
	encoder := json.NewEncoder(out)
	for _, op := range h.Ops() {
		if err := encoder.Encode(op); err != nil {
			return err
		}
	}
	return out.Flush()
}
