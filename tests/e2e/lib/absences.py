# SPDX-License-Identifier: Apache-2.0
"""Steps for tests in which agents of an Installation are down."""
import json
import pathlib
import re
import shutil

from enrollment import Host
from installation import Installation
from lib import TD, check, has, same, until
from offline_root import Pki


def with_upstream_ca(w, n_nodes=1):
    return Installation(w, n_nodes, init=("-upstream", Pki(w).installed))


def stored(host):
    """The files from which the agent gets its identity."""
    return {path.name: path.read_text() for path in pathlib.Path(host.dir, "data").glob("*.json")}


def stored_svid(host):
    return json.loads(stored(host)["agent-data.json"])["svid"]


def records(site):
    """Maps the ID of each agent to its record."""
    return {"spiffe://%s%s" % (TD, agent["id"]["path"]): agent
            for agent in json.loads(site.cli("agent", "list", "-output", "json"))["agents"]}


def agent_id(host):
    return re.search(r'SVID loaded.*spiffe_id="(.*?)"', host.agent.log())[1]


def switch_off(site, until_s):
    """Cuts the power, and starts only the servers at the later time."""
    site.cut_power()
    site.clock.set(until_s)
    site.start_servers()


def start(site, host, *flags, **env):
    """Starts the agent with an empty log."""
    pathlib.Path(site.w.dir, pathlib.Path(host.dir).name + ".log").unlink(missing_ok=True)
    name, host.name = host.name, pathlib.Path(host.dir).name  # a clone has its own log
    host.spawn(*flags, **{**site.clock.env, **env})
    host.name = name
    return host


def returns(site, host, *flags, **env):
    """The agent gets a new SVID, and a server signs for it. A cached SVID would not show that."""
    before = stored_svid(host)
    start(site, host, *flags, **env)
    host.agent.wait_log("Successfully reattested node", 60)
    until(host.name + " stores its SVID", lambda: stored_svid(host) != before, 30)
    host.agent.wait_log("Creating X509-SVID", 60)
    site.serves(host)


def is_refused(site, host, *causes):
    """The agent exits, names the cause, and keeps its SVID and its key."""
    before = stored(host)
    svid = stored_svid(host)
    same("the exit status of " + host.name, start(site, host).agent.exit_code(60), 1)
    has("the last line of " + host.name, host.agent.log().splitlines()[-1], *causes)
    same("the stored SVID", stored_svid(host), svid)
    keys = [set(json.loads(files["keys.json"])["keys"].values()) for files in (before, stored(host))]
    check(keys[0] & keys[1], "the agent has deleted its keys")


def clone(host, name):
    """A copy of the stopped agent's disk."""
    copy = Host(host.w, name)
    shutil.copytree(host.dir + "/data", copy.dir + "/data")
    copy.conf.write_text(host.conf.read_text().replace(host.dir, copy.dir))
    copy.name = host.name
    return copy


def new_token(site, name, *flags):
    return json.loads(site.cli("agent", "token", "-name", name, "-output", "json", *flags))["token"]
