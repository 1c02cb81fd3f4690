// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bufio"
	"errors"
	"os/exec"
)

// startHolder starts a process that keeps a fault in place, and waits for the line that it prints when it is ready.
// The process must exit when its standard input closes, so that the fault also disappears if the harness is killed.
func startHolder(holder *exec.Cmd) (release func() error, err error) {
	in, err := holder.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := holder.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := holder.Start(); err != nil {
		return nil, err
	}
	release = func() error { return errors.Join(in.Close(), holder.Wait()) }
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		return nil, errors.Join(err, release())
	}
	return release, nil
}
