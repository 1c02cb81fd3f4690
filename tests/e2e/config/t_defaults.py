# SPDX-License-Identifier: Apache-2.0
"""The main paths work, and are quiet, with the defaults that other tests replace."""
import os

from defaults import CLUSTER_WARNINGS, EARLY_FETCH, OUTAGE_WARNINGS, enroll, move_to_disk, register, server
from lib import check_quiet, free_port, has, same, test


def check_logs(w, *expected):
    check_quiet("a log", "".join(program.log() for program in w.servers), EARLY_FETCH, *expected)


@test("defaults-quick-start")
def quick_start(w):
    """An agent that restarts during an outage still serves its SVIDs."""
    move_to_disk(w)
    s = server(w).start()
    agent = enroll(s)
    register(s, agent, "/web")
    agent.command("api fetch jwt -audience a")
    s.command("status")
    check_logs(w)
    same("caches in /dev/shm", len(w.agent_caches()), 1)
    s.kill()
    agent.kill()
    has("without a server", agent.start().command("api fetch x509"), "/web")
    register(s.start(), agent, "/later", *OUTAGE_WARNINGS)
    same("exit statuses", (agent.stop(), s.stop()), (0, 0))
    check_logs(w, *OUTAGE_WARNINGS)


@test("defaults-cluster", limit=240, slow=True)
def cluster(w):
    move_to_disk(w)
    n1, n2, n3 = (server(w, name, 'cluster { name = "%s" bind_address = "127.0.0.1" bind_port = %d }' % (
        name, free_port())) for name in ("n1", "n2", "n3"))
    n1.start("-bootstrap")
    for node in n2, n3:
        node.start("-join", n1.command("cluster token").split()[1])
    n1.wait_for("status", "survives 1")
    agent = enroll(n3)  # by default, it uses only this server
    register(n1, agent, "/web")
    n1.kill()
    register(n2, agent, "/after-a-kill", *OUTAGE_WARNINGS)
    n1.start().wait_for("status", "survives 1")
    same("exit status", n2.stop(), 0)
    register(n3, agent, "/after-a-stop", *OUTAGE_WARNINGS)
    check_logs(w, *CLUSTER_WARNINGS)


@test("defaults-runtime-directory", slow=True)
def runtime_directory(w):
    """The cache and the confinement agree on the directory, whatever form the variable has."""
    move_to_disk(w)
    os.makedirs(w.dir + "/run/a")
    s = server(w).start()
    values = {"list": "%s/run/a:%s/run/b" % (w.dir, w.dir), "empty": "", "relative": "run"}
    agents = [enroll(s, name, RUNTIME_DIRECTORY=value) for name, value in values.items()]
    for agent in agents:
        register(s, agent, "/web")
    check_logs(w)
    misplaced = enroll(s, "misplaced", RUNTIME_DIRECTORY=w.write("file", ""))
    has("the warning", misplaced.log(), "Failed to save the SVID cache", "not a directory")
    s.kill()
    for agent in agents:
        agent.kill()
        has(agent.name, agent.start().command("api fetch x509"), "/web")
