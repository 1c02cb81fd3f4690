// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	"trefoil.example/jepsen/cluster"
)

// system is a program, with its timers, that `table` and `failover` compare.
type system struct {
	name, title string
	timers      cluster.EtcdTimers // zero for Trefoil
}

var (
	trefoil     = system{name: "trefoil", title: "Trefoil"}
	defaultEtcd = system{"etcd", "etcd",
		cluster.EtcdTimers{Heartbeat: 100 * time.Millisecond, Election: time.Second}}
	// These are Trefoil's default timers.
	tunedEtcd = system{"etcd-tuned", "Tuned etcd",
		cluster.EtcdTimers{Heartbeat: 50 * time.Millisecond, Election: 300 * time.Millisecond}}
	systems = []system{trefoil, defaultEtcd, tunedEtcd}
)

func (s system) isEtcd() bool { return s != trefoil }

func describeEtcd(o *grayOptions) (string, error) {
	if o.alone {
		return "", nil
	}
	version, err := cluster.EtcdVersion(o.etcd)
	return fmt.Sprintf("\netcd %s ran with pre-vote and its default timers: %v.\n"+
		"Tuned etcd had Trefoil's timers: %v.", version, defaultEtcd.timers, tunedEtcd.timers), err
}

// figures are the named results of a comparison.
type figures map[string]any

// emit writes the figures to the file $FIGURES, which tests/peer/publish sets.
func (f figures) emit() error {
	path := os.Getenv("FIGURES")
	if path == "" {
		return nil
	}
	line, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return os.WriteFile(path, line, 0o644)
}
