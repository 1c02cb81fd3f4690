// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"io"
	"os"
	"os/exec"
	"testing"
)

// A power cut that loses nothing would prove nothing: what was not synced has to be gone, what was has to be there.
func TestPowerCutLosesWhatWasNotSynced(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can mount")
	}
	c := &Cluster{spaces: newSpaces()}
	n := c.newNode("n1", "10.77.0.1", "", t.TempDir()+"/n1")
	n.env, c.Nodes = append(os.Environ(), "SHIMS="), []*Node{n}
	defer c.Close()
	if err := c.wire(); err != nil {
		t.Fatal(err)
	}
	if err := n.makeDisk(); err != nil {
		t.Fatal(err)
	}
	writer := n.inside("sh", "-c", `cd "$0" && echo kept > synced && sync synced . && echo gone > unsynced && echo more >> synced && echo ready && exec sleep 60`, n.disk())
	out, err := writer.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := n.run(writer); err != nil {
		t.Fatal(err)
	}
	if said, err := io.ReadAll(io.LimitReader(out, 5)); string(said) != "ready" {
		t.Fatalf("the writer said %q: %v", said, err)
	}
	if err := n.CutPower(); err != nil {
		t.Fatal(err)
	}
	left, err := n.inside("sh", "-c", `cd "$0" && echo * && cat synced`, n.disk()).CombinedOutput()
	if want := "lost+found synced\nkept\n"; err != nil || string(left) != want {
		t.Errorf("after the power cut there is %q (%v) in place of %q", left, err, want)
	}
}

// Freezing the wrong file system would stop the machine. This test only opens the volume, and freezes nothing.
func TestOnlyAMountedVolumeOpens(t *testing.T) {
	n := (&Cluster{}).newNode("n1", "10.77.0.1", "", t.TempDir())
	if err := os.Mkdir(n.disk(), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := n.openVolume(); err == nil {
		t.Error("the volume of a node that does not run was opened")
	}
	n.process = &exec.Cmd{Process: &os.Process{Pid: os.Getpid()}} // a process that has mounted nothing
	if _, err := n.openVolume(); err == nil {
		t.Error("the machine's own file system was opened as a node's volume")
	}
}
