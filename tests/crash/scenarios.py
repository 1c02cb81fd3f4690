# SPDX-License-Identifier: Apache-2.0
"""What a server lives through while one of its calls fails. A scenario gets a Trial (trial.py); where it begins with data that another life has left, that is made
once, by its `before`."""
import os, shutil

from cluster import Cluster
from trial import SMALL

SCENARIOS = {}  # name: (function, before)


def scenario(before=None):
    def mark(function):
        SCENARIOS[function.__name__.replace("_", "-")] = function, before
        return function
    return mark


@scenario()
def first_start(t):
    """A server without a cluster starts for the first time, takes a change, and stops."""
    s = t.server()
    t.begin(s)
    t.create(s, 1)
    t.end(s)


@scenario()
def founding(t):
    """A cluster is founded."""
    n1 = t.node("n1")
    t.begin(n1, "-bootstrap")
    t.create(n1, 1)
    t.end(n1, "-bootstrap")


def killed(t):
    """A server that has been killed under changes, after checkpoints and cuts of its log."""
    n1 = t.node("n1")
    n1.start("-bootstrap")
    t.create(n1, 30, size=4000)
    n1.kill()


@scenario(killed)
def start_after_kill(t):
    """It starts from what a killed one has left, and stops."""
    n1 = t.node("n1")
    t.begin(n1)
    t.end(n1)


@scenario()
def changes(t):
    """Changes of each kind, with checkpoints, segments of the log that are full, and those that go."""
    n1 = t.node("n1")
    t.begin(n1, "-bootstrap")
    t.from_here()
    t.create(n1, 40, size=12000)
    t.change(n1)
    t.end(n1)


@scenario()
def snapshot(t):
    """A snapshot is taken of a server that runs, and restored into it."""
    n1 = t.node("n1")
    t.begin(n1, "-bootstrap")
    t.create(n1, 3)
    t.from_here()
    path = t.dir + "/state.snap"
    if t.ask(n1, "snapshot", "save", path):
        t.ask(n1, "snapshot", "restore", path, "-yes")
    t.end(n1)


@scenario()
def join(t):
    """A node joins a founder; the joiner is tried."""
    n1, n2 = t.node("n1"), t.node("n2")
    n1.start("-bootstrap")
    t.create(n1, 2)
    flags = "-join", n1.token()
    t.begin(n2, *flags)
    t.create(n2, 1)
    t.end(n2, *flags, beside=[n1])


@scenario()
def let_in(t):
    """The same; the founder is tried."""
    n1, n2 = t.node("n1"), t.node("n2")
    t.begin(n1, "-bootstrap")
    t.create(n1, 2)
    t.from_here()
    token = t.ask(n1, "cluster", "token")
    if token:
        n2.spawn("-join", token.split()[-1])
        t.wait(lambda: n2.listens() or not n1.alive() or not n2.alive())
    t.end(n1, "-bootstrap")
    if n2.child is not None and not n2.alive():
        n2.start("-join", n1.start().token())


@scenario()
def copy(t):
    """A node joins when the log has been cut: it takes a copy of the state."""
    c = Cluster(t, 2, env=SMALL)
    t.create(c.nodes[0], 30, size=4000)
    n3, flags = t.node("n3"), ("-join", c.nodes[0].token())
    t.begin(n3, *flags)
    t.create(n3, 1)
    t.end(n3, *flags, beside=c.nodes)


def survivor(t):
    """One of two nodes is lost."""
    c = Cluster(t, 2, env=SMALL)
    t.create(c.nodes[0], 5)
    c.settle()
    for n in c.nodes:
        n.kill()


@scenario(survivor)
def recover(t):
    """The survivor is made a cluster of one."""
    n1 = t.node("n1")
    t.command(n1, "cluster", "recover", "-yes", "-dataDir", n1.data)
    t.end(n1)


def lost(t):
    """A snapshot, and nothing else."""
    n1 = t.node("n1")
    n1.start("-bootstrap")
    t.create(n1, 5)
    n1.cli("snapshot", "save", os.path.join(t.dir, "state.snap"))
    n1.kill()
    shutil.rmtree(n1.data)


@scenario(lost)
def restore(t):
    """A new cluster is made of it."""
    n1 = t.node("n1")
    t.command(n1, "snapshot", "restore", os.path.join(t.dir, "state.snap"), "-dataDir", n1.data, "-as", "n1")
    t.end(n1)
