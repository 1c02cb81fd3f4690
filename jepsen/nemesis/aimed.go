// SPDX-License-Identifier: Apache-2.0

package nemesis

import "trefoil.example/jepsen/cluster"

// Effect is what an aimed fault does to its target.
type Effect string

const (
	Down    Effect = "down"     // the node answers nobody
	Stalled Effect = "stalled"  // the node cannot write its Raft log
	CutOff  Effect = "cut off"  // the node cannot exchange Raft messages, but agents reach it
	BadLink Effect = "bad link" // the node and Others[0] cannot reach each other
)

// Aimed is a fault for a workload that changes the members, and so must choose the target itself. When Inject returns,
// the target cannot confirm any further log entry. A slow or lossy node can, so no such fault is here.
type Aimed struct {
	Inject   func(t Target) (cluster.Undo, error)
	Effect   Effect
	Lasting  bool // the node never returns
	ReachAPI bool // the node can still ask the other members at their API ports
}

// AimedKinds are the aimed faults by name.
var AimedKinds = map[string]Aimed{
	"kill":         {Inject: killOnly, Effect: Down},
	"lost":         {Inject: killOnly, Effect: Down, Lasting: true},
	"freeze":       {Inject: freezeAllThreads, Effect: Down},
	"sync-hangs":   {Inject: disk(cluster.SyncHangs), Effect: Stalled},
	"disk-frozen":  {Inject: freezeDisk, Effect: Stalled},
	"isolated":     {Inject: links(lose(100)), Effect: CutOff},
	"peer-port":    {Inject: links((*cluster.Node).BlockPeerPort), Effect: CutOff, ReachAPI: true},
	"send-only":    {Inject: sendOnly, Effect: CutOff},
	"receive-only": {Inject: receiveOnly, Effect: CutOff},
	"link-cut":     {Inject: oneLink(lose(100)), Effect: BadLink},
}

// killOnly leaves the restart to the workload, which may have removed the member by then.
func killOnly(t Target) (cluster.Undo, error) {
	t.Node.Kill()
	return func() (int, error) { return 1, nil }, nil
}

func freezeAllThreads(t Target) (cluster.Undo, error) {
	return func() (int, error) {
		t.Node.Resume()
		return 1, nil
	}, t.Node.Freeze()
}
