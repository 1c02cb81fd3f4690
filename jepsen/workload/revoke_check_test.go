// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"strings"
	"testing"
	"time"

	"trefoil.example/jepsen/history"
)

func TestRevocations(t *testing.T) {
	const revoked = "n2 bundle A, nested bundle A, n1 taint A, n1 revoke A, "
	for story, want := range map[string]string{
		revoked + "n2 bundle AB, nested x509 A, n2 bundle B, n2 x509 B": "",
		revoked + "n2 x509 A":                         "n2 signs below the revoked root A",
		revoked + "nested bundle B, nested bundle AB": "the revoked authority A returns at nested",
		"n1 x509 B, n2 bundle A":                      "n1 signs below B, which n2 lacks",
	} {
		var ops []history.Op
		for i, step := range strings.Split(story, ", ") {
			words, begin := strings.Fields(step), time.Duration(2*i)
			ops = append(ops, history.Op{Node: words[0], Kind: words[1], Key: words[2], Value: words[2],
				Outcome: history.OK, Begin: begin, End: begin + 1})
		}
		if got := strings.Join(judgeRevocations(ops), "; "); got != want {
			t.Errorf("%s: got %q, want %q", story, got, want)
		}
	}
}
