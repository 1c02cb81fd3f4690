// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Each node has a control group (v1) of its own for its memory, and one for its processor: what it may use can be bounded while it runs.
const groups = "/sys/fs/cgroup"

// HasLimits tells whether this machine has them: many have version 2 alone.
func HasLimits() bool {
	_, memory := os.Stat(groups + "/memory/memory.limit_in_bytes")
	_, processor := os.Stat(groups + "/cpu/cpu.cfs_quota_us")
	return memory == nil && processor == nil
}

func (n *Node) group(controller, file string) string {
	return filepath.Join(groups, controller, n.space, file)
}

// enterGroups comes before the process has any memory: that counts where it was asked for. Without control groups the limits alone fail.
func (n *Node) enterGroups(pid int) {
	for _, controller := range []string{"memory", "cpu"} {
		os.Mkdir(n.group(controller, ""), 0o755)
		os.WriteFile(n.group(controller, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0)
	}
}

// removeGroups waits until each group is empty, because a node's key process exits shortly after the node.
func (n *Node) removeGroups() {
	for _, controller := range []string{"memory", "cpu"} {
		await("empty control group of "+n.Name, patience, func() bool {
			return !errors.Is(os.Remove(n.group(controller, "")), syscall.EBUSY)
		})
	}
}

func (n *Node) limit(controller, file string, value int) error {
	err := os.WriteFile(n.group(controller, file), []byte(strconv.Itoa(value)), 0)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: this needs control groups of version 1; leave it out by -nemesis", err)
	}
	return err
}

// counted reads "NAME NUMBER" from a file of lines.
func (n *Node) counted(controller, file, name string) int {
	text, _ := os.ReadFile(n.group(controller, file))
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) == 2 && words[0] == name {
			count, _ := strconv.Atoi(words[1])
			return count
		}
	}
	return 0
}

const period = 100000 // of a CPU quota, in microseconds: the kernel's default

// LimitProcessor has the node use so many percent of one processor at most.
func (n *Node) LimitProcessor(percent int) (Undo, error) {
	before := n.counted("cpu", "cpu.stat", "nr_throttled")
	undo := func() (int, error) {
		return n.counted("cpu", "cpu.stat", "nr_throttled") - before, n.limit("cpu", "cpu.cfs_quota_us", -1)
	}
	return undo, n.limit("cpu", "cpu.cfs_quota_us", period*percent/100)
}

// StarveProcessor limits the node to 2% of a core. A fast CPU does the node's work within that limit. So if the kernel
// does not throttle the node in nine of the first ten periods, the limit drops to 0.5%.
func (n *Node) StarveProcessor() (Undo, error) {
	before := n.counted("cpu", "cpu.stat", "nr_throttled")
	unlimit, err := n.LimitProcessor(2)
	tightened := make(chan error, 1)
	time.AfterFunc(time.Second, func() {
		var err error
		if n.counted("cpu", "cpu.stat", "nr_throttled")-before < 9 {
			// The smallest quota is 1 ms, so the period must grow.
			err = errors.Join(n.limit("cpu", "cpu.cfs_period_us", 2*period),
				n.limit("cpu", "cpu.cfs_quota_us", period/100))
		}
		tightened <- err
	})
	return func() (int, error) {
		failure := <-tightened
		hits, err := unlimit()
		return hits, errors.Join(failure, err, n.limit("cpu", "cpu.cfs_period_us", period))
	}, err
}

// LimitMemory leaves the node less memory than it has: the kernel ends it as soon as it needs more.
func (n *Node) LimitMemory() (Undo, error) {
	before := n.counted("memory", "memory.oom_control", "oom_kill")
	undo := func() (int, error) {
		err := n.limit("memory", "memory.limit_in_bytes", -1)
		return n.counted("memory", "memory.oom_control", "oom_kill") - before, err
	}
	return undo, retry("limit the memory of "+n.Name, func() error {
		if err := n.limit("memory", "memory.force_empty", 0); err != nil { // what it can do without
			return err
		}
		text, err := os.ReadFile(n.group("memory", "memory.usage_in_bytes"))
		if err != nil {
			return err
		}
		used, err := strconv.Atoi(strings.TrimSpace(string(text)))
		if err != nil {
			return err
		}
		return n.limit("memory", "memory.limit_in_bytes", used+64<<10)
	})
}

// BusyLoop starts a process that competes with the nodes for a processor.
func BusyLoop() (Undo, error) {
	loop := exec.Command("sh", "-c", "while :; do :; done")
	return func() (int, error) {
		err := loop.Process.Kill()
		loop.Wait()
		return int(loop.ProcessState.UserTime().Milliseconds()), err
	}, startChild(loop)
}
