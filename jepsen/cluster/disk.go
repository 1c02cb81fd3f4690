// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

// A node's disk is a file system in a file. It is mounted where the node's process alone sees it, and so is gone with the process, however that
// ends: nothing is left to unmount. Without barriers what is synced goes as far as the file: no power cut of ours takes more than the mount.
const mountAndRun = `{ [ -z "$RESOLV_CONF" ] || mount --bind "$RESOLV_CONF" /etc/resolv.conf; } &&
mount -o loop,discard,barrier=0,errors=remount-ro "$0.img" "$0" && exec env LD_PRELOAD="$SHIMS" "$@"`

const diskBytes = 4 << 30 // only what is written takes room

func (n *Node) disk() string { return n.dir + "/disk" }

func (n *Node) makeDisk() error {
	if err := os.MkdirAll(n.disk(), 0o700); err != nil {
		return err
	}
	image := n.disk() + ".img"
	// The old file system stays mounted until the key process has exited, and would write into a reused file.
	if err := os.RemoveAll(image); err != nil {
		return err
	}
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		return err
	}
	if err := os.Truncate(image, diskBytes); err != nil {
		return err
	}
	_, err := command("mkfs.ext4", "-q", "-F", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1", image)
	return err
}

// inside is a command that runs in the node's network, with its disk, and can be made to suffer. Each step becomes the next one: the process id stays.
func (n *Node) inside(args ...string) *exec.Cmd {
	run := exec.Command("ip", append([]string{"netns", "exec", n.space, "sh", "-c", mountAndRun, n.disk()}, args...)...)
	run.Env = n.env
	return run
}

// mounted is the way to a file on the disk of a node that runs. Under the lock.
func (n *Node) mounted(path string) string {
	if n.process == nil {
		return "/proc/none"
	}
	return fmt.Sprintf("/proc/%d/root%s", n.process.Process.Pid, path)
}

// stopDisk has the file system forget at once what is not on the disk, and fail from then on.
func stopDisk(path string) error {
	const shutdown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	how := uint32(withoutFlush)
	if _, _, failed := syscall.Syscall(syscall.SYS_IOCTL, dir.Fd(), shutdown, uintptr(unsafe.Pointer(&how))); failed != 0 {
		return fmt.Errorf("cannot shut down %s: %w", path, failed)
	}
	return nil
}

// CutPower ends the node, and takes from its disk all that was not synced.
func (n *Node) CutPower() error {
	n.lock.Lock()
	defer n.lock.Unlock()
	if n.process == nil {
		return nil
	}
	err := n.freeze() // without power nobody sees the disk fail, or tells of it
	if err == nil {
		err = stopDisk(n.mounted(n.disk()))
	}
	n.end()
	return err
}

// freeze returns when no thread of the process runs any more.
func (n *Node) freeze() error {
	if err := n.signalServer(syscall.SIGSTOP); err != nil {
		return err
	}
	return await("all threads of "+n.Name+" stand still", 10*time.Second, func() bool {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", n.serverPid()))
		for _, thread := range threads {
			text, err := os.ReadFile(thread)
			if _, state, _ := strings.Cut(string(text), ") "); err == nil && !strings.HasPrefix(state, "T") {
				return false
			}
		}
		return true
	})
}

// LoseDisk has all that the node does with its files fail from now on, until it is started again.
func (n *Node) LoseDisk() error {
	n.lock.Lock()
	defer n.lock.Unlock()
	return stopDisk(n.mounted(n.disk()))
}

// LockDisk has the kernel find an error on the node's disk: it can be read, and not written any more, until the node is started again.
func (n *Node) LockDisk() error {
	n.lock.Lock()
	defer n.lock.Unlock()
	var disk syscall.Stat_t
	if err := syscall.Stat(n.mounted(n.disk()), &disk); err != nil {
		return err
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", disk.Dev>>8&0xfff, disk.Dev&0xff|disk.Dev>>12&^0xff))
	if err != nil {
		return err
	}
	return os.WriteFile("/sys/fs/ext4/"+filepath.Base(device)+"/trigger_fs_error", []byte("a test"), 0)
}

func (n *Node) balloon() string { return n.disk() + "/balloon" }

// FillDisk leaves no room on the node's disk.
func (n *Node) FillDisk() error {
	n.lock.Lock()
	defer n.lock.Unlock()
	file, err := os.Create(n.mounted(n.balloon()))
	if err != nil {
		return err
	}
	defer file.Close()
	at := int64(0)
	for piece := int64(diskBytes); piece >= 4096; {
		if err = syscall.Fallocate(int(file.Fd()), 0, at, piece); err == nil {
			at += piece
		} else if errors.Is(err, syscall.ENOSPC) {
			piece /= 2
		} else if !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
	return nil
}

// FreeDisk ends that, also if the node has ended.
func (n *Node) FreeDisk() error {
	n.lock.Lock()
	defer n.lock.Unlock()
	failed := os.Remove(n.mounted(n.balloon()))
	if failed == nil {
		return nil
	}
	select {
	case <-n.ended:
	case <-time.After(5 * time.Second):
		return failed
	}
	out, err := n.inside("rm", "-f", n.balloon()).CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot free the disk of %s: %w: %s", n.Name, err, out)
	}
	return nil
}
