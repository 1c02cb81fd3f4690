# SPDX-License-Identifier: Apache-2.0
"""Plugins that hang: they are restarted, and other members sign meanwhile. The plugin is plugin.py."""
import contextlib
import json
import os
import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor

from crowd import NO_LIMITS
from lib import TD, check, claims, create_entry, free_port, has, same, test, until
from logins import Laptop
from plugin_faults import (COMPOSE, HEALTH, METRICS, MINT_JWT, RECOVERED, STALLED, PluginCluster, key_id, mint, page,
                           real_calls, use_key_manager)
from plugins import BY_PLUGIN, Plugin, attest, our_agent
from workloads import Caller, ask, names, served

HUNG = "Plugin is hung; restarting it"


def runs(port, kind):
    return float(re.search(r'trefoil_plugin_runs\{.*type="%s"\} (\S+)' % kind, page(port, "/metrics")[1])[1])


def mint_and_give_up(server, plugin, method):
    """A caller with a short deadline, whose request reaches that method of the plugin."""
    before = len(plugin.calls(method))

    def has_reached():
        with contextlib.suppress(socket.timeout), contextlib.closing(server.link(timeout=0.5)) as link:
            link.call("SVID.MintJWTSVID", [MINT_JWT])
        return len(plugin.calls(method)) > before

    until("the plugin is called", has_reached, 20)


def was_restarted(process, kind, cause, since=0):
    lines = process.log(since).splitlines()
    return any(HUNG in line and "plugin_type=" + kind in line and cause in line for line in lines)


def server_with_all_types(w, **more):
    kinds = "KeyManager", "CredentialComposer", "NodeAttestor", "UpstreamAuthority", "BundlePublisher", "Notifier"
    plugins = {kind: Plugin(w, kind, "own" if kind == "NodeAttestor" else kind.lower()) for kind in kinds}
    s = w.server(plugins="\n".join(plugins[kind].block for kind in kinds[1:]), server=NO_LIMITS, **more)
    return use_key_manager(s, plugins["KeyManager"]).start(), plugins


def agent_with_all_types(w, **more):
    kinds = "NodeAttestor", "WorkloadAttestor", "SVIDStore"
    plugins = {kind: Plugin(w, "Agent" + kind, kind.lower()) for kind in kinds}
    s = w.server(plugins=Plugin(w).block, server=NO_LIMITS).start()
    own = {kind: plugin.block.replace('"%s"' % kind.lower(), '"own"') for kind, plugin in plugins.items()}
    a = our_agent(w, s, own["NodeAttestor"], plugins=own["WorkloadAttestor"] + "\n" + own["SVIDStore"], **more)
    return s, a, plugins


def stop_all(process, plugins, port):
    pids = {kind: plugin.pid for kind, plugin in plugins.items()}
    for pid in pids.values():
        os.kill(pid, signal.SIGSTOP)
    for kind, plugin in plugins.items():
        until(kind + " is restarted", lambda: was_restarted(process, kind, "stopped by a signal"), 10)
        until(kind + " runs again", lambda: runs(port, kind) == 1 and plugin.pid != pids[kind], 20)
    has("the log", process.log(), "remedy=")


@test("hung-plugin-stopped", slow=True)
def stopped(w):
    """Each of the server's types is restarted after SIGSTOP, although nobody calls it."""
    port = free_port()
    s, plugins = server_with_all_types(w, top=METRICS % port)
    stop_all(s, plugins, port)
    same("the composer's claim", claims(s.call("SVID.MintJWTSVID", MINT_JWT)["svid"]["token"])["team"][0], "a")
    same("an attestation", attest(w, s, "one")[1:], (0, ""))
    same("exit status", s.stop(), 0)


@test("hung-plugin-calls", slow=True)
def calls(w):
    """Each of the server's types is restarted when it answers health checks but no calls, even if callers give up."""
    port = free_port()
    s, plugins = server_with_all_types(w, top=METRICS % port, env={"TREFOIL_SET": "plugin.hung_ms=3000"})

    def hang(trigger, **methods):
        for kind, method in methods.items():
            plugins[kind].go_wrong("hang " + method)
        trigger()
        for kind, method in methods.items():
            until(kind + " is restarted", lambda: was_restarted(s, kind, "any %s call" % method), 20)

    def attest_and_give_up():
        with contextlib.suppress(socket.timeout):
            attest(w, s, "one", timeout=1)
        return plugins["NodeAttestor"].calls("Attest")

    until("the Notifier has the bundle", lambda: plugins["Notifier"].calls("NotifyAndAdvise"), 20)
    hang(lambda: s.cli("localauthority", "jwt", "prepare"), BundlePublisher="PublishBundle", Notifier="Notify")
    hang(lambda: until("the plugin is called", attest_and_give_up, 20), NodeAttestor="Attest")
    hang(lambda: s.cli("localauthority", "x509", "prepare", code=None), UpstreamAuthority="MintX509CAAndSubscribe")
    for kind, method in ("KeyManager", "SignData"), ("CredentialComposer", "ComposeWorkloadJWTSVID"):
        hang(lambda: mint_and_give_up(s, plugins[kind], method), **{kind: method})
        until("the metric shows that the restart has not helped", lambda: runs(port, kind) == 0, 20)
        plugins[kind].go_wrong(None)
        until("the metric shows the recovery", lambda: runs(port, kind) == 1, 30)
        s.call("SVID.MintJWTSVID", MINT_JWT)


@test("hung-plugin-agent", slow=True)
def in_the_agent(w):
    """Each of the agent's types is restarted in both cases. A caller outlasts a stopped WorkloadAttestor."""
    port = free_port()
    s, a, plugins = agent_with_all_types(w, top=METRICS % port)
    a.env["TREFOIL_SET"] = "plugin.hung_ms=4000,plugin.await_ms=60000"
    plugins["NodeAttestor"].go_wrong("hang AidAttestation")
    a.spawn()
    until("NodeAttestor is restarted", lambda: was_restarted(a, "NodeAttestor", "any AidAttestation call"), 20)
    plugins["NodeAttestor"].go_wrong(None)
    a.wait_log("Node attestation was successful", 30)
    create_entry(s, "own", a.id(s), BY_PLUGIN)
    served(a, "own")

    stop_all(a, plugins, port)
    os.kill(plugins["WorkloadAttestor"].pid, signal.SIGSTOP)
    same("what a caller gets during the restart", names(ask(a)), ["own"])

    plugins["WorkloadAttestor"].go_wrong("hang AttestWorkload")
    plugins["SVIDStore"].go_wrong("hang PutX509SVID")
    create_entry(s, "kept", a.id(s), "own:name:a", more=["-storeSVID"])
    with Caller(a) as caller:
        caller.begin()
        for kind, method in ("WorkloadAttestor", "Attest"), ("SVIDStore", "PutX509SVID"):
            until(kind + " is restarted", lambda: was_restarted(a, kind, "any %s call" % method), 20)
    same("exit status", a.stop(), 0)


@test("hung-plugin-mute")
def mute(w):
    """A process that is not stopped, but answers no health check, is reported first and then restarted."""
    plugin, port = Plugin(w), free_port()
    s = w.server(plugins=plugin.block, top=METRICS % port).start()
    plugin.go_wrong("hang Check")
    until("the metric shows it", lambda: runs(port, "NodeAttestor") == 0, 10)
    until("it is restarted", lambda: was_restarted(s, "NodeAttestor", "has not responded to a health check"), 20)
    plugin.go_wrong(None)
    until("it runs again", lambda: runs(port, "NodeAttestor") == 1, 20)


@test("hung-plugin-only-slow")
def only_slow(w):
    """Slow calls, abandoned calls and a silent subscription cause no restart."""
    s, plugins = server_with_all_types(w)
    plugins["KeyManager"].go_wrong("slow3 SignData")
    mint_and_give_up(s, plugins["KeyManager"], "SignData")
    s.call("SVID.MintJWTSVID", MINT_JWT)
    plugins["KeyManager"].go_wrong("slow12 GenerateKey")  # longer than a silent process is tolerated
    s.call("LocalAuthority.PrepareJWTAuthority")
    check(HUNG not in s.log(), "a plugin was restarted")
    s.serves()


@test("hung-signing-single", slow=True)
def single(w):
    """A single server is not ready while its composer hangs, and recovers without any request."""
    plugin, port = Plugin(w, "CredentialComposer"), free_port()
    s = w.server(plugins=plugin.block, top=HEALTH % port, env={"TREFOIL_SET": "sign.probe_ms=2000"}).start()
    same("/ready", page(port, "/ready")[0], 200)
    plugin.go_wrong("hang " + COMPOSE)
    mint_and_give_up(s, plugin, "ComposeWorkloadJWTSVID")
    until("it is not ready", lambda: page(port, "/ready")[0] == 500, 20)
    has("/ready", page(port, "/ready")[1], "CredentialComposer has not responded", "no other member can sign")
    same("healthcheck", s.cli("healthcheck", code=None)[0], 1)
    has("a remote status", Laptop(w).login(s).cli("status"), ": degraded", "CredentialComposer has not responded")
    s.wait_log(HUNG, 20)
    same("/ready after a restart that has not helped", page(port, "/ready")[0], 500)
    plugin.go_wrong(None)
    until("it is ready", lambda: page(port, "/ready")[0] == 200, 30)
    s.serves()


def others_sign(w, kind, methods):
    c = PluginCluster(w, kind)
    sick, second, third = c.nodes
    own, spare = key_id(sick), key_id(third)
    sick.plugin.go_wrong("hang " + methods)
    check(key_id(sick) not in (own, None), "another member signs for the call that finds the plugin hung")
    w.mint(sick, "web", "spiffe://%s/web" % TD)
    sick.wait_log(STALLED, 10)
    until("status reports it", lambda: "signing_stalled" in json.dumps(third.status()["problems"]), 20)
    before = len(real_calls(sick))
    second.plugin.go_wrong("hang " + methods)
    until("the third member signs for both", lambda: key_id(second) == key_id(sick) == spare, 20)
    same("calls of the plugin that is known to be hung", len(real_calls(sick)), before)
    sick.serves()
    has("status, after the callers were served", json.dumps(sick.status()["problems"]), "signing_stalled", sick.name)
    jwt, mark = mint(sick), sick.mark()
    sick.plugin.go_wrong(None)
    sick.wait_log(RECOVERED, 30, mark)
    until("the node signs with its own key again", lambda: key_id(sick) == own, 30)
    second.plugin.go_wrong(None)
    until("status reports no stall", lambda: "signing_stalled" not in json.dumps(third.status()), 30)
    return jwt


@test("hung-signing-key-manager", slow=True)
def key_manager(w):
    others_sign(w, "KeyManager", "SignData")


@test("hung-signing-composer", slow=True)
def composer(w):
    same("the composer's claim", claims(others_sign(w, "CredentialComposer", COMPOSE))["team"][0], "a")


def stop_the_signing_member(w, kind, method):
    c = PluginCluster(w, kind)
    sick, *others = c.nodes
    by_key = {key_id(node): node for node in others}
    sick.plugin.go_wrong("hang " + method)
    stopping = by_key.pop(until("another member signs", lambda: key_id(sick), 20))  # it is asked first from now on
    sick.wait_log(STALLED, 10)
    before = len(stopping.plugin.calls(method))
    stopping.plugin.go_wrong("hang " + method)
    with ThreadPoolExecutor(1) as pool:
        signer = pool.submit(key_id, sick)
        until("the member is asked", lambda: len(stopping.plugin.calls(method)) > before or signer.done(), 20)
        same("exit status", stopping.stop(), 0)
        same("the key of the remaining member", [signer.result()], list(by_key))


@test("hung-signing-member-stops", slow=True)
def member_stops(w):
    """A member stops while it signs for another node. That node asks the next member, and its caller sees no error."""
    stop_the_signing_member(w, "CredentialComposer", "ComposeWorkloadJWTSVID")


@test("hung-signing-member-stops-key-manager", slow=True)
def member_stops_in_key_manager(w):
    stop_the_signing_member(w, "KeyManager", "SignData")


def cancel_signing(w, kind, method):
    sick, *others = PluginCluster(w, kind).nodes
    other_keys = [key_id(node) for node in others]
    sick.plugin.go_wrong("cancel " + method)
    check(key_id(sick) in other_keys, "another member signs")


@test("plugin-cancels-key-manager", slow=True)
def key_manager_cancels(w):
    """A plugin's status Canceled is a failure of the plugin, so the node asks another member."""
    cancel_signing(w, "KeyManager", "SignData")


@test("plugin-cancels-composer", slow=True)
def composer_cancels(w):
    cancel_signing(w, "CredentialComposer", "ComposeWorkloadJWTSVID")


@test("plugin-cancels-visibly", slow=True)
def cancels_visibly(w):
    """The status Canceled stays unchanged where SPIRE shows it."""
    attestor, publisher = Plugin(w), Plugin(w, "BundlePublisher", "publisher")
    attestor.go_wrong("cancel Attest")
    publisher.go_wrong("cancel Configure")
    s = w.server(plugins=attestor.block + "\n" + publisher.block).start()
    same("the agent's status code", attest(w, s, "one")[1], 1)
    has("the log", s.log(), "rpc error: code = Canceled desc = the plugin canceled the call")


@test("hung-signing-never-skips", slow=True)
def never_skips(w):
    """A member that lacks this node's composer does not sign for it, so the node goes out of service."""
    c = PluginCluster(w, "CredentialComposer", lambda node: "only-" + node.name, n=2)
    c.nodes[0].plugin.go_wrong("hang " + COMPOSE)
    same("the JWT-SVID", mint(c.nodes[0]), None)
    until("it closes its port", lambda: not c.nodes[0].listens(), 30)
    same("healthcheck", c.nodes[0].cli("healthcheck", code=None)[0], 1)
    c.nodes[0].plugin.go_wrong(None)
    until("it serves again", lambda: c.nodes[0].listens() and mint(c.nodes[0]), 30)


@test("hung-signing-slow-everywhere", slow=True)
def slow_everywhere(w):
    """Every node's composer takes longer than a member is waited for. Nodes sign, and stop asking each other."""
    c = PluginCluster(w, "CredentialComposer", n=2)
    first, second = c.nodes
    own = key_id(first)
    for node in c.nodes:
        node.plugin.go_wrong("slow3.5 " + COMPOSE)
    same("the key", key_id(first), own)
    before = len(real_calls(first)) + len(real_calls(second))
    same("the key", key_id(first), own)
    same("calls for the second JWT-SVID", len(real_calls(first)) + len(real_calls(second)) - before, 1)
