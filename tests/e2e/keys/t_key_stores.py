# SPDX-License-Identifier: Apache-2.0
"""Key stores and upstream CAs that answer with errors, are unreachable at a start, or are the wrong ones.
The plugin is plugin.py. t_cloud.py has SPIRE's real plugins."""
import contextlib
import json
import os
import pathlib
import re

from caller_rights import Clock
from cluster import Cluster
from hsm import authorities, await_authorities, refusal, rotate, signs
from lib import check, create_entry, free_port, has, same, test, until
from plugin_faults import (HEALTH, MINT_JWT, RECOVERED, STALLED, PluginCluster, edit_config, key_id, page,
                           use_key_manager)
from plugins import Plugin
from released import LONG_CA_TTL, unpack

LOADED, INTERNAL = "Loaded this node's CA keys", 13
FAST_JOBS = "job.speed=10,"


def mint_error(server):
    with contextlib.closing(server.link()) as link:
        return link.call("SVID.MintJWTSVID", [MINT_JWT])[1:3]


def problems(node):
    return json.dumps(node.status()["problems"])


def key_names(plugin):
    return sorted(name[:-4] for name in os.listdir(plugin.folder) if name.endswith(".key"))


def switch_store(server, old, new):
    edit_config(server, re.escape(old.folder + '"'), new.folder + '"')


def give_consent(server, log):
    """Copies the setting from the refusal."""
    setting = re.search(r"abandon_authorities = \[.*?\]", log.replace('\\"', '"'))[0]
    edit_config(server, r"server \{", "server {\n  " + setting)


class ReadyCluster(PluginCluster):
    def __init__(self, w, kind, **more):
        self.health = {}
        super().__init__(w, kind, top=lambda name: HEALTH % self.health.setdefault(name, free_port()), **more)

    def ready(self, node):
        return page(self.health[node.name], "/ready")


@test("key-store-errors", slow=True)
def errors(w):
    """No request fails while one node's KeyManager answers with errors of any code, also after a restart."""
    c = ReadyCluster(w, "KeyManager", limits=FAST_JOBS)
    sick = c.nodes[0]
    own = key_id(sick)
    for fault, cause in ("fail", "told to fail"), ("deny", "told to deny"):
        since = sick.mark()
        sick.plugin.go_wrong(fault + " SignData")
        check(key_id(sick) not in (own, None), "another member signs for the first call that fails")
        signs(sick)
        until("both kinds are reported", lambda: sick.log(since).count(STALLED) == 2, 20)
        signs(sick)
        same("/ready", c.ready(sick)[0], 200)
        sick.plugin.go_wrong(None)
        until("both kinds recover", lambda: sick.log(since).count(RECOVERED) == 2, 30)
        until("the node signs with its own key again", lambda: key_id(sick) == own, 30)
    has("the log", sick.log(), "The KeyManager failed to sign", "told to fail")

    sick.plugin.go_wrong("deny SignData")
    sick.stop()
    sick.start()
    check(key_id(sick) not in (own, None), "another member signs after the restart")
    until("status names the cause", lambda: cause in problems(c.nodes[1]), 90)
    sick.plugin.go_wrong(None)
    until("the node signs with its own key", lambda: key_id(sick) == own, 30)
    until("status has no problem", lambda: "signing_" not in problems(c.nodes[1]), 30)


@test("key-store-errors-everywhere", slow=True, limit=240)
def everywhere(w):
    """Nodes that all fail alike are not ready, but keep their ports open. A node that is cut off closes its port."""
    c = ReadyCluster(w, "KeyManager")
    for node in c.nodes:
        node.plugin.go_wrong("fail SignData")
    for node in c.nodes:
        code, message = mint_error(node)
        same("the code", code, INTERNAL)
        has("the error", message, "failed to sign JWT-SVID", "told to fail")
    for node in c.nodes:
        until(node.name + " is not ready", lambda: c.ready(node)[0] == 500, 30)
        has("/ready", c.ready(node)[1], "the KeyManager has been failing for", "told to fail")
    # A port closes 15 s after the first failure.
    until("the failure has lasted", lambda: min(n.gauges("trefoil_signing_wait_seconds")[0] for n in c.nodes) > 20, 60)
    same("open ports", [node.listens() for node in c.nodes], [True] * 3)
    create_entry(c.nodes[0], "web", "spiffe://example.org/parent", "unix:uid:1")

    first = c.nodes[0]
    for node in c.nodes[1:]:
        node.freeze()
    until("the node that is cut off closes its port", lambda: not first.listens(), 60)
    for node in c.nodes[1:]:
        node.resume()
    for node in c.nodes:
        node.plugin.go_wrong(None)
    for node in c.nodes:
        until(node.name + " is ready", lambda: c.ready(node)[0] == 200, 60)
        signs(node)


@test("key-store-errors-single")
def single(w):
    """A single server reports SPIRE's code and text, and is not ready until the KeyManager signs again."""
    plugin, port = Plugin(w, "KeyManager"), free_port()
    s = use_key_manager(w.server(top=HEALTH % port), plugin).start()
    plugin.go_wrong("deny SignData")
    same("the error", mint_error(s), (INTERNAL, "failed to sign JWT-SVID: keymanager(own): it is told to deny"))
    until("the server is not ready", lambda: page(port, "/ready")[0] == 500, 30)
    plugin.go_wrong(None)
    until("the server is ready", lambda: page(port, "/ready")[0] == 200, 30)


def restart_two(c, fault):
    """Restarts two of three members with that fault. -> those members"""
    sick = c.nodes[:2]
    for node in sick:
        node.plugin.go_wrong(fault)
        node.kill()
    for node in sick:
        node.spawn()
    for node in sick:
        until(node.name + " listens", node.listens, 90, (lambda: not node.alive(), lambda: node.log()[-3000:]))
    create_entry(sick[0], "written-" + fault.replace(" ", "-"), "spiffe://example.org/parent", "unix:uid:1")
    for node in sick:
        c.world.mint(node, "web", "spiffe://example.org/web")
        same("a JWT-SVID", mint_error(node), (0, ""))
    return sick


@test("key-store-unreachable-at-start", slow=True, limit=400)
def unreachable_at_start(w):
    """Members start, vote and serve, and later use the keys that they had."""
    c = PluginCluster(w, "KeyManager", limits=FAST_JOBS + "plugin.service_ms=1000,")
    for node in c.nodes:
        node.await_own_authorities()
    before = [authorities(node) for node in c.nodes[:2]]
    for fault in "fail Configure", "hold Configure", "deny GetPublicKeys":
        marks = [node.mark() for node in c.nodes]
        sick = restart_two(c, fault)
        until("status reports it", lambda: "the KeyManager cannot sign since the start" in problems(c.nodes[2]), 30)
        has("a manual rotation", sick[0].cli("localauthority", "x509", "prepare", code=None)[2], "not loaded its keys")
        for node in sick:
            node.plugin.go_wrong(None)
        for node, mark in zip(sick, marks):
            node.wait_log(LOADED, 90, mark)
        same("the authorities", [authorities(node) for node in sick], before)
        until("each node signs with its own key", lambda: len(set(map(key_id, c.nodes))) == 3, 30)
        until("status has no problem", lambda: "signing_" not in problems(c.nodes[2]), 30)


@test("key-store-mistakes-at-start", slow=True)
def mistakes_at_start(w):
    """A mistake in plugin_data stops every start, and an unreachable store stops the first one."""
    c = PluginCluster(w, "KeyManager", n=2)
    member = c.nodes[1]
    member.stop()
    edit_config(member, "anything", "refuse")
    has("the log", refusal(member), "failed to configure plugin", "plugin_data says so")
    for fault in "fail Configure", "deny SignData":
        plugin = Plugin(w, "KeyManager", "new-" + fault.split()[0])
        plugin.go_wrong(fault)
        new = use_key_manager(w.server(fault.split()[0], top='cluster { name = "new" bind_port = %d }' % free_port()),
                              plugin)
        same("exit status", new.spawn("-bootstrap").exit_code(), 1)
        has("the log", new.log(), "it is told to " + fault.split()[0])


@test("upstream-unreachable-at-start", slow=True, limit=300)
def upstream_at_start(w):
    """Members with a CA start and sign while their UpstreamAuthority cannot be configured, and rotate afterward."""
    c = PluginCluster(w, "UpstreamAuthority", limits=FAST_JOBS)
    for node in c.nodes:
        node.await_own_authorities()
    before = [authorities(node) for node in c.nodes[:2]]
    sick = restart_two(c, "fail Configure")
    same("the authorities", [authorities(node) for node in sick], before)
    until("status reports it", lambda: "plugin_down" in problems(c.nodes[2]), 90)
    has("a manual rotation", sick[0].cli("localauthority", "x509", "prepare", code=None)[2], "told to fail")
    for node in sick:
        node.plugin.go_wrong(None)
    until("a rotation works", lambda: sick[0].cli("localauthority", "x509", "prepare", code=None)[0] == 0, 90)


@test("upstream-fails-when-due", slow=True)
def upstream_when_due(w):
    """As with Vault, the plugin starts, but issues no CA. A successor is due, and the current CA still signs."""
    plugin = Plugin(w, "UpstreamAuthority")
    clock = Clock(w)
    s = w.server(plugins=plugin.block, env={**clock.env, "TREFOIL_SET": "rotate.check_ms=500"}).start()
    before = authorities(s)[0]
    s.stop()
    clock.set(30 * 3600)  # the CA is valid for 48 hours
    plugin.go_wrong("fail MintX509CAAndSubscribe")
    s.start().wait_log("Unable to rotate X509 CA", 20)
    same("the CA", authorities(s)[0], before)
    same("a JWT-SVID", mint_error(s), (0, ""))


@test("key-store-wrong-single")
def wrong_single(w):
    """A single server refuses the wrong key store, loses nothing, and replaces its CA only with consent."""
    right, wrong = Plugin(w, "KeyManager", "right"), Plugin(w, "KeyManager", "wrong")
    s = w.server().start()
    on_disk = authorities(s)
    s.stop()
    os.rename(s.data + "/keys.json", w.dir + "/keys.json")
    has("the log", refusal(s), 'KeyManager \\"disk\\" lacks the key', "check keys_path", on_disk[0])
    os.rename(w.dir + "/keys.json", s.data + "/keys.json")
    same("the authorities", authorities(s.start()), on_disk)
    s.stop()

    log = refusal(use_key_manager(s, right))
    has("the log", log, "return to the previous KeyManager", *on_disk)
    give_consent(s, log)
    in_store = authorities(s.start())
    check(not set(in_store) & set(on_disk), "the authorities were not replaced")
    s.stop()

    switch_store(s, right, wrong)
    has("the log, despite the earlier consent", refusal(s), "check its region", *in_store)
    same("keys in the wrong store", key_names(wrong), [])
    switch_store(s, wrong, right)
    same("the authorities", authorities(s.start()), in_store)
    signs(s)


@test("key-store-wrong-members", slow=True, limit=240)
def wrong_members(w):
    """Members that all get the wrong store wait. One of them may replace its CA while another one signs."""
    c = PluginCluster(w, "KeyManager")
    for node in c.nodes:
        node.await_own_authorities()
    before, bundle = [authorities(node) for node in c.nodes], c.nodes[0].cli("bundle", "show")
    for node in c.nodes:
        node.kill()
        node.wrong = Plugin(w, "KeyManager", node.name + "-wrong")
        switch_store(node, node.plugin, node.wrong)
    for node in c.nodes:
        node.spawn()
    for node in c.nodes:
        node.wait_log("Cannot load this node's CA keys", 30)
        has("the log", node.log(), "waiting for a member that can sign", "abandon_authorities")
    c.leader()
    same("the bundle", c.nodes[0].cli("bundle", "show"), bundle)
    same("new keys", [key_names(node.wrong) for node in c.nodes], [[]] * 3)

    first = c.nodes[0]
    first.kill()
    switch_store(first, first.wrong, first.plugin)
    same("the authorities", authorities(first.start(seconds=60)), before[0])
    for node, old in zip(c.nodes[1:], before[1:]):
        node.wait_log(LOADED, 30)
        await_authorities(node)
        check(not set(old) & set(authorities(node)), "the authorities were not replaced")
        signs(node)


class SharingCluster(Cluster):
    def __init__(self, w, **more):
        self.plugin = Plugin(w, "KeyManager")
        super().__init__(w, **more)

    def prepared(self, node):
        return use_key_manager(node, self.plugin)


@test("key-store-shared", slow=True)
def shared(w):
    """Nodes that share a key store keep their own keys. The names fit into gcp_kms."""
    c = SharingCluster(w, n=2)
    for node in c.nodes:
        node.await_own_authorities()
        rotate(node)
    names = key_names(c.plugin)
    same("keys", len(names), 8)
    check(max(map(len, names)) <= 12, "a name is too long: %s" % names)
    for node in c.nodes:
        before = authorities(node)
        node.stop()
        same("the authorities", authorities(node.start()), before)
        rotate(node)
        signs(node)
    same("the names", key_names(c.plugin), names)
    check("failed to sign" not in c.nodes[0].log() + c.nodes[1].log(), "a node has lost a key")


@test("key-store-released-names", slow=True)
def released_names(w):
    """A node of release 0.5.0 keeps its keys and their names, so that no key is left behind."""
    unpack(w, "0.5.0-key-names")
    plugin = Plugin(w, "KeyManager")
    s = use_key_manager(w.server(server=LONG_CA_TTL), plugin).start()
    same("the authorities", authorities(s), pathlib.Path(w.dir, "authorities").read_text().split())
    rotate(s)
    rotate(s)
    signs(s)
    same("the names", key_names(plugin), ["trefoil-%s-%s" % (kind, slot) for kind in ("JWT-Signer", "x509-CA")
                                          for slot in "AB"])
