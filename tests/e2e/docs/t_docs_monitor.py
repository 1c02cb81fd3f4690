# SPDX-License-Identifier: Apache-2.0
"""The pages on monitoring and troubleshooting, and the commands in the two configuration references."""
import json
import re

from lib import ROOT, check, has, peer_tool, same, until
from page_setups import WEB, installed, three
from page_text import text_pattern
from pages import types

NEW_TOKEN, NO_SVID = "Give an agent a new token and trust bundle", "A workload gets no SVID"
FETCH = "setpriv --reuid 1000 trefoil-agent api fetch x509 -socketPath /run/trefoil-agent/public/api.sock"
AGENTS = "trefoil-agent", "spire-agent"
# A mistake in the agent's configuration, as a sed script, and the page's message for both agents or for each of them.
MISTAKES = {
    's/"example.org"/"other.org"/': ["expected a server of trust_domain",
                                     "no X.509 bundle found for trust domain|expected server SPIFFE ID"],
    "s,/etc/trefoil/bundle.pem,/root/unrelated.pem,": ["certificate signed by unknown authority"],
    "s/8081/8082/": ["this looks like the peer port", "tls: no application protocol"],
    "s/8081/8089/": ["connection refused"],
    "": ["join token does not exist or has already been used"],
}
SELF_EXPLANATORY = ["Health", "Trust domain", "Node", "Leader", "Spares", "Entries", "Agents connected", "NAME", "ROLE",
                    "PEER ADDRESS", "API ADDRESS", "VERSION"]


def messages_on_page(page, messages, agent):
    """Returns a pattern for this agent's messages, which the page must quote."""
    alternatives = messages[min(AGENTS.index(agent), len(messages) - 1)].split("|")
    with open(ROOT + "/" + page.path) as f:
        has(page.path, f.read(), *["`%s`" % message for message in alternatives])
    return re.compile("|".join(map(text_pattern, alternatives)))


def make_mistakes(page, host):
    """Both agents log what the page says. The token in the configuration has already been used."""
    host.run("openssl req -x509 -newkey ed25519 -nodes -subj /CN=unrelated -keyout /dev/null -out /root/unrelated.pem")
    for agent in AGENTS:
        for number, (edit, messages) in enumerate(MISTAKES.items()):
            name, expected = "%s-%d" % (agent, number), messages_on_page(page, messages, agent)
            host.type("sed -E 's,/(var/lib|run)/trefoil-agent,/root/%s,; /^ *join_token_file/d' deploy/agent.conf > "
                      "/root/wrong.conf; editor /root/wrong.conf; mkdir /root/%s" % (name, name), edit=edit)
            host.run("systemd-run -u %s %s run -config /root/wrong.conf -joinToken $(cat /etc/trefoil/agent.token)"
                     % (name, agent))

            def log():
                return host.run("journalctl -o cat -u " + name, code=None)
            until("%s logs %s" % (name, expected.pattern), lambda: expected.search(log()), 60, (lambda: False, log))
            host.run("systemctl stop " + name, code=None)


def attest(page, node, host):
    page.type(node, NEW_TOKEN, 0)
    node.carry("bundle.pem", host)
    page.type(host, NEW_TOKEN, 1)
    until("the workload gets its SVID", lambda: WEB in host.run(FETCH, code=None), 60)


def monitor(page, node, host):
    node.type("trefoil status -check", "Health : healthy ... Voters : 3 (survives 1)")
    page.type(node, "Follow a node's state in the log")
    page.type(host, "Set up health checks")
    page.type(host, "Collect metrics")
    host.type("curl -s http://10.0.0.1:9988/any/path", "trefoil_state_bytes")

    telemetry, = page.samples["Collect metrics"]
    host.write("samples.conf", host.type("sed '/^health_checks/,$d' deploy/server.conf") + telemetry)
    host.type("trefoil validate -config samples.conf", "is valid")

    rules, configuration = page.samples["Install the alert rules"]
    host.write("/etc/prometheus/trefoil-site.yml", rules)
    host.write("/etc/prometheus/prometheus.yml", configuration)
    host.run("cp /usr/share/trefoil/alerts.yml /etc/prometheus/trefoil-alerts.yml")
    page.type(host, "Install the alert rules")


def explains_status(page, node):
    """The page describes every field and column of the real output whose name does not explain it."""
    with open(ROOT + "/" + page.path) as f:
        described = SELF_EXPLANATORY + re.findall(r"`([^`\n]+)`", f.read())
    status = node.type("trefoil status")
    names = re.findall(r"^(\w[\w ]*?) +: ", status, re.M) + re.split(" {2,}", re.search("^NAME.*", status, re.M)[0])
    check(len(names) > 20, "too few fields and columns in " + status)
    same("fields and columns that the page does not explain", [name for name in names if name not in described], [])


@types("docs-monitoring", "docs/operate/monitoring.md", "docs/incidents/troubleshooting.md",
       "docs/reference/server-config.md",
       "docs/reference/agent-config.md", limit=600, needs="promtool")
def monitoring(room, page, trouble, server_config, agent_config):
    promtool = peer_tool("promtool")
    n1, n2, n3 = three(room, 's/# drain .*/drain = "0s"/')
    host = installed(room.boot(9))
    host.type("ln -s %s /usr/local/bin/promtool; cp deploy/agent.conf /etc/trefoil" % promtool)
    server_config.type(n1, "Check a file")
    agent_config.type(host, "Check a file")
    monitor(page, n1, host)
    explains_status(page, n1)
    trouble.type(n1, "The server does not start")
    trouble.type(n1, "The server hangs")

    n1.type("trefoil entry create -parentID spiffe://example.org/host -spiffeID %s -selector unix:uid:1000" % WEB)
    attest(trouble, n1, host)
    trouble.type(host, NO_SVID, 0, fails=True)
    trouble.type(n1, NO_SVID, 1)
    trouble.type(n1, NO_SVID, 2)
    n1.type("trefoil explain -spiffeID %s -selector unix:uid:1000" % WEB, "the workload has all ... is issued")
    make_mistakes(trouble, host)

    n1.type("trefoil agent ban -spiffeID spiffe://example.org/spire/agent/join_token/TOKEN")
    host.type("journalctl -u trefoil-agent -o cat", "Agent is banned")
    trouble.type(n1, "Lift a ban")
    attest(trouble, n1, host)

    n3.type("systemctl stop trefoil")
    page.type(n1, "Read the status")
    n1.type("trefoil status -check", "Error: health check failed: degraded")
    n2.type("systemctl stop trefoil")
    trouble.type(n1, "The cluster has no leader")
    n1.type("journalctl -u trefoil -o cat", "Node is leaderless ... state=alone")
    same("the verdict", json.loads(n1.run("trefoil status -check -output json", code=4).splitlines()[0])["health"],
         "no quorum")
    has("/ready without quorum", n1.run("curl -si localhost:8080/ready"), "200 OK")
