// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// LogTime is the format of the time at the start of each line in a node's log: when the harness read the line.
const LogTime = "2006-01-02T15:04:05.000Z"

// logPipe carries a node's output to its log file through a blocking pipe, as a container runtime does.
type logPipe struct {
	stopped sync.Mutex // held while the reader is stopped
}

func (n *Node) LogFile() string { return n.dir + "/log" }

// open returns the writing end of a new pipe. The reader stops when all writers have closed that end.
func (p *logPipe) open(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	go p.copy(file, os.NewFile(uintptr(ends[0]), "log pipe"))
	return os.NewFile(uintptr(ends[1]), "log pipe"), nil
}

func (p *logPipe) copy(file, pipe *os.File) {
	defer file.Close()
	defer pipe.Close()
	for lines := bufio.NewReader(pipe); ; {
		line, err := lines.ReadBytes('\n')
		p.stopped.Lock()
		p.stopped.Unlock()
		if line = bytes.TrimSuffix(line, []byte("\n")); len(line) > 0 { // StopLogReader writes empty lines
			fmt.Fprintf(file, "%s %s\n", time.Now().UTC().Format(LogTime), line)
		}
		if err != nil {
			return
		}
	}
}

// StopLogReader stops reading the node's output and fills the pipe, so the node's next write to it blocks.
// Undo counts the bytes that filled the pipe.
func (n *Node) StopLogReader() (Undo, error) {
	n.lock.Lock()
	defer n.lock.Unlock()
	if n.process == nil {
		return nil, fmt.Errorf("%s does not run", n.Name)
	}
	// Opening the pipe again gives a non-blocking descriptor, and leaves the node's descriptor blocking.
	path := fmt.Sprintf("/proc/%d/fd/1", n.process.Process.Pid)
	pipe, err := unix.Open(path, unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot open the log pipe of %s: %w", n.Name, err)
	}
	defer unix.Close(pipe)
	n.log.stopped.Lock()
	filled := fillPipe(pipe)
	// The reader takes one more buffer before it stops.
	for end := time.Now().Add(200 * time.Millisecond); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		filled += fillPipe(pipe)
	}
	return func() (int, error) {
		n.log.stopped.Unlock()
		return filled, nil
	}, nil
}

func fillPipe(pipe int) (filled int) {
	for _, size := range []int{4096, 1} {
		for lines := bytes.Repeat([]byte("\n"), size); ; {
			written, err := unix.Write(pipe, lines)
			if err != nil {
				break
			}
			filled += written
		}
	}
	return filled
}
