// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// openVolume opens the root of a running node's file system. It refuses any other file system: before the node has
// mounted its disk, the same path leads to the machine's own disk, which must never be frozen.
func (n *Node) openVolume() (*os.File, error) {
	n.lock.Lock()
	defer n.lock.Unlock()
	root, err := os.Open(n.mounted(n.disk()))
	if err != nil {
		return nil, fmt.Errorf("the disk of %s is not mounted: %w", n.Name, err)
	}
	var inside, outside unix.Stat_t
	err = errors.Join(unix.Fstat(int(root.Fd()), &inside), unix.Stat(n.disk(), &outside))
	if err == nil && inside.Dev == outside.Dev {
		err = fmt.Errorf("the disk of %s is not mounted", n.Name)
	}
	if err != nil {
		root.Close()
		return nil, err
	}
	return root, nil
}

// freezeVolume blocks all changes to a file system. A process that waits for a frozen file system cannot be killed,
// so a process in a session of its own does the thawing. It also thaws when the harness is killed.
func freezeVolume(root *os.File) (thaw func() error, err error) {
	const script = "fsfreeze -f /dev/fd/3 || exit; trap '' PIPE; echo; read _; fsfreeze -u /dev/fd/3"
	holder := exec.Command("sh", "-c", script)
	holder.ExtraFiles, holder.Stderr = []*os.File{root}, os.Stderr
	holder.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if thaw, err = startHolder(holder); err != nil {
		return nil, fmt.Errorf("cannot freeze %s: %w", root.Name(), err)
	}
	return thaw, nil
}

// blockOpens makes each open of a file in a file system wait for a permission that never comes, until the returned
// descriptor is closed.
func blockOpens(root *os.File) (int, error) {
	group, err := unix.FanotifyInit(unix.FAN_CLASS_CONTENT|unix.FAN_CLOEXEC, unix.O_RDONLY)
	if err != nil {
		return -1, fmt.Errorf("fanotify: %w", err)
	}
	const flags = unix.FAN_MARK_ADD | unix.FAN_MARK_FILESYSTEM
	if err := unix.FanotifyMark(group, flags, unix.FAN_OPEN_PERM, int(root.Fd()), "."); err != nil {
		unix.Close(group)
		return -1, fmt.Errorf("fanotify: %w", err)
	}
	return group, nil
}

// FreezeDisk makes the node's file operations hang: the kernel blocks changes and opens, and the shim blocks syncs and
// reads, which a frozen file system would still answer.
func (n *Node) FreezeDisk() (Undo, error) {
	root, err := n.openVolume()
	if err != nil {
		return nil, err
	}
	defer root.Close()
	thaw, err := freezeVolume(root)
	if err != nil {
		return nil, err
	}
	group, err := blockOpens(root)
	if err != nil {
		return nil, errors.Join(err, thaw())
	}
	undo := func() (int, error) { return 1, errors.Join(unix.Close(group), thaw(), n.SetDisk(DiskWhole)) }
	if err := n.SetDisk(allHangs); err != nil {
		undo()
		return nil, err
	}
	return undo, nil
}

func (n *Node) volumeSnapshot() string { return n.dir + "/snapshot.img" }

// SnapshotVolume copies the disk of a running node, as a volume snapshot does.
func (n *Node) SnapshotVolume() error {
	root, err := n.openVolume()
	if err != nil {
		return err
	}
	defer root.Close()
	thaw, err := freezeVolume(root)
	if err != nil {
		return err
	}
	_, err = command("cp", "--sparse=always", n.disk()+".img", n.volumeSnapshot())
	return errors.Join(err, thaw())
}

// RestoreVolume kills the node and starts it from the last SnapshotVolume. It does not wait until the node serves.
func (n *Node) RestoreVolume() error {
	n.lock.Lock()
	defer n.lock.Unlock()
	n.end()
	if err := os.Rename(n.volumeSnapshot(), n.disk()+".img"); err != nil {
		return err
	}
	return n.launch()
}

// StartClone starts the last SnapshotVolume of a node on another machine, under the same name. Undo kills the clone.
func (c *Cluster) StartClone(original *Node) (Undo, error) {
	if c.clone == nil {
		clone, err := c.extraNode("", "clone", "10.77.0.101")
		if err != nil {
			return nil, err
		}
		c.clone = clone
	}
	clone := c.clone
	clone.lock.Lock()
	defer clone.lock.Unlock()
	clone.Name, clone.server = original.Name, original.server
	err := errors.Join(os.MkdirAll(clone.disk(), 0o700), os.Rename(original.volumeSnapshot(), clone.disk()+".img"),
		clone.configure(), clone.SetDisk(DiskWhole), clone.SetClock(0))
	if err != nil {
		return nil, err
	}
	before := fileSize(clone.LogFile())
	return func() (int, error) {
		clone.Kill()
		return int(fileSize(clone.LogFile()) - before), nil
	}, clone.launch()
}

func fileSize(path string) int64 {
	file, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return file.Size()
}
