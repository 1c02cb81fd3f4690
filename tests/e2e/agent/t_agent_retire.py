# SPDX-License-Identifier: Apache-2.0
"""Retiring machines, by hand and from a script."""
import json
import os

from enrollment import Host
from installation import Installation
from lib import SERVER, has, run, same, test
from page_text import PageText


def listed(fleet):
    return [agent["trefoil"] for agent in json.loads(fleet.cli("agent", "list", "-output", "json"))["agents"]]


@test("retire-rebuilt-machine", needs="jq")
def rebuilt_machine(w):
    """The manual's script evicts the old agent, but neither a banned one nor the new one, which is offline."""
    fleet = Installation(w)
    fleet.enroll("db1")
    fleet.enroll("web1").agent.kill()
    ids = {}
    for name in "banned", "new":
        w.write("token.json", token := fleet.cli("agent", "token", "-name", "web1", "-output", "json"))
        Host(w, name).enroll(json.loads(token)["token"])
        ids[name] = json.loads(token)["agent_id"]
    fleet.cli("agent", "ban", ids["banned"])
    (script,) = PageText("docs/deploy/agent.md").samples["Enroll an agent again"]
    env = {**os.environ, "PATH": os.path.dirname(SERVER) + ":" + os.environ["PATH"],
           "TREFOIL_SOCKET": fleet.nodes[0].sock}
    code, out, err = run(["bash", "-e", "-o", "pipefail", "-c", 'cd "$0"\n' + script, w.dir], env=env)
    same("the script: " + out + err, code, 0)
    same("the agents named web1", {a["spiffe_id"] for a in listed(fleet) if a["name"] == "web1"}, set(ids.values()))
    same("the other machine", [(a["state"], a["address"]) for a in listed(fleet) if a["name"] == "db1"],
         [("connected", "127.0.0.1")])


@test("retire-names-remaining-entries", slow=True)
def remaining_entries(w):
    fleet = Installation(w)
    fleet.enroll("web1")
    fleet.cli("agent", "evict", "web1")
    has("the note", fleet.nodes[0].stderr, "these entries remain: /web1. ", "the ID /host/web1")
