// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"fmt"
	"slices"
	"strings"

	"trefoil.example/jepsen/history"
)

// judgeRemovals: after the cluster has dropped a partner's CA, no read has that CA. The exception is a CA in an
// operator's command with an unknown outcome, because that command may take effect at any later time.
func judgeRemovals(ops []history.Op) (wrong []string) {
	removed, excused := map[string]history.Op{}, map[string]bool{}
	for _, op := range ops {
		if op.Kind == "remove" {
			removed[op.Key] = op
		}
		if op.Kind == "store" && op.Outcome == history.Unknown {
			for _, ca := range strings.Fields(op.Value) {
				excused[ca] = true
			}
		}
	}
	for _, read := range ops {
		if read.Kind != "read" || read.Outcome != history.OK {
			continue
		}
		for _, ca := range strings.Fields(read.Value) {
			if removal, found := removed[ca]; found && read.Begin > removal.End && !excused[ca] {
				text := fmt.Sprintf("the partner's CA %s returns after %q", ca, removal.Value)
				wrong = append(wrong, text)
			}
		}
	}
	slices.Sort(wrong)
	return slices.Compact(wrong)
}
