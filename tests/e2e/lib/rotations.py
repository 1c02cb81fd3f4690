# SPDX-License-Identifier: Apache-2.0
"""Runs `ca rotate`, and watches a workload meanwhile."""
import hashlib
import itertools
import json
import ssl
import threading
import time

from lib import SERVER, Process, check, run, same, until
from workloads import Caller, values

QUICK = "-bundleWait", "1s", "-svidWait", "1s"
FAST_ROUNDS = {"TREFOIL_SET": "rotation.pause_ms=200,rotation.repeat_ms=1000"}
FAST_CONTACTS = {"TREFOIL_SET": "contacts.confirm_ms=200"}
NUMBERS = itertools.count()


class Rotation(Process):
    """`ca rotate` in the background. Without a server, `env` says where it connects."""

    def __init__(self, world, server, *flags, env=None, quick=True):
        where = ["-socketPath", server.sock] if server else []
        waits, rounds = (QUICK, FAST_ROUNDS) if quick else ((), {})
        super().__init__(world, "rotate-%d" % next(NUMBERS), [SERVER, "ca", "rotate", *where, *waits, *flags],
                         {**rounds, **(env or {})})
        world.servers.append(self)  # its output is shown after a failure, and searched for sanitizers' reports
        self.spawn()

    def says(self, phrase):
        self.wait_log(phrase, 60)
        return self

    def finishes(self, seconds=90, code=0):
        status = self.exit_code(seconds)
        same("exit status after\n%s" % self.log(), status, code)
        return self.log()

    def fails(self):
        return self.finishes(code=1)


def listed(server):
    return json.loads(server.cli("ca", "list", "-output", "json"))


def ids(server, **wanted):
    """The IDs of the authorities whose fields have these values."""
    return {a["authority_id"] for a in listed(server)["authorities"] if wanted.items() <= a.items()}


def bundle_keys(server):
    """The certificates and public keys of the trust bundle, read without `ca list`."""
    bundle = server.call("Bundle.GetBundle")
    return ({ca["asn1"] for ca in bundle["x509_authorities"]} |
            {key["public_key"] for key in bundle.get("jwt_authorities", [])})


def check_replaced(server, before, nodes):
    """No key from before is trusted, and each node has one active CA and one active JWT key."""
    after = bundle_keys(server)
    same("keys from before the rotation", after & before, set())
    same("keys in the bundle", len(after), 2 * nodes)
    same("active authorities", len(ids(server, state="active")), 2 * nodes)
    same("unfinished rotation", listed(server)["rotation_began_at"], 0)


def split_der(data):
    while data:
        size = 4 + int.from_bytes(data[2:4], "big")
        yield data[:size]
        data = data[size:]


class Workload(threading.Thread):
    """Records each X509-SVID and bundle that an agent sends on one stream.
    retries: how often the workload opens a new stream after the agent has ended one, as SPIFFE libraries do"""

    def __init__(self, agent, retries=0):
        super().__init__(daemon=True)
        self.retries = retries
        self.world, self.updates, self.ended = agent.world, [], None
        self.caller = Caller(agent).begin()
        self.start()
        until("the workload has an SVID", lambda: self.updates, 40)

    def run(self):
        try:
            for attempt in range(self.retries + 1):
                if attempt > 0:
                    time.sleep(0.5)
                    self.caller.begin()
                while isinstance(update := self.caller.next(), bytes):
                    self.updates.append((values(update, 1, 2)[0], values(update, 1, 4)[0]))
            self.ended = update
        except Exception as error:  # also when the test stops the agent
            self.ended = error

    def pem(self, der):
        text = "".join(map(ssl.DER_cert_to_PEM_cert, split_der(der)))
        return self.world.write(hashlib.sha256(der).hexdigest() + ".pem", text)

    def verifies(self, svid, bundle):
        chain = self.pem(svid)
        return run(["openssl", "verify", "-CAfile", self.pem(bundle), "-untrusted", chain, chain])[0] == 0

    def check_uninterrupted(self, roots):
        """A peer that is one update behind or ahead could always verify this workload."""
        until("the workload has the final bundle", lambda: len(list(split_der(self.updates[-1][1]))) == roots and
              not self.verifies(self.updates[0][0], self.updates[-1][1]), 30)
        same("the end of the workload's stream", self.ended, None)
        updates = list(self.updates)
        pairs = {(svid, bundle) for neighbors in zip(updates, updates[1:])
                 for svid, _ in neighbors for _, bundle in neighbors}
        check(all(self.verifies(*pair) for pair in pairs), "each SVID verifies with the neighboring bundles")


def authority(server, kind, verb, *flags):
    reply = json.loads(server.cli("localauthority", kind, verb, *flags, "-output", "json"))
    return next(iter(reply.values()))["authority_id"]
