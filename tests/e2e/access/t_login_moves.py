# SPDX-License-Identifier: Apache-2.0
"""A login that was idle while the servers moved, and the error of a login with several addresses."""
import socket

from cluster import Cluster
from console import Console
from lib import TD, has, same, test
from logins import Laptop


def address(node):
    return "127.0.0.1:%d" % node.port


@test("login-idle-during-move", slow=True)
def idle(w):
    cluster = Cluster(w, 1)
    old = cluster.nodes[0]
    laptop, fixed = Laptop(w).login(old), Laptop(w, "fixed").login(old, "-address", address(old))
    console = Console(w, env=laptop.env)  # it polls only while a page asks
    new = [cluster.join(), cluster.join()]
    new[1].cli("cluster", "wait", "-members", "3")
    old.cli("cluster", "leave")
    old.exit_code()

    has("the error", laptop.error("status", "-timeout", "500ms"), "connection refused", "one command with -server")
    has("the error", fixed.error("status", "-timeout", "500ms"), "log in again")
    for machine in (laptop, fixed):
        machine.cli("entry", "count", "-server", address(new[0]))
    same("the addresses", sorted(laptop.context()["addresses"]), sorted(map(address, new)))
    same("the fixed addresses", fixed.context()["addresses"], [address(old)])
    console.data("status", lambda data: data["voters"] == 2)


@test("login-best-error", slow=True)
def best_error(w):
    """The last attempt goes to an address that accepts connections and never answers."""
    alive, dead = Cluster(w, 2).nodes
    laptop = Laptop(w).login(alive)
    other = w.server().start()
    dead.kill()
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        silent = "127.0.0.1:%d" % frozen.getsockname()[1]
        laptop.edit_context(addresses=[address(other), silent], fixed_addresses=True)
        has("the error", laptop.error("status", "-timeout", "4s").splitlines()[-1], "rebuilt from a backup")
        alive.wait_log("state=alone", 30)
        laptop.edit_context(addresses=[address(alive), silent, address(other)])
        has("the error", laptop.error("entry", "create", "-parentID", "spiffe://%s/a" % TD, "-spiffeID",
                                      "spiffe://%s/b" % TD, "-selector", "unix:uid:1",
                                      "-timeout", "5s").splitlines()[-1], "no leader")
