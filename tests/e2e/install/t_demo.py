# SPDX-License-Identifier: Apache-2.0
"""deploy/demo succeeds, and its programs warn only of what the demo does to them."""
import os
import pathlib

from defaults import CLUSTER_WARNINGS, EARLY_FETCH, OUTAGE_WARNINGS
from lib import OUR_AGENT, ROOT, SERVER, check, check_quiet, has, run, test


def demo(w, *words, logs, expected, env=None):
    """Returns the demo's output. logs: the names of the logs of Trefoil's programs."""
    status, out, err = run([ROOT + "/deploy/demo", "-server", SERVER, "-logs", w.dir, *words], seconds=290, env=env,
                           entry_warnings=True)
    check(status == 0, lambda: "exit status %d\n%s%s" % (status, out[-3000:], err[-3000:]))
    check_quiet("the demo", out + err)
    check_quiet("a log", "".join(pathlib.Path(w.dir, name + ".log").read_text() for name in logs.split()), *expected)
    return out


@test("demo-cluster", limit=300, agent=True)
def cluster(w):
    has("its end", demo(w, "cluster", logs="n1 n2 n3", expected=CLUSTER_WARNINGS), "none lost or duplicated",
        "still signs and renews X509-SVIDs without quorum", "All steps succeeded")


@test("demo-own-agent", limit=300, slow=True)
def own_agent(w):
    """The whole demo without a stock agent. The link that `make install` leaves is not taken for one."""
    os.symlink(OUR_AGENT, w.dir + "/spire-agent")
    env = dict(os.environ, SPIRE_AGENT="", PEER_CACHE=w.dir, PATH=w.dir + ":" + os.environ["PATH"])
    expected = *CLUSTER_WARNINGS, EARLY_FETCH, "Insecure bootstrap enabled"
    has("what it shows", demo(w, logs="server agent n1 n2 n3 fleet", expected=expected, env=env),
        "restart it without a server", "trefoil-agent, using three server addresses",
        "All steps succeeded with trefoil-agent")


@test("demo-federation", limit=300, slow=True)
def federation(w):
    demo(w, "federation", logs="a b", expected=OUTAGE_WARNINGS)
