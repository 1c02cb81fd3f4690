# SPDX-License-Identifier: Apache-2.0
"""Which agents return after an absence, and which do not."""
import os
import re
import types

from absences import (agent_id, clone, is_refused, new_token, records, returns, start, stored, stored_svid,
                      switch_off, with_upstream_ca)
from agent_routes import Proxy
from caller_rights import Clock
from clocks import DAY, HOUR
from installation import WALKED, Installation
from lib import check, has, run, same, test, until

TOO_LONG = "for longer than max_absence"
ROTATED = "Successfully rotated agent SVID"
CANNOT_RETURN = "the agent cannot return"


def server_logs(site):
    return "".join(node.server.log() for node in site.nodes)


def replace_cas(site):
    site.cli("ca", "rotate", "x509", "-emergency", "-yes", "-agentWait", "1s", "-bundleWait", "0s", "-svidWait", "0s")


def enroll_again(site, host, token):
    status, out, err = run(host.enroll_command(token), env={**os.environ, **site.clock.env})
    same("enroll: " + out + err, status, 0)
    return out


def absences(site, walks):
    site.cli("settings", "set", "server.audit_log_enabled=true")
    host = site.enroll()
    before, now_s = records(site).keys(), 0
    for n, absence_s in enumerate((5 * HOUR, 30 * DAY, 89 * DAY), 1):
        now_s += absence_s
        switch_off(site, now_s)
        returns(site, host)
        same("whether it has followed handovers", WALKED in host.agent.log(), walks and absence_s > DAY)
        same("the agents", records(site).keys(), before)
        same("audited returns", len(re.findall('returned_as="%s".*status=success' % agent_id(host),
                                               server_logs(site))), n)
    switch_off(site, now_s + 92 * DAY)
    is_refused(site, host, TOO_LONG)
    old_id = agent_id(host)
    has("enroll", enroll_again(site, host, new_token(site, host.name)), "agent evict -spiffeID " + old_id)
    site.serves(start(site, host))


@test("return-absences", slow=True)
def self_signed(w):
    absences(Installation(w), walks=True)


@test("return-absences-upstream", slow=True)
def upstream(w):
    absences(with_upstream_ca(w), walks=False)


@test("return-turned-off", slow=True)
def turned_off(w):
    """The setting also applies to records and CAs from before it was changed."""
    site = Installation(w)
    host = site.enroll()
    site.cli("settings", "set", "server.max_absence=0")
    switch_off(site, 5 * HOUR)
    is_refused(site, host, CANNOT_RETURN, "max_absence")
    switch_off(site, 30 * DAY)
    is_refused(site, host, "cannot verify the server", "no CA handover")
    replace_cas(site)
    later = site.enroll("web2")
    switch_off(site, 60 * DAY)
    is_refused(site, later, "cannot verify the server", "max_absence")


@test("return-not-withdrawn", slow=True)
def withdrawn(w):
    """Agents that were banned or evicted while they were off, and an image from before the original's return."""
    site = Installation(w)
    banned, evicted, original = (site.enroll(name) for name in ("banned", "evicted", "original"))
    switch_off(site, 30 * DAY)
    image = clone(original, "image")
    site.cli("agent", "ban", "-spiffeID", agent_id(banned))
    site.cli("agent", "evict", "-spiffeID", agent_id(evicted))
    returns(site, original)
    before = records(site)
    for host in banned, evicted, image:
        is_refused(site, host, CANNOT_RETURN)
    same("the records", records(site), before)
    site.cli("agent", "ban", "-spiffeID", agent_id(original))
    original.agent.exit_code()
    check("former-keys.json" not in stored(original), "the banned agent has kept its former keys")


@test("return-clones", slow=True)
def clones(w):
    """Of the copies that return together, exactly one keeps the identity."""
    site = Installation(w)
    survivor = site.enroll()
    for n in range(1, 4):
        switch_off(site, n * 5 * HOUR)
        copies = [survivor, clone(survivor, "clone%d" % n)]
        site.hosts.append(copies[1])
        site.nodes[0].server.freeze()
        for host in copies:
            start(site, host)
        site.nodes[0].server.resume()

        def sync_until_one_exits():
            """An idle agent learns of a denial only with its next call."""
            site.cli("entry", "create", "-parentID", "web1", "-spiffeID", "/other" + os.urandom(4).hex(),
                     "-selector", "unix:uid:12345")
            return not all(host.agent.alive() for host in copies)
        until("one copy exits", sync_until_one_exits, 60)
        survivor = next((host for host in copies if host.agent.alive()), None)
        check(survivor, "both copies have exited")
        site.serves(survivor)


@test("return-with-leftover-token", slow=True)
def leftover_token(w):
    """An expired token stays in the agent's flags. It pins a CA that the agent lacks, and later none that exists."""
    site = Installation(w)
    host = site.enroll()
    host.conf.write_text(re.sub(r"(?m)^ *(join_token|trust_bundle_path).*$", "", host.conf.read_text()))
    switch_off(site, 30 * DAY)
    leftover, before = new_token(site, "web1"), records(site).keys()
    for now_s in 30 * DAY + HOUR, 60 * DAY:
        switch_off(site, now_s)
        returns(site, host, "-joinToken", leftover)
    switch_off(site, 60 * DAY + HOUR)
    replace_cas(site)
    returns(site, host, "-joinToken", leftover)
    same("the agents", records(site).keys(), before)

    host.agent.kill()  # a valid token goes before the handovers
    replace_cas(site)
    returns(site, host, "-joinToken", new_token(site, "web1"))
    check(WALKED not in host.agent.log(), "the agent has followed handovers")
    same("the number of agents", len(records(site)), 2)


@test("return-after-rotations", slow=True, limit=240)
def rotations(w):
    """One agent returns while its SVID is valid, the second time without a restart. The other misses 15 CAs."""
    site = Installation(w)
    early, late = site.enroll("early"), site.enroll("late")
    early.agent.kill()
    late.agent.kill()
    for _ in range(2):
        replace_cas(site)
    start(site, early).agent.wait_log(ROTATED, 60)  # the server accepts the key that the record names
    has("the log", early.agent.log(), WALKED)
    site.serves(early)
    mark = early.agent.mark()
    early.agent.freeze()
    site.nodes[0].server.kill()  # closes the agent's connection
    site.start_servers()
    replace_cas(site)
    early.agent.resume()
    early.agent.wait_log(ROTATED, 60, mark)
    site.serves(early)
    for n in range(1, 13):
        switch_off(site, n * 25 * HOUR)
    returns(site, late)


@test("return-to-new-members", slow=True, limit=240)
def new_members(w):
    """The agents know only the first node's CA, and a load balancer's address. That node fails, and is removed."""
    site = Installation(w)
    hosts, first, balancer = [site.enroll(name) for name in ("web1", "web2", "web3")], site.nodes[0], Proxy(None)
    for host in hosts:
        host.agent.kill()
        host.conf.write_text(host.conf.read_text().replace(str(first.ports["-serverPort"]), str(balancer.port)))
    voter, _, signer = site.join(), site.join(), site.join("-signer")
    for node in site.nodes:
        node.server.wait_log("X509 CA prepared", 60)

    def lead_to(node):
        balancer.server = types.SimpleNamespace(host="127.0.0.1", port=node.ports["-serverPort"])

    site.nodes.remove(first)
    first.server.kill()
    switch_off(site, 3 * HOUR)
    for host, node in zip(hosts, (voter, signer)):
        lead_to(node)
        start(site, host).agent.wait_log(WALKED, 60)
        site.serves(host)
    site.cli("cluster", "remove", first.name, "-revoke", "-renewIn", "0s", "-yes")
    switch_off(site, 30 * DAY)
    returns(site, hosts[2])


@test("return-without-quorum", slow=True, limit=240)
def without_quorum(w):
    """The agent waits for a quorum. The node with which it enrolled never comes back."""
    site = Installation(w, 3)
    host = site.enroll()
    until("the agent knows all members", lambda: all(
        str(node.ports["-serverPort"]) in "".join(stored(host).values()) for node in site.nodes), 60)
    for now_s, up in (5 * HOUR, site.nodes[:2]), (30 * DAY, site.nodes[1:]):
        site.cut_power()
        site.clock.set(now_s)
        up[0].start(up[0].printed)
        start(site, host)
        until("the agent retries", lambda: host.agent.log().count("Could not reattest agent") >= 4, 60,
              (lambda: not host.agent.alive(), host.agent.log))
        site.start_servers(up[1:])
        site.serves(host, 90)
        if now_s < DAY:
            site.start_servers(site.nodes[2:])


@test("return-with-faults", slow=True, limit=240)
def faults(w):
    """A response is lost, or the agent is killed at one of its writes. It then stays off until its SVID has expired."""
    site = Installation(w)
    host, node, now_s = site.enroll(), site.nodes[0], 0
    for fault in "agent.rename:1", "agent.rename:2", "keys.rename:2", "keys.rename:3", "agent.sync:3":
        now_s += 2 * DAY
        switch_off(site, now_s)
        start(site, host, TREFOIL_FAULT=fault + ":kill")
        until("the agent is killed or serves", lambda: not host.agent.alive() or site.fetch(host)[0] == 0, 60)
        now_s += 5 * HOUR
        switch_off(site, now_s)
        returns(site, host)
    site.cut_power()
    site.clock.set(now_s + 2 * DAY)
    node.server.env["TREFOIL_FAULT"] = "attest.respond:1"
    node.server.spawn()
    returns(site, host)
    has("the log", host.agent.log(), "the response was lost")


@test("return-with-failing-disk", slow=True)
def failing_disk(w):
    """The agent serves although it can store nothing. The key on its disk stays valid, also through renewals."""
    site = Installation(w)
    host = site.enroll()
    failing = {"LD_PRELOAD": site.clock.shim + " " + w.preload("faultio"), "FAULTIO": w.write("disk", "1")}
    switch_off(site, 30 * DAY)
    before = stored_svid(host)
    site.serves(start(site, host, **failing))
    for n in 1, 2:
        mark = host.agent.mark()
        site.clock.set(30 * DAY + n * 200 * 60)  # the last quarter of agent_ttl
        host.agent.wait_log(ROTATED, 60, mark)
        site.serves(host)
    same("the stored SVID", stored_svid(host), before)
    switch_off(site, 60 * DAY)
    returns(site, host)


@test("return-with-wrong-clocks", slow=True, limit=240)
def wrong_clocks(w):
    """The agent boots with the time of its shutdown. Later, the server boots a year ahead."""
    site = Installation(w)
    host, own = site.enroll(), Clock(w, "agent-clock")
    switch_off(site, 30 * DAY)
    before = stored(host)
    start(site, host, **own.env).agent.wait_log("Cannot follow the CA handovers", 60)
    same("the agent's files", stored(host), before)
    own.set(30 * DAY)
    host.agent.wait_log("Successfully reattested node", 60)
    site.serves(host)

    site.cut_power()
    site.clock.set(425 * DAY)
    own.set(60 * DAY)
    site.start_servers()
    before = stored(host)
    start(site, host, **own.env).agent.wait_log("Cannot follow the CA handovers", 60)
    same("the agent's files", stored(host), before)
    switch_off(site, 60 * DAY)
    returns(site, host)


@test("return-enroll-again", slow=True)
def enroll_after_expiry(w):
    """A boot script may run `enroll` with the same token at each start."""
    site = Installation(w)
    host = site.enroll()
    host.agent.kill()
    token = new_token(site, host.name)
    enroll_again(site, host, token)
    site.serves(start(site, host))
    switch_off(site, 30 * DAY)
    has("enroll", enroll_again(site, host, token), "already attested with this token")
    returns(site, host)
