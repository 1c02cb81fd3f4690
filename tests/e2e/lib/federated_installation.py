# SPDX-License-Identifier: Apache-2.0
"""Installations with a bundle endpoint, which federate as the manual describes."""
import json
import shlex

from fleet import Balancer
from installation import Installation
from lib import SERVER, Process, free_port, until
from sites import Address

FOLLOWED = "Followed the partner's CA handovers to its current bundle"
ENDPOINT = 'federation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_spiffe" {} } }'


class FederatedInstallation(Installation):
    """The URL is that of a load balancer for all nodes. limits: a value for TREFOIL_SET."""

    def __init__(self, w, name, clock, n_nodes=1, td=None, limits=""):
        self.td, self.limits = td or name + ".test", limits
        self.balancer = Balancer([])
        self.url = "https://127.0.0.1:%d" % self.balancer.port
        super().__init__(w, n_nodes, clock, ("-trustDomain", self.td), name)

    def add(self, site, printed):
        """The nodes share an address, so each needs its own port instead of a shared setting."""
        port = free_port()
        block = "\nserver {\n%s\n" % (ENDPOINT % port)
        site.conf.write_text(("\n" + site.conf.read_text()).replace("\nserver {", block, 1))
        self.balancer.servers.append(Address("127.0.0.1", port))
        if self.limits:
            site.spawn = lambda printed: self.spawn_with_limits(site, printed)
        return super().add(site, printed)

    def spawn_with_limits(self, site, printed):
        (line,) = [line for line in printed.splitlines() if line.startswith("    trefoil run ")]
        argv, env = [SERVER, *shlex.split(line)[1:]], self.clock.env | {"TREFOIL_SET": self.limits}
        site.server = Process(self.w, site.name, argv, env).spawn()
        self.w.servers.append(site.server)

    def export(self):
        return self.w.write(self.prefix + ".json", self.cli("federation", "export", "-url", self.url))

    def trust(self, partner, *flags, **more):
        return self.cli("federation", "add", partner.td, partner.export(), "-yes", *flags, **more)

    def status_of(self, partner):
        listed = json.loads(self.cli("federation", "status", "-output", "json"))["trust_domains"]
        return next(domain for domain in listed if domain["trust_domain"] == partner.td)

    def bundle(self):
        return json.loads(self.cli("bundle", "show", "-output", "json"))

    def bundle_of(self, partner):
        return json.loads(self.cli("bundle", "list", "-id", partner.td, "-output", "json"))

    def follows(self, partner):
        """Waits for the server's own polls."""
        def is_current():
            stored, current = self.bundle_of(partner), partner.bundle()
            return self.status_of(partner)["state"] == "ok" and all(
                [key[field] for key in stored[kind]] == [key[field] for key in current[kind]]
                for kind, field in (("x509_authorities", "asn1"), ("jwt_authorities", "key_id")))
        until("%s has the current bundle of %s" % (self.td, partner.td), is_current, 100)

    def log(self):
        return "".join(node.server.log() for node in self.nodes)
