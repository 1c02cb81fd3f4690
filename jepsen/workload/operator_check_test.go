// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"strings"
	"testing"
	"time"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
	"trefoil.example/jepsen/nemesis"
)

// statusOf reads members such as "n1 n2 n4:spare". The default role is follower.
func statusOf(members string, problems ...cluster.Problem) cluster.Status {
	s := cluster.Status{Node: "n1", Leader: "n1", Quorum: true, Problems: problems}
	for _, member := range strings.Fields(members) {
		name, role, found := strings.Cut(member, ":")
		if !found {
			role = "follower"
		}
		s.Members = append(s.Members, cluster.Member{Name: name, Role: role, State: "up"})
	}
	return s
}

// The faults of these tests are in place from `faultTime` on.
const beforeFault, faultTime, afterFault = time.Second, 2 * time.Second, 3 * time.Second

func ran(line string, begin time.Duration, outcome history.Outcome, stderr string) []command {
	args := strings.Fields(line)
	return []command{{At: "n1", Target: targetOf(args, "n1"), Args: args, Begin: begin,
		Outcome: outcome, Error: stderr}}
}

// expectFinding checks that the history has one finding with that text, or none if the text is empty.
func expectFinding(t *testing.T, name string, op history.Op, want string) {
	t.Helper()
	got := checkOperations([]history.Op{op})
	if want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.Contains(got[0], want)) {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func TestOnlyAChangeBeforeTheFaultExcusesAnOutage(t *testing.T) {
	frozen := outage{Effect: nemesis.Down, Node: "n2", Since: faultTime}
	link := outage{Effect: nemesis.BadLink, Node: "n1", Other: "n2", Since: faultTime}
	const three, lost = "n1 n2 n3", "no write succeeds"
	for _, c := range []struct {
		name, before, after string
		fault               outage
		commands, open      []command
		want                string
	}{
		{"no command", three, three, frozen, nil, nil, lost},
		{"late removal", three, "n1 n2", frozen,
			ran("cluster remove n3", afterFault, history.OK, ""), nil, lost},
		{"late and unknown", three, three, frozen,
			ran("cluster demote n3", afterFault, history.Unknown, ""), nil, lost},
		{"early removal", three, "n1 n2", frozen,
			ran("cluster remove n3", beforeFault, history.OK, ""), nil, ""},
		{"still open", three, "n1 n2", frozen,
			nil, ran("cluster remove n3", beforeFault, history.Unknown, ""), ""},
		{"early refusal", three, three, frozen,
			ran("cluster remove n3", beforeFault, history.Failed, ""), nil, lost},
		{"faulty node removed", three, "n1 n3", frozen,
			ran("cluster remove n2", beforeFault, history.OK, ""), nil, lost},
		{"three voters left", three + " n4", three, frozen,
			ran("cluster remove n4", beforeFault, history.OK, ""), nil, lost},
		{"spare removed", three + " n4:spare", three, frozen,
			ran("cluster remove n4", beforeFault, history.OK, ""), nil, lost},
		{"faulty spare", "n1 n2:spare n3 n4", "n1 n2:spare n4", frozen,
			ran("cluster remove n3", beforeFault, history.OK, ""), nil, lost},
		{"early transfer", three, three, frozen,
			ran("cluster transfer n3", beforeFault, history.OK, ""), nil, lost},
		{"only the bad link left", three, "n1 n2", link,
			ran("cluster remove n3", beforeFault, history.OK, ""), nil, ""},
		{"a good link left", three, "n1 n3", link,
			ran("cluster remove n2", beforeFault, history.OK, ""), nil, lost},
		{"allowed to stop", three, three, frozen,
			ran("cluster wait -may-stop", afterFault, history.OK, ""), nil, lost},
	} {
		expectFinding(t, c.name, history.Op{Detail: step{Fault: c.fault, Before: statusOf(c.before),
			After: statusOf(c.after), Commands: c.commands, Open: c.open, Silent: []string{"n1"}}}, c.want)
	}
}

func TestRolesChangeOnlyWithACause(t *testing.T) {
	const three, unexplained = "n1 n2 n3", "no accepted command explains it"
	for _, c := range []struct {
		line          string
		outcome       history.Outcome
		before, after string
		end           time.Duration
		want          string
	}{
		{"cluster remove n3", history.Failed, three, three, 0, ""},
		{"cluster remove n3", history.Failed, three, "n1 n2", 0, unexplained},
		{"cluster remove n3", history.Failed, three, "n1 n2 n3:learner", 0, unexplained},
		{"cluster demote n3", history.Failed, three, "n1 n2 n3:signer", 0, unexplained},
		{"cluster promote n4", history.Failed, three + " n4:spare", three + " n4", 0, unexplained},
		{"cluster replace n2", history.Failed, three, "n1 n2:spare n3", 0, unexplained},
		{"cluster transfer n3", history.OK, three, "n1 n2", 0, unexplained},
		{"cluster transfer n3", history.OK, "n1:leader n2 n3", "n1 n2:candidate n3:leader", 0, ""},
		{"cluster remove n3", history.Unknown, three, "n1 n2 n3:learner", 0, ""},
		{"cluster remove n3", history.OK, three, three, 0, "n3 is voter after"},
		{"cluster remove n2", history.OK, three + " n4:spare", "n1 n3 n4", 0, ""},
		{"cluster replace n3", history.OK, three + " n4:spare", "n1 n2 n3:spare n4", 0, ""},
		{"cluster remove n3", history.Failed, three + " n4:learner", three + " n4", 0, ""},
		{"cluster remove n3", history.Failed, three + " n4:spare", "n1 n2:spare n3 n4", 2 * replaceAfter, ""},
		{"cluster replace n3", history.Failed, three, "n1 n2 n3:spare", 2 * replaceAfter, unexplained},
	} {
		expectFinding(t, c.line+" to "+c.after, history.Op{Detail: step{Before: statusOf(c.before),
			After: statusOf(c.after), Fault: outage{Effect: nemesis.Down, Node: "n2", Since: faultTime},
			Commands: ran(c.line, afterFault, c.outcome, ""), End: c.end}}, c.want)
	}
}

func TestAnswersNameTheFaultyNode(t *testing.T) {
	const transfer = "cluster transfer n2 -timeout 45s"
	reported := statusOf("n1 n2 n3", cluster.Problem{Code: "unreachable", Members: []string{"n2"}, Degrades: true})
	for _, c := range []struct {
		status   cluster.Status
		commands []command
		want     string
	}{
		{reported, ran(transfer, afterFault, history.Failed, "'n2' is unreachable"), ""},
		{reported, ran(transfer, afterFault, history.Unknown, "the deadline passed"), "must be refused"},
		{reported, ran(transfer, afterFault, history.Failed, "try again"), "must be refused"},
		{statusOf("n1 n2 n3"), ran(transfer, afterFault, history.Unknown, "the deadline passed"), ""},
		{reported, ran("ca rotate", afterFault, history.Unknown,
			"cannot activate the CA on n1: member 'n2' is not "+
				"responding; if n1 keeps failing, repair it, or stop it"), "stopping n1"},
		{reported, ran("ca rotate", afterFault, history.Unknown,
			"Activated on n1\nn2 is down. Start or remove it"), ""},
	} {
		expectFinding(t, c.commands[0].Error, history.Op{Detail: step{Before: c.status, After: c.status,
			Fault:    outage{Effect: nemesis.Down, Node: "n2", Since: faultTime},
			Commands: c.commands}}, c.want)
	}
}

func TestWorkloadsKeepValidSVIDs(t *testing.T) {
	expectFinding(t, "timeout", history.Op{Kind: "svid", Outcome: history.Unknown}, "")
	expectFinding(t, "invalid", history.Op{Kind: "svid", Outcome: history.Failed}, "no valid X509-SVID")
	expectFinding(t, "renewed", history.Op{Detail: awaited{When: "after the fault"}}, "")
	expectFinding(t, "not renewed", history.Op{Detail: awaited{"after the fault", "no new SVID"}}, "no new SVID")
}

func TestHealthAfterTheFaults(t *testing.T) {
	const three = "n1 n2 n3"
	down := statusOf(three)
	down.Members[1].State = "unreachable"
	for name, c := range map[string]struct {
		second  cluster.Status
		healthy bool
	}{
		"healthy":      {statusOf(three), true},
		"busy machine": {statusOf(three, cluster.Problem{Code: "slow_cpu", Degrades: true}), true},
		"advice":       {statusOf(three, cluster.Problem{Code: "orphaned_authority"}), true},
		"degraded":     {statusOf(three, cluster.Problem{Code: "state_differs", Degrades: true}), false},
		"no answer":    {cluster.Status{}, false},
		"member down":  {down, false},
		"learner":      {statusOf("n1 n2 n3:learner"), false},
		"other role":   {statusOf("n1 n2 n3:spare"), false},
	} {
		if why := unhealthy([]cluster.Status{statusOf(three), c.second}, true); (len(why) == 0) != c.healthy {
			t.Errorf("%s: got %q", name, why)
		}
	}
}

func TestCommandsInRemedies(t *testing.T) {
	for remedy, want := range map[string]string{
		"Start n2. If it is lost, run `trefoil cluster remove n2 -revoke`.": "cluster remove n2 -revoke",
		"trefoil ca taint -id a\ntrefoil ca revoke -id a     # later":       "ca taint -id a|ca revoke -id a",
		"Do not run `trefoil cluster recover`. Run `trefoil status` on n1.": "status",
		"Check its network.": "",
	} {
		var got []string
		for _, args := range commandsIn(remedy) {
			got = append(got, strings.Join(args, " "))
		}
		if strings.Join(got, "|") != want {
			t.Errorf("%q: got %q, want %q", remedy, got, want)
		}
	}
}

func TestAdviceIsSafeToFollow(t *testing.T) {
	const recovery, hasLeader = "If they are lost, run `trefoil cluster recover`.", "it has contact with a leader"
	refusal := ran("cluster remove n2", afterFault, history.Failed, "no quorum")[0]
	for _, c := range []struct {
		about, remedy, asked string
		refused              []command
		want                 string
	}{
		{"n2", "If it is lost, run `trefoil cluster remove n2 -revoke`.", "", nil, ""},
		{"n2", "Repair it, or stop it.", "", nil, ""},
		{"n2", "Do not stop n1.", "", nil, ""},
		{"n3", "If it is lost, run `trefoil cluster remove n3 -revoke`.", "", nil, "healthy member n3"},
		{"n3", "Repair it, or stop it.", "", nil, "healthy member n3"},
		{"n2", "If n1 keeps failing, stop it.", "", nil, "healthy member n1"},
		{"n2", "Stop this node.", "", nil, "healthy member n1"},
		{"n2", "Run `trefoil cluster leave`.", "", nil, "healthy member n1"},
		{"", recovery, "it has no contact with a leader", nil, ""},
		{"", recovery, hasLeader, nil, "advises a recovery"},
		{"", "This node is cut off. Do not run `trefoil cluster recover`.", hasLeader, nil, ""},
		{"n2", "", "", []command{refusal}, ""},
		{"n2", "", "", []command{refusal, refusal}, "refuses the advice"},
	} {
		status := statusOf("n1 n2 n3", cluster.Problem{Members: strings.Fields(c.about), Remedy: c.remedy})
		status.Members[2].Asked = c.asked
		r := reading{Status: status, Healthy: []string{"n1", "n3"}, Refused: c.refused}
		expectFinding(t, c.remedy, history.Op{Detail: r}, c.want)
	}
}
