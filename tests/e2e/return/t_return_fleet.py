# SPDX-License-Identifier: Apache-2.0
"""Many real agents behind one address return together, with the default rate limits."""
import json
import os
import pathlib
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from clocks import DAY
from cluster import LONG
from enrollment import NO_LIMIT, Host
from installation import RETURNED, Installation
from large_fleet import cpu_seconds
from lib import OWN_UID, SERVER, accepts, check, many_files, same, test, tool, until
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
    command = [SERVER, "agent", "token", "-name", "web", "-output", "json", "-socketPath", node.sock]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda host: host.enroll(json.loads(tool(*command))["token"]), site.hosts))
    site.cli("entry", "create", "-parentID", "web", "-spiffeID", "/web", "-selector", OWN_UID)
    node.server.kill()
    node.conf.write_text(defaults)


def start_paused(site, hosts):
    """Real agents have CPUs of their own. At the server's priority, they would leave it a thousandth of this one."""
    for host in hosts:
        site.start_agent(host)
    for host in hosts:
        until(host.name + " listens", lambda: accepts(host.sock), 30)
        host.agent.child.send_signal(signal.SIGSTOP)
        for thread in os.listdir("/proc/%d/task" % host.agent.child.pid):
            os.setpriority(os.PRIO_PROCESS, int(thread), 19)


@test("return-fleet", slow=True, limit=1200 if LONG else 120)
def fleet(w):
    """The agents are paused until the server is healthy, so that all begin at the same moment."""
    many_files()
    site = Installation(w)
    enroll_all(w, site)
    site.clock.set(30 * DAY)
    for first in range(0, N_AGENTS, 10):
        start_paused(site, site.hosts[first:first + 10])
    site.start_servers()
    server = site.nodes[0].server
    began, cpu_before = time.monotonic(), [sum(map(cpu_seconds, group)) for group in groups(site)]
    for host in site.hosts:
        host.agent.child.send_signal(signal.SIGCONT)
    until("all have returned", lambda: pathlib.Path(server.path).read_text().count(RETURNED) >= N_AGENTS, 300)
    returned_s = time.monotonic() - began
    with ThreadPoolExecutor(50) as pool:  # one by one, the test would measure its own waits for the scheduler
        list(pool.map(lambda host: until(host.name + " serves", lambda: serves(host), 120), site.hosts))
    served_s = time.monotonic() - began
    cpu = [sum(map(cpu_seconds, group)) - before for group, before in zip(groups(site), cpu_before)]
    check(all(host.agent.alive() for host in site.hosts), "an agent has exited")
    same("the number of agents", site.cli("agent", "count").split()[0], str(N_AGENTS))
    w.note = ("%d agents returned in %.1f s, and served in %.1f s; CPU: server %.1f s, agents %.1f s; load %.1f"
              % (N_AGENTS, returned_s, served_s, *cpu, os.getloadavg()[0]))


def groups(site):
    return [site.nodes[0].server], [host.agent for host in site.hosts]
