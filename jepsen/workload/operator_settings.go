// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"fmt"
	"slices"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

const (
	invalidSetting = "server.default_jwt_svid_ttl=soon"
	endpointBlock  = "server.federation.bundle_endpoint"
	takenPort      = "8443" // on some machines, where it passes the check, but makes the start fail
)

// changeSettings stores good or bad settings. The members continue the rollout during the next steps.
func changeSettings(o *operations, at string) task {
	values := pick(o.dice, [][]string{
		{fmt.Sprintf("server.default_jwt_svid_ttl=%ds", 200+o.steps)}, // needs restarts
		{fmt.Sprintf("history.keep=%dh", 100+o.steps)},
		{invalidSetting},
		{endpointBlock + ".port=" + takenPort},
	})
	o.settingsPending.Store(true)
	return o.cli(at, "", append([]string{"settings", "set"}, values...)...)
}

// repairSettings takes back the bad settings. The command succeeds only when all members have applied the others.
func (o *operations) repairSettings(at string) task {
	args := []string{"settings", "unset", endpointBlock, "-timeout", mustHappen.String()}
	return func() []command {
		c := o.run(at, "", cluster.CLI{Args: args})
		o.settingsPending.Store(c.Outcome != history.OK)
		return []command{c}
	}
}

func checkSettings(s step) []string {
	var wrong []string
	for _, c := range s.Commands {
		if slices.Contains(c.Args, invalidSetting) && c.Output != "" {
			wrong = append(wrong, "the cluster has stored "+invalidSetting)
		}
	}
	return wrong
}
