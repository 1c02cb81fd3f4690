# SPDX-License-Identifier: Apache-2.0
"""`ca list` and the tables of `localauthority ... show`."""
import json

from cluster import Cluster
from lib import has, same, test, until
from rotations import listed


def states(node):
    return [(a["node"], a["kind"], a["state"]) for a in listed(node)["authorities"]]


def table(text):
    """The first four cells of each row."""
    same("header", text.splitlines()[0].split(), ["NODE", "KIND", "STATE", "AUTHORITY", "ID", "EXPIRES", "NOTES"])
    return [line.split()[:4] for line in text.splitlines()[1:]]


@test("ca-list-single")
def single(world):
    """A single server lists every authority of its bundle, also those that its two slots have forgotten."""
    server = world.server().start()
    ids = [listed(server)["authorities"][0]["authority_id"]]
    for _ in range(2):
        prepared = json.loads(server.cli("localauthority", "x509", "prepare", "-output", "json"))
        ids.insert(0, prepared["prepared_authority"]["authority_id"])
        server.cli("localauthority", "x509", "activate", "-authorityID", ids[0])
    server.cli("localauthority", "x509", "taint", "-authorityID", ids[1])
    server.cli("localauthority", "jwt", "prepare")
    same("states", [state[1:] for state in states(server)],
         [("x509", "active"), ("x509", "old"), ("x509", "old"), ("jwt", "prepared"), ("jwt", "active")])
    same("tainted", [a["authority_id"] for a in listed(server)["authorities"] if a["tainted"]], [ids[1]])
    rows = [["-", "x509", state, id] for state, id in zip(["active", "old", "old"], ids)]
    same("table", table(server.cli("ca", "list"))[:3], rows)
    same("the table of show", table(server.cli("localauthority", "x509", "show", "-output", "table")), rows)


@test("ca-list-cluster", slow=True)
def cluster(world):
    """The list has new members, removed members and members that are down, and it needs no quorum."""
    nodes = Cluster(world, spread="10m")
    n1, n2, n3 = nodes.nodes
    kinds = "x509", "jwt"
    want = [(n, k, s) for k in kinds for n, s in (("n1", "active"), ("n2", "prepared"), ("n3", "prepared"))]
    until("all members have authorities", lambda: states(n1) == want, 20)
    has("a new member's row", n1.cli("ca", "list").splitlines()[2], "n2", "may sign at 20")
    show = "localauthority", "jwt", "show", "-output", "table"
    same("one node", [row[:2] for row in table(n2.cli(*show))], [["n2", "jwt"]])
    same("all nodes", [row[0] for row in table(n2.cli(*show, "-cluster"))], ["n1", "n2", "n3"])

    n1.remove_unrevoked("n3")
    same("orphaned", [s for s in states(n1) if s[0] == "n3"], [("n3", kind, "orphaned") for kind in kinds])
    n2.kill()
    until("no quorum", lambda: not n1.status()["quorum"], 20)
    same("unanswered", [node["node"] for node in listed(n1)["unanswered"]], ["n2"])
    status, out, err = n1.cli("ca", "list", code=None)
    same("rows without a quorum", (status, len(table(out))), (0, 6))
    has("the warning", err, "n2 did not answer")
