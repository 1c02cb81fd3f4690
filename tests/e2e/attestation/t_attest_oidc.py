# SPDX-License-Identifier: Apache-2.0
"""The NodeAttestor "oidc" of the server and the agent."""
import concurrent.futures
import json
import os
import pathlib
import socket
import threading

from cluster import Cluster
from confinement import Hook
from issuers import AUDIENCE, Issuer, exchange_server
from kube import Kube
from lib import OUR_AGENT, SERVER, TD, check, create_entry, has, run, same, test, until
from oidc_attestation import (DENIED, INSTANCE, OK, UNAUTHENTICATED, UNLIMITED, attest, attestor, await_keys,
                              await_svid, new_agent)
from plugins import PLUGIN

AGENTS = "spiffe://%s/spire/agent/oidc/" % TD
USED = "this instance has already attested"


def register(server, name, selector):
    alias = "spiffe://%s/nodes/%s" % (TD, name)
    server.cli("entry", "create", "-node", "-spiffeID", alias, "-selector", selector)
    create_entry(server, name, alias, "unix:uid:%d" % os.getuid())


def check_logs(token, *processes):
    for process in processes:
        check(not any(part in process.log() for part in token.split(".")[1:]), process.name + " logged the token")


@test("attest-oidc-kubernetes", 300, needs="kube")
def kubernetes(w):
    """An agent attests with a real token, renews and survives kill -9. The token attests no second agent."""
    kube = Kube(w)
    uid = kube.pod("agent")
    token = kube.token("agent")
    keys = w.write("jwks", json.dumps(kube.call("GET", "/openid/v1/jwks")))
    kube.stop()
    s = w.server(server='agent_ttl = "60s" audit_log_enabled = true', plugins=attestor("""issuer "kube" {
      url = "https://kubernetes.default.svc" audience = "spire-server" jwks_file = "%s" path = "/{pod}"
      claims = { pod = ["kubernetes.io", "pod", "uid"] hostname = ["kubernetes.io", "node", "name"] }
      single_tenant = true require = { sub = ["system:serviceaccount:spire:spire-agent"] } }""" % keys)).start()
    register(s, "web", "oidc:kube:hostname:node-1")
    first, second = (new_agent(w, s, name, token_path=w.write(name + ".jwt", token)) for name in ("first", "second"))
    await_svid(first.start(), "web")
    has("the agent by its name", s.cli("agent", "show", "-spiffeID", "node-1"), AGENTS + "kube/" + uid)
    os.unlink(w.dir + "/first.jwt")
    same("the second agent's exit status", second.spawn().exit_code(), 1)
    has("its log", second.log(), USED, "agent evict -spiffeID " + AGENTS + "kube/" + uid)
    first.wait_log("Successfully rotated agent SVID", 60)
    first.kill()
    mark = first.mark()
    await_svid(first.start(), "web")
    first.wait_log("Successfully rotated agent SVID", 60, mark)
    check_logs(token, s, first, second)


@test("attest-oidc-once", slow=True)
def once(w):
    """One of three racing agents wins. A ban keeps the instance out, and an eviction lets it attest again."""
    issuer, csr = Issuer(w, "cloud"), w.csr("agent")[0]
    nodes = Cluster(w, plugins=attestor(issuer.block(INSTANCE)), steady=True).nodes
    for node in nodes:
        await_keys(node, issuer, csr)
    for i in range(10):
        token, barrier = issuer.token(instance=i), threading.Barrier(3, timeout=60)
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            results = sorted(pool.map(lambda node: attest(node, token, csr, barrier.wait), nodes))
        same("the codes of %s" % results, [code for code, _ in results], [OK, DENIED, DENIED])
        for _, text in results[1:]:
            has("the refusal", text, USED, "agent evict")
    token = issuer.token(instance=0, jti="another")
    has("a new token", attest(nodes[1], token, csr)[1], USED)
    nodes[0].cli("agent", "ban", "-spiffeID", AGENTS + "cloud/0")
    same("after a ban", attest(nodes[1], token, csr), (DENIED, "failed to attest: agent is banned"))
    nodes[0].cli("agent", "evict", "-spiffeID", AGENTS + "cloud/0")
    same("after an eviction", attest(nodes[2], token, csr)[0], OK)


@test("attest-oidc-tokens")
def tokens(w):
    """Bad tokens, tokens of the exchange and claims of another issuer give no rights."""
    cloud, other, csr = Issuer(w, "cloud"), Issuer(w, "other"), w.csr("agent")[0]
    s = exchange_server(w, cloud.block().replace(AUDIENCE, "jobs"), server=UNLIMITED + " audit_log_enabled = true",
                        plugins=attestor(cloud.block(INSTANCE), other.block(INSTANCE))).start()
    await_keys(s, cloud, csr)
    for token, code, text in (
        (cloud.token(instance="a", aud="jobs"), UNAUTHENTICATED, "log has the reason"),
        (cloud.token(instance="a", repository_owner_id="1"), UNAUTHENTICATED, "log has the reason"),
        (other.token(instance="a", iss=cloud.url), UNAUTHENTICATED, "log has the reason"),
        (cloud.token(instance="a") + "\0", UNAUTHENTICATED, "log has the reason"),
        (cloud.token(instance="a", exp=1000), UNAUTHENTICATED, "the token expired"),
        (cloud.token(instance=".."), DENIED, "not one valid segment"),
        (cloud.token(instance="a/b"), DENIED, "not one valid segment"),
    ):
        result = attest(s, token, csr)
        check(result[0] == code and text in result[1], "got %s, want %s" % (result, (code, text)))
        check_logs(token, s)
    has("the log", s.log(), "lacks the audience")
    explained = s.cli("explain", "-tokenFile", w.write("token", cloud.token(instance="a")), code=None)
    has("an agent's token at the exchange", "".join(explained[1:]), "lacks the audience")
    s.cli("token", "generate", "-spiffeID", "spiffe://%s/spire/exchange/cloud" % TD, code=1)

    register(s, "cloud", "oidc:cloud:instance:a")
    register(s, "other", "oidc:other:instance:a")
    path = w.write("token", other.token(instance="a", cloud="instance:a", hostname="web1"))
    await_svid(new_agent(w, s, token_path=path).start(), "other")
    has("the agent by its name", s.cli("agent", "show", "-spiffeID", "web1"), AGENTS + "other/a")
    same("exit status", s.stop(), 0)
    has("the export", run([SERVER, "export", "spire", "-config", s.conf, "-to", w.dir + "/spire.db"])[1],
        'remove NodeAttestor "oidc"', "agents 1")


@test("attest-oidc-retries", 200, slow=True)
def retries(w):
    """The agent outlasts a failing command, a hung issuer, a failing issuer and an expired token."""
    issuer = Issuer(w, "cloud")
    issuer.web.serve("/keys", b"", 503)
    token = issuer.token(instance="a")

    def script(text):
        os.rename(w.write("script~", text), w.dir + "/script")

    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = "https://127.0.0.1:%d" % silent.getsockname()[1]
        hung = 'issuer "hung" { url = "%s" audience = "%s" %s }' % (url, AUDIENCE, INSTANCE)
        s = w.server(server=UNLIMITED, plugins=attestor(issuer.block(INSTANCE), hung),
                     env={"TREFOIL_SET": "oidc.pause_ms=500"}).start()
        agent = new_agent(w, s, token_command=["/bin/sh", w.dir + "/script"])
        agent.env["TREFOIL_SET"] = "agent.token_command_ms=2000"
        agent.spawn()
        for text, message in (
            ("set -x; echo %s; exit 3" % token, "exit code 3: + echo [redacted]"),
            ("echo '<html>'", "must print one JWT"),
            ("head -c 2000000 /dev/zero", "more than 1 MiB"),
            ("sleep 100", "did not finish"),
            ("echo " + issuer.token(instance="a", iss=url), 'keys of issuer \\"hung\\"'),
            ("echo " + issuer.token(instance="a", exp=1000), 'keys of issuer \\"cloud\\"'),
        ):
            script(text)
            agent.wait_log(message, 20)
    until("status names the problem", lambda: "HTTP status 503" in s.cli("status", code=None)[1], 20)
    issuer.web.serve("/keys", issuer.jwks)
    agent.wait_log("the token expired", 20)
    script("echo " + token)
    agent.wait_log("Node attestation was successful", 20)
    check_logs(token, s, agent)

    waiting = new_agent(w, s, "waiting", token_command=["/bin/sh", "-c", 'touch "$0"; sleep 100', w.dir + "/began"])
    waiting.spawn()
    until("the command runs", lambda: os.path.exists(w.dir + "/began"), 20)
    same("exit status during the command", waiting.stop(), 0)


@test("attest-oidc-confinement", needs="landlock")
def confinement(w):
    """Only token_command lets the agent run programs and write files, as a command that calls mktemp does."""
    issuer = Issuer(w, "cloud")
    s = w.server(server=UNLIMITED, plugins=attestor(issuer.block(INSTANCE))).start()
    script = 'touch "$1" && cat "$0" 2>/dev/null'
    for name, keys in (
        ("file", {"token_path": w.dir + "/token"}),
        ("command", {"token_command": ["/bin/sh", "-c", script, w.dir + "/token", w.dir + "/outside"]}),
    ):
        w.write("token", issuer.token(instance=name))
        agent = new_agent(w, s, name, **keys)
        os.mkdir("%s/%s/data" % (w.dir, name))
        agent.env["RUNTIME_DIRECTORY"] = "%s/%s" % (w.dir, name)  # the default, /dev/shm, can contain w.dir
        conf, hook = pathlib.Path(agent.conf), Hook(agent)
        conf.write_text(conf.read_text().replace('/%s"' % name, '/%s/data"' % name))
        agent.start()
        hook.denied("namespace")
        for words in ("write", agent.conf), ("run", "/bin/true"):
            (hook.allowed if name == "command" else hook.denied)(*words)


@test("attest-oidc-config")
def config(w):
    issuer = Issuer(w, "cloud")

    def validate(program, process, code, message):
        status, out, err = run([program, "validate", "-config", process.conf])
        has("validate", out + err, message)
        same("its exit status", status, code)

    for path in "", "/fixed", "/{instance}/{jti}", "/{sha256:jti}":
        s = w.server(plugins=attestor(issuer.block('single_tenant = true path = "%s"' % path)))
        validate(SERVER, s, 1, "needs a path that names one instance")
    s = exchange_server(w, issuer.block(), plugins=attestor(issuer.block(INSTANCE)))
    validate(SERVER, s, 1, "give agents another audience")
    for keys, code, message in (
        ({}, 1, "exactly one of"),
        ({"token_path": "token", "token_command": ["/bin/true"]}, 1, "exactly one of"),
        ({"token_command": ["cat token"]}, 1, "absolute path"),
        ({"token_command": [w.dir + "/missing"]}, 0, "token_command: run"),
    ):
        validate(OUR_AGENT, new_agent(w, s, **keys), code, message)


@test("attest-oidc-settings", slow=True)
def settings(w):
    """A program named oidc in plugin_dir does not replace the built-in attestor."""
    issuer, csr = Issuer(w, "cloud"), w.csr("agent")[0]
    os.makedirs(w.dir + "/plugins/NodeAttestor")
    program = w.write("plugins/NodeAttestor/oidc", "#!/bin/sh\nexec %s NodeAttestor %s\n" % (PLUGIN, w.dir))
    os.chmod(program, 0o755)
    directory, block = 'plugin_dir = "%s/plugins"' % w.dir, attestor(issuer.block(INSTANCE))
    builtin = w.server("builtin", server=directory, plugins=block)
    check("external=true" not in run([SERVER, "validate", "-config", builtin.conf])[1], "the program was started")
    node, = Cluster(w, 1, server=directory).nodes
    node.cli("settings", "import", "-config", builtin.conf)
    await_keys(node, issuer, csr)
    same("the attestation", attest(node, issuer.token(instance="a"), csr)[0], OK)
