# SPDX-License-Identifier: Apache-2.0
"""Runs the programs without the settings of lib.py and cluster.py. tests/README.md lists those settings."""
import os
import pathlib
import subprocess
import tempfile

from lib import OUR_AGENT, OWN_UID, ROOT, SERVER, TD, Process, check, check_quiet, free_port, run, until

# What the programs may log while servers are killed.
OUTAGE_WARNINGS = (
    "code = (Unavailable|DeadlineExceeded)", "connection refused", "no leader", "Member is unhealthy",
    "Member is up, but its API address is unreachable", "Node is leaderless", "Server has no contact with the leader",
    "Cannot ask the other members", "Discarding an incomplete record", "This leader is transferring leadership",
    "Leadership could not be transferred", "A learner is waiting for promotion", "No contact with the leader",
    "is not connected",
)
# The leader can dial a new member before that member has stored its admission.
CLUSTER_WARNINGS = (*OUTAGE_WARNINGS, "reason=not-a-member")
# A workload can ask before its entry has reached the agent. SPIRE's agent logs this too.
EARLY_FETCH = "No identity issued"


def move_to_disk(world):
    """The test's folder is usually in /dev/shm, where a confined agent may write everywhere."""
    os.rmdir(world.dir)
    world.dir = tempfile.mkdtemp(prefix="e2e-", dir="/var/tmp")


class Program(Process):
    """A program with the quick start's file. Only ports and sockets differ, because tests run side by side."""

    def __init__(self, world, name, binary, kind, port, more=""):
        self.home, self.port = pathlib.Path(world.dir, name), port
        self.home.mkdir()
        self.sock = "%s/%s-socket/api.sock" % (world.dir, name)
        text = pathlib.Path(ROOT, "deploy/quickstart", kind + ".conf").read_text()
        text = text.replace('"8081"', '"%d"\n  socket_path = "%s"' % (port, self.sock))
        (self.home / "conf").write_text(text + more)
        # The variables of the sanitizers and of the coverage counters do not affect the product.
        env = {key: value for key, value in os.environ.items() if key.endswith(("SAN_OPTIONS", "PROFILE_FILE"))}
        super().__init__(world, name, [binary, "run", "-config", "conf"], dict(env, PATH=os.defpath))
        world.servers.append(self)

    def start(self, *flags):
        with open(self.path, "ab") as log:
            self.child = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", "--", *self.argv, *flags], cwd=self.home,
                                          env=self.env, umask=0o022, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.world.children.append(self.child)
        self.wait_for("healthcheck")
        return self

    def attempt(self, words):
        return run([self.argv[0], *words.split(), "-socketPath", self.sock], env=self.env, entry_warnings=True)

    def command(self, words, *expected):
        status, out, err = self.attempt(words)
        check(status == 0, "%s: exit status %d\n%s%s" % (words, status, out, err))
        check_quiet(words, out + err, *expected)
        return out

    def wait_for(self, words, phrase=""):
        def succeeds():
            status, out, _ = self.attempt(words)
            return status == 0 and phrase in out
        until("%s: %s" % (self.name, words), succeeds, 30, (lambda: not self.alive(), self.log))


def server(world, name="server", more=""):
    return Program(world, name, SERVER, "server", free_port(), more)


def enroll(node, name="demo", **env):
    agent = Program(node.world, name, OUR_AGENT, "agent", node.port)
    agent.env.update(env)
    return agent.start("-joinToken", node.command("agent token -name " + name).split()[1])


def register(node, agent, path, *expected):
    """Creates an entry for this user, and waits for its SVID."""
    node.command("entry create -parentID %s -spiffeID %s -selector %s" % (agent.name, path, OWN_UID), *expected)
    agent.wait_for("api fetch x509", "spiffe://" + TD + path)
