// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

const cliLimit = time.Minute // then a command is killed, whatever its own timeout is

// CLI is a command of the product that runs on an operator's machine, which reaches all nodes.
type CLI struct {
	Args  []string
	Input string

	Signal      os.Signal // if set, the command gets this signal after SignalAfter
	SignalAfter time.Duration
	InterruptIf func() bool // if set, it is polled, and the command gets SIGINT when it returns true
}

// Exit is the result of a CLI.
type Exit struct {
	Code           int       // -1 if a signal ended the command
	Signal         os.Signal // that signal
	Stdout, Stderr string
}

// APIAddress is the node's value for the flag -server.
func (n *Node) APIAddress() string { return net.JoinHostPort(n.Host, apiPort) }

// Dir is the directory of the test's files.
func (c *Cluster) Dir() string { return c.Nodes[0].tools }

// Run runs the command to its end. It returns an error only if the command cannot start.
func (c *Cluster) Run(cli CLI) (Exit, error) {
	var stdout, stderr bytes.Buffer
	process := exec.Command(c.Nodes[0].server, cli.Args...)
	process.Env = []string{"HOME=" + c.Dir()} // the user's contexts and variables name other clusters
	process.Stdin, process.Stdout, process.Stderr = strings.NewReader(cli.Input), &stdout, &stderr
	if err := c.inHub(process.Start); err != nil {
		return Exit{}, err
	}
	defer time.AfterFunc(cliLimit, func() { process.Process.Kill() }).Stop()
	if cli.Signal != nil {
		defer time.AfterFunc(cli.SignalAfter, func() { process.Process.Signal(cli.Signal) }).Stop()
	}
	if cli.InterruptIf != nil {
		defer interruptIf(process.Process, cli.InterruptIf)()
	}
	if err := process.Wait(); process.ProcessState == nil {
		return Exit{}, err
	}
	exit := Exit{Code: process.ProcessState.ExitCode(), Stdout: stdout.String()}
	exit.Stderr = strings.TrimSpace(stderr.String())
	if status := process.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		exit.Signal = status.Signal()
	}
	return exit, nil
}

// interruptIf polls in the background. The returned function stops the polling, and waits for its last call.
func interruptIf(process *os.Process, is func() bool) (stop func()) {
	exited := make(chan struct{})
	var polling sync.WaitGroup
	polling.Go(func() {
		for {
			select {
			case <-exited:
				return
			case <-time.After(500 * time.Millisecond):
				if is() {
					process.Signal(os.Interrupt)
					return
				}
			}
		}
	})
	return func() {
		close(exited)
		polling.Wait()
	}
}
