# SPDX-License-Identifier: Apache-2.0
"""Servers and agents as `init`, `join` and `enroll` set them up, on a clock that the test moves."""
import json
import os

from caller_rights import Clock
from enrollment import Host
from lib import OUR_AGENT, OWN_UID, SERVER, TD, run, same, until
from setup_commands import Site

RETURNED = "Agent returned with a key that its record names"
WALKED = "Followed the CA handovers to the current trust bundle"


class Installation:
    def __init__(self, w, n_nodes=1, clock=None, init=(), prefix="n"):
        """init: further flags of `init`."""
        self.w, self.clock, self.prefix = w, clock or Clock(w), prefix
        self.nodes, self.hosts, self.n_made = [], [], 0
        first = self.new_site()
        self.add(first, first.init(*init))
        for _ in range(n_nodes - 1):
            self.join()

    def new_site(self):
        self.n_made += 1
        site = Site(self.w, "%s%d" % (self.prefix, self.n_made))
        site.prefix = ["env", *("%s=%s" % pair for pair in self.clock.env.items())]
        return site

    def add(self, site, printed):
        site.printed = printed
        self.nodes.append(site.start(printed))
        self.await_health(site)
        return site

    def join(self, *token_flags):
        token = json.loads(self.cli("cluster", "token", "-output", "json", *token_flags))["token"]
        site = self.new_site()
        return self.add(site, site.join(token, "-address", "127.0.0.1"))

    def await_health(self, node):
        until(node.name + " is healthy", lambda: run([SERVER, "healthcheck", "-socketPath", node.sock])[0] == 0, 60,
              (lambda: not node.server.alive(), node.server.log))

    def cli(self, *words, **more):
        return next(node for node in self.nodes if node.server.alive()).ask(*words, **more)

    def enroll(self, name="web1"):
        """The host's agent runs, and serves spiffe://TD/NAME."""
        host = Host(self.w, name)
        token = json.loads(self.cli("agent", "token", "-name", name, "-output", "json"))["token"]
        status, out, err = run(host.enroll_command(token), env={**os.environ, **self.clock.env})
        same("enroll: " + out + err, status, 0)
        self.cli("entry", "create", "-parentID", "spiffe://%s/host/%s" % (TD, name),
                 "-spiffeID", "spiffe://%s/%s" % (TD, name), "-selector", OWN_UID)
        self.hosts.append(host)
        self.start_agent(host)
        self.serves(host)
        return host

    def start_agent(self, host):
        return host.spawn(**self.clock.env)

    def fetch(self, host):
        return run([OUR_AGENT, "api", "fetch", "x509", "-socketPath", host.sock], env={**os.environ, **self.clock.env})

    def serves(self, host, seconds=60):
        """The agent must not exit meanwhile. The command verifies the SVID by the moved clock."""
        until(host.name + " serves", lambda: "spiffe://%s/%s" % (TD, host.name) in self.fetch(host)[1], seconds,
              (lambda: not host.agent.alive(), host.agent.log))

    def start_servers(self, nodes=None):
        for node in nodes or self.nodes:
            node.start(node.printed)
        for node in nodes or self.nodes:
            self.await_health(node)

    def cut_power(self):
        for process in [host.agent for host in self.hosts] + [node.server for node in self.nodes]:
            process.kill()
