// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// buildTools compiles, once for all clusters of a run, the programs and preloaded libraries that inject faults.
// The end-to-end tests use the same libraries. It returns the contents of each file by name.
var buildTools = sync.OnceValues(func() (map[string][]byte, error) {
	dir, err := os.MkdirTemp("", "jepsen-tools")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	tools := map[string][]byte{}
	for _, name := range []string{"faultnet", "faultcalls", "faultio.so", "faultclock.so"} {
		source, isLibrary := strings.CutSuffix(name, ".so")
		flags := []string{"-D_GNU_SOURCE"}
		if isLibrary {
			flags = []string{"-shared", "-fPIC"}
		}
		file := filepath.Join(dir, name)
		if _, err := command("cc", append(flags, "-O1", "-o", file, "tests/e2e/lib/"+source+".c")...); err != nil {
			return nil, err
		}
		if tools[name], err = os.ReadFile(file); err != nil {
			return nil, err
		}
	}
	return tools, nil
})

func installTools(dir string) error {
	tools, err := buildTools()
	if err != nil {
		return err
	}
	err = os.MkdirAll(dir, 0o700)
	// A child that is forked meanwhile would inherit an open file, and the kernel would refuse to execute it.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for name, contents := range tools {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), contents, 0o700))
	}
	return err
}

// switchOf names the file that a shim looks at.
func (n *Node) switchOf(what string) string { return filepath.Join(n.dir, "fault-"+what) }

const orderBytes = 60 // of a shim's file; a 32-bit count of what it has hit follows

// set writes into the file in place, for it is mapped.
func (n *Node) set(what, order string) error {
	file, err := os.OpenFile(n.switchOf(what), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = file.WriteAt(fmt.Appendf(nil, "%-*s\x00\x00\x00\x00", orderBytes, order), 0)
	return err
}

// DiskFault is how a node's disk fails from now on: what tests/e2e/lib/faultio.c takes.
type DiskFault string

const (
	DiskWhole  DiskFault = "0"
	SyncFails  DiskFault = "1"
	WriteFails DiskFault = "w"
	ReadFails  DiskFault = "r"

	SyncHangs     DiskFault = "h"
	DatabaseHangs DiskFault = "d"
	allHangs      DiskFault = "a"
)

// SlowSync has each fsync take so much longer.
func SlowSync(by time.Duration) DiskFault { return DiskFault(fmt.Sprintf("s %d", by.Milliseconds())) }

// TornWrite ends the process in the middle of its nth write from now on.
func TornWrite(nth int) DiskFault { return DiskFault(fmt.Sprintf("t %d", nth)) }

func (n *Node) SetDisk(fault DiskFault) error { return n.set("disk", string(fault)) }

// DiskHits counts the calls that the present fault has hit.
func (n *Node) DiskHits() uint32 {
	data, err := os.ReadFile(n.switchOf("disk"))
	if err != nil || len(data) < orderBytes+4 {
		return 0
	}
	return binary.NativeEndian.Uint32(data[orderBytes:])
}

// SetClock puts the node's wall clock off.
func (n *Node) SetClock(by time.Duration) error {
	return n.set("clock", fmt.Sprintf("%d", int(by.Seconds())))
}

// SetClockRate has the node's wall clock gain so many percent from now on, or lose them. SetClock puts it right.
func (n *Node) SetClockRate(percent int) error {
	return n.set("clock", fmt.Sprintf("0 %d %d", time.Now().Unix(), percent*10000))
}

// HangPlugin makes the node's KeyManager plugin answer no request for a signature or a new key, even after a restart.
func (n *Node) HangPlugin() (Undo, error) {
	path := n.switchOf("plugin")
	undo := func() (int, error) {
		hits, err := os.ReadFile(path) // the plugin appends a byte for each call that hangs
		return len(hits), errors.Join(err, os.Remove(path))
	}
	return undo, os.WriteFile(path, nil, 0o600)
}
