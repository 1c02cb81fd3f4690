# SPDX-License-Identifier: Apache-2.0
"""Many real agents behind one address return together, with the default rate limits."""
import os
import pathlib
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from absences import new_token
from clocks import DAY
from cluster import LONG
from enrollment import NO_LIMIT, Host
from installation import RETURNED, Installation
from large_fleet import cpu_seconds
from lib import OWN_UID, accepts, check, many_files, same, test, until
from workloads import ask

N_AGENTS = 1000 if LONG else 20


def serves(host):
    """The SVIDs from before the absence have expired, so the answer is a new one."""
    host.agent.sock = host.sock
    return isinstance(ask(host.agent), bytes)


def enroll_all(w, site):
    """The default limit admits one new agent a second, so it is off meanwhile."""
    node = site.nodes[0]
    defaults = node.conf.read_text()
    node.server.stop()
    node.conf.write_text(defaults.replace("server {", "server {\n" + NO_LIMIT, 1))
    site.start_servers()
    site.hosts = [Host(w, "h%d" % n) for n in range(N_AGENTS)]
    tokens = [new_token(site, "web") for _ in site.hosts]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(Host.enroll, site.hosts, tokens))
    site.cli("entry", "create", "-parentID", "web", "-spiffeID", "/web", "-selector", OWN_UID)
    node.server.kill()
    node.conf.write_text(defaults)


@test("return-fleet", slow=True, limit=1200 if LONG else 120)
def fleet(w):
    """The agents are paused until the server is healthy, so that all begin at the same moment."""
    many_files()
    site = Installation(w)
    enroll_all(w, site)
    site.clock.set(30 * DAY)
    for host in site.hosts:
        site.start_agent(host)
        until(host.name + " listens", lambda: accepts(host.sock), 30)
        host.agent.child.send_signal(signal.SIGSTOP)
    site.start_servers()
    server = site.nodes[0].server
    began, cpu_before = time.monotonic(), [sum(map(cpu_seconds, group)) for group in groups(site)]
    for host in site.hosts:
        host.agent.child.send_signal(signal.SIGCONT)
    until("all have returned", lambda: pathlib.Path(server.path).read_text().count(RETURNED) >= N_AGENTS, 300)
    returned_s = time.monotonic() - began
    for host in site.hosts:
        until(host.name + " serves", lambda: serves(host), 120)
    served_s = time.monotonic() - began
    cpu = [sum(map(cpu_seconds, group)) - before for group, before in zip(groups(site), cpu_before)]
    check(all(host.agent.alive() for host in site.hosts), "an agent has exited")
    same("the number of agents", site.cli("agent", "count").split()[0], str(N_AGENTS))
    w.note = ("%d agents returned in %.1f s, and served in %.1f s; CPU: server %.1f s, agents %.1f s; load %.1f"
              % (N_AGENTS, returned_s, served_s, *cpu, os.getloadavg()[0]))


def groups(site):
    return [site.nodes[0].server], [host.agent for host in site.hosts]
