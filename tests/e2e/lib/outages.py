# SPDX-License-Identifier: Apache-2.0
"""A server and its agents, for tests of long outages."""
import json
import os
import time

from lib import OWN_UID, TD, accepts, create_entry, has, peer_tool, same, tool, until
from offline_root import Pki, bootstrapped, edit
from plugins import Plugin
from psat import PLUGIN as PSAT
from small_kube import Tokens
from workloads import served

SHORT = 'agent_ttl = "12s" default_x509_svid_ttl = "12s"'
JOIN_TOKEN = 'NodeAttestor "join_token" { plugin_data {  } }'


class Fleet:
    """A server and its agents. `agents` maps a name to an agent that has an entry of that name."""

    def __init__(self, w, binary, root):
        self.w, self.binary, self.agents, self.ids, self.blocks = w, binary, {}, {}, {}
        self.plugins = ['NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % w.pop_authority()]
        self.plugins += [Pki(w).plugin] if root else []
        self.place, self.bundle = "", w.dir + "/bootstrap.pem"

    def allow_psat(self):
        kube = Tokens(self.w)
        self.plugins.append(PSAT % kube.config)
        self.blocks["k8s_psat"] = ('NodeAttestor "k8s_psat" { plugin_data { cluster = "demo" token_path = "%s" } }'
                                   % self.w.write("psat-token", kube.token))

    def allow_sshpop(self):
        ca, host = self.w.dir + "/ssh_ca", self.w.dir + "/ssh_host"
        self.place = 'plugin_dir = "%s"' % os.path.dirname(os.path.dirname(peer_tool("plugins")))
        for key in ca, host:
            tool("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
        tool("ssh-keygen", "-q", "-s", ca, "-h", "-I", "host", "-n", "host.example.org", host + ".pub")
        self.plugins.append('NodeAttestor "sshpop" { plugin_data { cert_authorities_path = "%s.pub" } }' % ca)
        self.blocks["sshpop"] = ('NodeAttestor "sshpop" { plugin_data { host_key_path = "%s" '
                                 'host_cert_path = "%s-cert.pub" } }' % (host, host))

    def allow_first_use(self):
        """The test plugin follows the rule of aws_iid, azure_msi and gcp_iit, which need a cloud to run."""
        self.plugins.append(Plugin(self.w, data="trust_on_first_use = true").block)
        self.blocks["first_use"] = Plugin(self.w, "AgentNodeAttestor", "aid").block.replace('"aid"', '"own"')

    def start_server(self, ttls=SHORT):
        settings = "%s %s ratelimit { attestation = false }" % (ttls, self.place)
        self.server = self.w.server(server=settings, plugins="\n".join(self.plugins)).start()
        self.publish_bundle()

    def publish_bundle(self):
        self.w.write(self.bundle, self.server.cli("bundle", "show"))

    def token(self, name):
        return self.server.cli("token", "generate", "-spiffeID", "spiffe://%s/host/%s" % (TD, name)).split()[1]

    def listed(self):
        return {"spiffe://%s%s" % (TD, agent["id"]["path"]): int(agent["x509svid_expires_at"])
                for agent in json.loads(self.server.cli("agent", "list", "-output", "json"))["agents"]}

    def add(self, name, settings=""):
        """Names that begin with x509pop or join_token may occur several times."""
        pop = self.w.pop_certificate(name) if name.startswith("x509pop") else None
        agent = bootstrapped(self.w, self.server, self.bundle, name, self.binary, pop=pop,
                             agent=settings + " " + (self.place if self.binary else ""))
        agent.env["TMPDIR"] = self.w.dir
        if name in self.blocks:
            edit(agent, JOIN_TOKEN, self.blocks[name])
        before, token = self.listed(), self.token(name) if name.startswith("join_token") else None
        self.agents[name] = agent.start(token)
        self.ids[name], = self.listed().keys() - before.keys()
        create_entry(self.server, name, "spiffe://%s/host/%s" % (TD, name) if token else self.ids[name], OWN_UID)

    def outage(self, loses_cas=False):
        """Stops the server until every agent's SVID has expired. Lost keys have the same effect as expired CAs."""
        for name, agent in self.agents.items():
            if agent.alive():
                served(agent, name)
        if loses_cas:
            self.server.abandon_authorities()
        self.server.kill()
        end = time.time() + 13
        until("all SVIDs have expired", lambda: time.time() > end, 20)
        if not self.binary:
            for name, agent in self.agents.items():
                if name != "x509pop-stopped":
                    self.exits(name, "current SVID has already expired")
        if loses_cas:
            os.unlink(self.server.data + "/keys.json")
        edit(self.server, SHORT, "")
        self.server.start()

    def exits(self, name, *why):
        same("exit status of " + name, self.agents[name].exit_code(60), 1)
        has("the log of " + name, self.agents[name].log(), *why)

    def fails_to_restart(self, name, why, token=None):
        """The stock agent retries some errors for a minute before it exits."""
        agent = self.agents[name]
        mark = agent.mark()
        agent.spawn(*(["-joinToken", token] if token else [])).wait_log(why, 30, mark)
        agent.kill()

    def recovers(self, name, token=None):
        """Starts the agent unless it runs. The SVIDs from before the outage have expired, so it must get a new one."""
        agent = self.agents[name]
        if not agent.alive():
            agent.start(token)
        until(name + " listens", lambda: accepts(agent.sock), 30)
        served(agent, name)

    def empty_data_dir(self, name):
        os.unlink("%s/%s/agent-data.json" % (self.w.dir, name))
