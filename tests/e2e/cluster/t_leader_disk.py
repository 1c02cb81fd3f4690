# SPDX-License-Identifier: Apache-2.0
"""The syncs of one node hang (consensus.md R4, R23)."""
from cluster import Cluster, entries
from lib import check, test, until
from raft_state import create


@test("leader-disk-hangs", slow=True)
def leader_disk_hangs(w):
    """The two followers commit writes without the leader's disk, and the leader hands over without it."""
    shim, controls = w.preload("faultio"), {}

    def env(name):
        controls[name] = w.write("control-" + name, "0".ljust(64))
        return {"LD_PRELOAD": shim, "FAULTIO": controls[name]}
    c = Cluster(w, steady=True, env=env)
    until("there are three voters", lambda: all(n.status()["voters"] == 3 for n in c.nodes), 30)
    leader = c.leader()
    first, second = (n for n in c.nodes if n is not leader)
    with open(controls[leader.name], "r+") as control:
        control.write("s 3600000")
    paths = create(first, "hung", 6)
    first.cli("cluster", "transfer", second.name)
    paths |= create(first, "transferred", 2)
    check(first.status()["leader"] == second.name, "the transfer has not held")
    check(paths <= set(entries(second)), "entries are missing")
    leader.kill()
