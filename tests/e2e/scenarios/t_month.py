# SPDX-License-Identifier: Apache-2.0
"""A month of ordinary life raises no problem and no alert.

The clocks skip the quiet stretches, and stop every third day and at each scheduled preparation and activation of a CA.
To the servers, a skip looks like a suspended machine. The agents cannot renew during a skip, so they enroll again."""
import base64
import calendar
import json
import random
import re
import time

from caller_rights import Clock
from cluster import Cluster
from lib import ROOT, TD, check, peer_tool, test, tool, until
from metrics import scrape
from problems import status
from simulated_agents import connect

HOUR, DAY = 3600, 24 * 3600
LATEST_S = 9  # a server checks its schedule every 10 s
SCRAPE_S, QUIET_SCRAPES = 300, 4  # a quiet page lasts as long as any rule waits
RULES = ROOT + "/deploy/alerts.yml"
MACHINES = "web1", "web2", "db"
AFTER_SKIP = {"agents_missing", "out_of_service"}
DURING_RESTART = {"unreachable", "link_down", "not_following", "lagging", "out_of_service", "no_quorum",
                  "asked_for_leader", "api_unreachable"}


class Recording:
    """The metrics pages on a timeline without the skips. Timestamps keep their distance from the present."""

    def __init__(self):
        with open(RULES) as f:
            self.names = set(re.findall(r"\btrefoil_\w+", f.read()))
        self.series, self.length = {}, 0

    def add(self, nodes, now, scrapes):
        for node in nodes:
            for (name, labels), value in scrape(node.metrics_port).items():
                if name not in self.names:
                    continue
                labels = ",".join(filter(None, [labels, 'instance="%s"' % node.name]))
                is_time = value > 0 and re.search("_(timestamp|not_after|not_before)_seconds$", name)
                samples = self.series.setdefault("%s{%s}" % (name, labels), {})
                for i in range(self.length, self.length + scrapes):
                    samples[i] = value - now + i * SCRAPE_S if is_time else value
        self.length += scrapes

    def values(self, samples):
        first, last = min(samples), max(samples)
        words = ["%f" % samples[i] if i in samples else "stale" for i in range(first, last + 2)]
        return " ".join(["_"] * first + words)

    def expect_no_alert(self, w, promtool):
        end = "%ds" % ((self.length - 1) * SCRAPE_S)
        fired = 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[%s]))' % end
        case = {"interval": "%ds" % SCRAPE_S,
                "input_series": [{"series": name, "values": self.values(s)} for name, s in self.series.items()],
                "promql_expr_test": [{"expr": fired, "eval_time": end, "exp_samples": []}]}
        tests = {"rule_files": [RULES], "evaluation_interval": case["interval"], "tests": [case]}
        tool(promtool, "test", "rules", w.write("month.yml", json.dumps(tests)))


class Life:
    def __init__(self, w, ttl, timers):
        self.w, self.ttl, self.dice = w, ttl, random.Random(ttl)
        self.clock, self.ahead, self.recording = Clock(w), 0, Recording()
        env = dict(self.clock.env, FAULTCLOCK_SUSPENDS="1",
                   TREFOIL_SET="agents.census_ms=200,agents.missing_ms=200" + timers)
        self.cluster = Cluster(w, 3, server='ca_ttl = "%ds"' % ttl if ttl != DAY else "", env=env, metrics=True,
                               steady=True, log="INFO")
        self.nodes, self.agents = self.cluster.nodes, []
        self.csr, self.key = w.csr("agent")
        for node in self.nodes:
            node.await_own_authorities()
        self.settle(DURING_RESTART)

    def now(self):
        return time.time() + self.ahead

    def set_clock(self, when):
        self.ahead = max(self.ahead, int(when - time.time()))
        self.clock.set(self.ahead)

    def look(self, node, allowed=()):
        report = status(node)
        unexpected = [p for p in report["problems"] if p["code"] not in allowed]
        check(not unexpected, "day %.2f, %s: %s" % (self.ahead / DAY, node.name, unexpected))
        return report

    def settle(self, allowed):
        for node in self.nodes:
            until("%s has no problem" % node.name, lambda: not self.look(node, allowed)["problems"], 60)

    def enroll(self, name):
        """Returns the agent's credentials, its node and its connection."""
        node = self.dice.choice(self.nodes)
        alias = {"agent_id": {"trust_domain": TD, "path": "/host/" + name}} if name else {}
        token = node.call("Agent.CreateJoinToken", {"ttl": 600, **alias})["value"]
        params = {"data": {"type": "join_token", "payload": base64.b64encode(token.encode()).decode()},
                  "params": {"csr": self.csr}}
        chain = node.call("Agent.AttestAgent", {"params": params}, "tcp")["result"]["svid"]["cert_chain"]
        who = self.w.save_chain("agent%d" % len(self.agents), chain), self.key
        return who, node, connect(node, who)

    def skip_to(self, when):
        """Afterward, the autoscaler adds some machines, and removes some of them again."""
        self.set_clock(when)
        for node in self.nodes:
            until("%s serves" % node.name, lambda: self.serves(node), 60)
        old, self.agents = self.agents, []
        for name in MACHINES + (None,) * self.dice.randint(0, 4):
            self.agents.append(self.enroll(name))
        for _, _, link in old:
            link.close()
        self.settle(AFTER_SKIP)
        for _ in range(self.dice.randint(0, len(self.agents) - len(MACHINES))):
            self.agents.pop()[2].close()

    def serves(self, node):
        """The server's own SVID has expired during the skip, too."""
        return min(node.gauges("trefoil_server_svid_not_after_seconds")) > self.now() + 120 and node.listens()

    def restart(self, node):
        others = [n for n in self.nodes if n is not node]
        for i, (who, server, link) in enumerate(self.agents):
            if server is node:
                self.agents[i] = who, others[0], connect(others[0], who)
                link.close()
        node.stop()
        self.look(others[0], DURING_RESTART)
        self.recording.add(others, self.now(), 1)
        node.start()
        self.settle(DURING_RESTART)

    def steps(self, report):
        """When each member prepares or activates its next CA, by the documented schedule."""
        due = {}
        for ca in report["cas"]:
            expires = calendar.timegm(time.strptime(ca["expires_at"], "%Y-%m-%dT%H:%M:%SZ"))
            left = min(self.ttl // 6, 7 * DAY) if ca.get("next_authority_id") else min(self.ttl // 2, 30 * DAY)
            due[ca["node"]] = expires - left
        return due

    def watch_step(self, due):
        """Begins at the last moment at which a server may still take the step."""
        def is_done():
            report = self.look(random.choice(self.nodes))
            if min(self.steps(report).values()) > self.now() and not report.get("waiting_authorities"):
                return True
            time.sleep(0.3)  # frequent polls would be most of this test's CPU time
            return False
        self.set_clock(max(due.values()) + LATEST_S)
        self.look(self.nodes[0])
        self.recording.add(self.nodes, self.now(), 1)
        until("all members have taken the step", is_done, 60)

    def live(self, first_day, days):
        day = int(self.now()) + first_day * DAY + HOUR
        end, steps = day + days * DAY, 0
        while day <= end:
            due = self.steps(self.look(self.nodes[0]))
            if min(due.values()) < day:
                self.skip_to(min(due.values()) - 60)
                self.recording.add(self.nodes, self.now(), QUIET_SCRAPES)
                self.watch_step(due)
                steps += 1
                continue
            self.skip_to(day)
            self.restart(self.dice.choice(self.nodes))
            self.recording.add(self.nodes, self.now(), QUIET_SCRAPES)
            day += 3 * DAY
        return steps


def month(w, ttl, first_day, least_steps, timers, days=30):
    promtool = peer_tool("promtool")
    life = Life(w, ttl, timers)
    steps = life.live(first_day, days)
    check(steps >= least_steps, "only %d preparations and activations" % steps)
    life.recording.expect_no_alert(w, promtool)
    w.note = "%d preparations and activations" % steps


@test("month-default-start", needs="promtool", limit=600)
def default_start(w):
    """The schedule repeats twice a day, so the first days show most of what the month does."""
    month(w, DAY, 0, 34, timers=",rotate.check_ms=200", days=9)


@test("month-default", needs="promtool", limit=1200, soak=True)
def default(w):
    month(w, DAY, 0, 118, timers=",rotate.check_ms=200")


@test("month-90-days", needs="promtool", limit=600)
def ninety_days(w):
    month(w, 90 * DAY, 58, 2, timers=",rotate.check_ms=500")


@test("month-year", needs="promtool", limit=600)
def year(w):
    month(w, 365 * DAY, 333, 2, timers=",rotate.check_ms=500")
