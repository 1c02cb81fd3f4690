# SPDX-License-Identifier: Apache-2.0
"""Agents with the same ID replace each other with `run -handover`, while workloads keep calling."""
import concurrent.futures
import contextlib
import os
import signal
import socket
import threading
import uuid

from crowd import NO_LIMITS
from lib import OUR_AGENT, TD, accepts, check, free_port, has, run, same, test, until
from workload_attestors import Mock, pods
from workloads import API, X509, Caller, create, entry, field, served

STANDBY = "standing by"


class StrictCaller(Caller):
    def connect(self, path):
        self.sock.connect(path)


class Node:
    def __init__(self, w):
        self.w, self.sock, self.port = w, w.dir + "/shared.sock", free_port()
        attestor = 'NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % w.pop_authority()
        self.server = w.server(plugins=attestor, server=NO_LIMITS).start()
        self.pop = w.pop_certificate("node")
        create(self.server, entry("web"), {**entry("host"), "parent_id": {"trust_domain": TD, "path": "/spire/server"},
                                           "selectors": [{"type": "x509pop", "value": "subject:cn:node"}]})

    def spawn(self, name, plugins=""):
        health = 'health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }' % self.port
        agent = self.w.agent(self.server, name, pop=self.pop, binary=OUR_AGENT, plugins=plugins, top=health)
        agent.sock, agent.env["RUNTIME_DIRECTORY"] = self.sock, f"{self.w.dir}/{name}"
        return agent.spawn("-handover", "-socketPath", self.sock)

    def has_health_port(self):
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.port)) == 0


def probe(agent, *flags):
    path = agent.env["RUNTIME_DIRECTORY"] + "/status.sock"
    return run([OUR_AGENT, "healthcheck", "-verbose", "-socketPath", path, *flags])


def fetch_both(agent):
    for call in (X509, b""), (API + "FetchJWTSVID", field(1, str(uuid.uuid4()))):
        with StrictCaller(agent) as caller:
            caller.begin(*call).message()


@contextlib.contextmanager
def no_failed_call(agent):
    done = threading.Event()

    def keep_calling():
        while not done.wait(0.005):
            fetch_both(agent)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        callers = [pool.submit(keep_calling) for _ in range(2)]
        try:
            yield
        finally:
            done.set()
        for caller in callers:
            caller.result()
    fetch_both(agent)


@test("agent-handover", slow=True)
def handover(w):
    """A rollback, and then an upgrade."""
    node = Node(w)
    old = node.spawn("old")
    served(old, "web")
    with no_failed_call(old):
        rolled_back = node.spawn("rolled-back")
        old.wait_log(STANDBY, 20)
        same("probes", [probe(old)[0], probe(old, "-live")[0], probe(rolled_back)[0]], [0, 0, 0])
        same("exit status", rolled_back.stop(), 0)
        fetch_both(old)
        new = node.spawn("new")
        until("the new agent is ready", lambda: probe(new)[0] == 0, 20)
        same("exit status", old.stop(), 0)
        until("the new agent has the health port", node.has_health_port, 20)
    same("exit status", new.stop(), 0)
    same("remaining sockets", [name for name in os.listdir(w.dir) if name.startswith("shared")], [])


@test("agent-handover-failures")
def failures(w):
    """The old agent serves while the new one lacks its kubelet or a server, and after the new one has crashed."""
    node, kubelet = Node(w), Mock({})
    old = node.spawn("old")
    served(old, "web")
    inode = os.stat(node.sock).st_ino
    new = node.spawn("new", 'WorkloadAttestor "k8s" { plugin_data { kubelet_read_only_port = %d } }' % kubelet.port)
    new.wait_log("Agent is not ready", 20)
    has("the readiness probe", probe(new)[2], "unable to list pods")
    same("the liveness probe", probe(new, "-live")[0], 0)
    fetch_both(old)
    check("attestation was successful" not in new.log(), "an unready agent has attested")

    node.server.stop()
    kubelet.answers["/pods"] = pods(0)
    new.wait_log("Failed to retrieve attestation result", 20)
    same("the socket and the readiness probe", (os.stat(node.sock).st_ino, probe(new)[0]), (inode, 1))
    served(old, "web")

    node.server.start()
    old.wait_log(STANDBY, 40)
    os.kill(new.pid, signal.SIGKILL)
    old.wait_log("listening again", 20)
    check(accepts(node.sock), "the socket is lost")
    create(node.server, entry("later"))
    served(old, "later", "web")
    same("exit status", old.stop(), 0)
