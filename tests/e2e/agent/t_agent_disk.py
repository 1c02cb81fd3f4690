# SPDX-License-Identifier: Apache-2.0
"""An agent with a join token needs no new token after its disk has failed. test_agent_disk.c has the other moments."""
import shutil

from caller_rights import Clock
from crowd import NO_LIMITS
from enrollment import Host, count_agents, new_token
from lib import OUR_AGENT, TD, has, run, same, test, until
from workloads import create, entry, served

FAULTS = {"write-error": "w", "sync-error": "1", "hung": "h", "vanished": "0"}  # the orders of faultio.c


def status(agent):
    return run([OUR_AGENT, "status", "-socketPath", agent.sock])


@test("agent-disk-fails", slow=True)
def disk_fails(w):
    """The disks fail before a renewal. The agents are killed while the renewal waits, and after it has been urgent."""
    clock, shim = Clock(w), w.preload("faultio")
    s = w.server(server=NO_LIMITS, env=clock.env).start()
    agents, entries = {}, []

    def set_disks(failing):
        for name, order in FAULTS.items():
            w.write(name + ".disk", order if failing else "0", "r+")

    def all_sync():
        entries.append("e%d" % len(entries))
        create(s, entry(entries[-1], x509_svid_ttl=4 * 3600))
        for agent in agents.values():
            served(agent, *entries)

    def fail_at(minute):
        set_disks(True)
        shutil.rmtree(w.dir + "/vanished")
        clock.set(minute * 60)
        all_sync()

    def restart_all():
        for agent in agents.values():
            agent.kill()
        set_disks(False)
        for agent in agents.values():
            agent.start()
        all_sync()

    for name in FAULTS:
        agent = agents[name] = w.agent(s, name, binary=OUR_AGENT)
        agent.env.update(clock.env, LD_PRELOAD=clock.shim + " " + shim, FAULTIO=w.write(name + ".disk", "0"))
        agent.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    failing = [agent for name, agent in agents.items() if name != "vanished"]
    all_sync()

    fail_at(36)  # the agents' SVIDs last an hour
    for agent in failing:
        agent.wait_log("Could not store SVID", 30)
        code, out, _ = status(agent)
        same("the exit status of status", code, 3)
        has("the status", out, "cannot store its identity")
    agents["vanished"].wait_log("Successfully rotated agent SVID", 30)
    all_sync()
    restart_all()
    for agent in failing:
        agent.wait_log("Successfully rotated agent SVID", 30)

    marks = {agent: agent.mark() for agent in agents.values()}
    fail_at(36 + 50)
    for agent, mark in marks.items():
        agent.wait_log("Successfully rotated agent SVID", 30, mark)
    clock.set((36 + 65) * 60)  # only a renewed SVID is still valid
    all_sync()
    set_disks(False)
    for agent in agents.values():
        until("the agent is healthy", lambda: status(agent)[0] == 0, 30)
    restart_all()


@test("enroll-disk-fails")
def enroll_disk_fails(w):
    """A failed write before the attestation leaves the token unused, and one after it is repeated."""
    s, host = w.server(server=NO_LIMITS).start(), Host(w)
    token = new_token(s)
    has("the error", host.enroll(token, fault="agent.sync:1", code=1), "check the file system of")
    same("attested agents", count_agents(s), 0)
    has("the output", host.enroll(token, fault="agent.sync:2"), "The agent is enrolled")
