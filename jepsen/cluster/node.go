// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Node is one server. Its methods may be called from any goroutine.
type Node struct {
	Name, Host, Socket string

	cluster                   *Cluster
	log                       logPipe
	server, dir, tools, space string
	upstream                  string // the UpstreamAuthority of a nested server
	env                       []string
	lock                      sync.Mutex
	process                   *exec.Cmd
	ended                     chan struct{} // closed when the process has ended
}

// Start runs the node, and returns when it answers. One that runs goes on.
func (n *Node) Start(flags ...string) error {
	n.lock.Lock()
	defer n.lock.Unlock()
	if n.process != nil {
		return nil
	}
	if err := n.launch(flags...); err != nil {
		return err
	}
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		select {
		case <-n.ended:
			n.process = nil
			return fmt.Errorf("%s has ended at its start: see %s/log", n.Name, n.dir)
		default:
		}
		if n.answers() {
			return nil
		}
	}
	return fmt.Errorf("%s does not answer: see %s/log", n.Name, n.dir)
}

const faultFlag = "-allowFaultInjection"

// launch starts the process and does not wait for it. The caller holds the lock.
func (n *Node) launch(flags ...string) error {
	output, err := n.log.open(n.LogFile())
	if err != nil {
		return err
	}
	defer output.Close()
	args := []string{n.server, "run", "-config", n.dir + "/server.conf"}
	if n.cluster.options.Etcd {
		args = n.etcdCommand()
	} else if n.cluster.options.ShortLog {
		args = append([]string{n.server, faultFlag}, args[1:]...)
	}
	process := n.inside(append(args, flags...)...)
	process.Stdout, process.Stderr = output, output
	return n.run(process)
}

func (n *Node) answers() bool {
	if n.cluster.options.Etcd {
		return n.listens()
	}
	_, err := n.Command("healthcheck")
	return err == nil
}

// starts are made by a thread that lasts as long as this process: what it has started is killed when it ends.
var starts = make(chan func())

func init() {
	go func() {
		runtime.LockOSThread()
		for start := range starts {
			start()
		}
	}()
}

// startChild starts a process that cannot outlive the harness.
func startChild(process *exec.Cmd) error {
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	starts <- func() { started <- process.Start() }
	return <-started
}

func (n *Node) run(process *exec.Cmd) error {
	if err := startChild(process); err != nil {
		return err
	}
	n.enterGroups(process.Process.Pid)
	n.process, n.ended = process, make(chan struct{})
	go func(ended chan struct{}) {
		process.Wait()
		close(ended)
	}(n.ended)
	return nil
}

// Kill ends it as a power cut of the process would. Without effect on one that is down.
func (n *Node) Kill() {
	n.lock.Lock()
	defer n.lock.Unlock()
	n.end()
}

func (n *Node) end() {
	if n.process == nil {
		return
	}
	mounts := fmt.Sprintf("/proc/%d/ns/mnt", n.serverPid())
	n.signalServer(syscall.SIGKILL)
	<-n.ended
	await("the server process of "+n.Name+" exits", 10*time.Second, func() bool {
		_, err := os.Stat(mounts)
		return err != nil
	})
	n.process = nil
}

// Stop ends it as an administrator does.
func (n *Node) Stop(within time.Duration) error {
	process := n.process
	n.signal(syscall.SIGTERM)
	if !n.Ends(within) {
		return fmt.Errorf("%s has not stopped within %v of SIGTERM", n.Name, within)
	}
	if how := process.ProcessState; !how.Success() {
		return fmt.Errorf("%s has not stopped as it should: %v", n.Name, how)
	}
	return nil
}

// Crashed tells whether it has ended by itself.
func (n *Node) Crashed() bool {
	n.lock.Lock()
	defer n.lock.Unlock()
	if n.process == nil {
		return false
	}
	select {
	case <-n.ended:
		return true
	default:
		return false
	}
}

// Runs reports whether the node has a process that has not exited. A frozen process counts.
func (n *Node) Runs() bool {
	n.lock.Lock()
	started := n.process != nil
	n.lock.Unlock()
	return started && !n.Crashed()
}

// Ends waits until the process has ended by itself, and takes notice of it.
func (n *Node) Ends(within time.Duration) bool {
	if await(n.Name+" ends", within, n.Crashed) != nil {
		return false
	}
	n.Kill()
	return true
}

// serverPid returns the server process below the monitor, or the main process if there is none.
func (n *Node) serverPid() int {
	main := n.process.Process.Pid
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", main, main))
	for _, child := range strings.Fields(string(children)) {
		if name, _ := os.ReadFile("/proc/" + child + "/comm"); string(name) == "trefoil-server\n" {
			pid, _ := strconv.Atoi(child)
			return pid
		}
	}
	return main
}

// signalServer also signals the server process, because the monitor cannot pass on SIGSTOP or SIGKILL at once.
func (n *Node) signalServer(s syscall.Signal) error {
	server := n.serverPid()
	err := n.process.Process.Signal(s)
	if err == nil && server != n.process.Process.Pid {
		syscall.Kill(server, s)
	}
	return err
}

func (n *Node) signal(s syscall.Signal) {
	n.lock.Lock()
	defer n.lock.Unlock()
	if n.process != nil {
		n.signalServer(s)
	}
}

func (n *Node) Pause()  { n.signal(syscall.SIGSTOP) }
func (n *Node) Resume() { n.signal(syscall.SIGCONT) }

// Freeze is like Pause, but returns only when all threads have stopped.
func (n *Node) Freeze() error {
	n.lock.Lock()
	defer n.lock.Unlock()
	if n.process == nil {
		return fmt.Errorf("%s does not run", n.Name)
	}
	return n.freeze()
}

// Command runs one of the product's commands at this node.
func (n *Node) Command(args ...string) (string, error) {
	out, err := exec.Command("timeout", append([]string{"5", n.server}, append(args, "-socketPath", n.Socket)...)...).Output()
	var failed *exec.ExitError
	if errors.As(err, &failed) {
		return "", fmt.Errorf("%s at %s: %w: %s", strings.Join(args, " "), n.Name, err, strings.TrimSpace(string(failed.Stderr)))
	}
	return string(out), err
}

func (n *Node) Status() (Status, error) {
	var s Status
	out, err := n.Command("cluster", "status", "-output", "json")
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal([]byte(out), &s)
}
