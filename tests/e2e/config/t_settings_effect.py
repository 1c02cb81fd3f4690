# SPDX-License-Identifier: Apache-2.0
"""Shared settings do what the command says, also beside absent members, and cannot stop a cluster."""
import json
import os
import pathlib
import re
import shutil
import signal
import socket

from cluster import Cluster
from issuers import AUDIENCE, OWNER, Issuer, endpoint, exchange_server, rule, web_files, x509
from lib import SERVER, TD, Process, check, create_entry, free_port, has, run, same, test, tool, until
from oidc_attestation import attest, await_keys
from problems import FAST, clears, edit, shows
from setup_commands import Site
from shared_settings import (RESTART, UPSTREAM, Apart, first_answer, give_upstream, make_pki, problems, refused,
                             restarts, running, stored)

GITHUB, PROJECT, ADMIN = "exchange.issuer.github", "oidc.circleci.com/project-id", "spiffe://%s/admin" % TD


class Exchanges(Cluster):
    """Each node has its own bundle endpoint."""

    def __init__(self, w, **more):
        self.ports = {}
        super().__init__(w, server=lambda name: endpoint(w, self.ports.setdefault(name, free_port())), **more)
        rule(self.nodes[0], "job", "repository_id:99")

    def prepared(self, node):
        node.web_port = self.ports[node.name]
        return node


def share(node, issuer, *more, key=GITHUB):
    values = "url=" + issuer.url, "audience=" + AUDIENCE, "ca_file=" + issuer.ca, "require.repository_owner_id=4711,1"
    values += ("customer_claim=repository_owner_id",)
    return node.cli("settings", "set", *("%s.%s" % (key, value) for value in values), *more)


def answers(nodes, token):
    return [x509(node, token)[0] for node in nodes]


def holds_ticket(node):
    """Whether the node still waits for the end of another member's restart."""
    return not pathlib.Path(node.data, "node/rollout").read_text().startswith("0 ")


def taken_port(taken):
    return ["server.federation.bundle_endpoint.address=127.0.0.1",
            "server.federation.bundle_endpoint.port=%d" % taken.getsockname()[1]]


@test("settings-applied-nowhere")
def applied_nowhere(w):
    s = w.server(server='ca_ttl = "12h"').start()
    for attempt in "the first attempt", "a repetition":
        has(attempt, refused(s, "settings", "set", "server.ca_ttl=48h", code=2), "no node applies it", s.conf)
    s.cli("settings", "set", "server.ca_ttl=72h", "history.keep=48h")  # one of the two takes effect
    has("the file's value", s.cli("settings", "set", "server.ca_ttl=12h"), "Applied on 1 node")


@test("settings-import-and-unset", slow=True)
def import_and_unset(w):
    issuer = Issuer(w)
    s = exchange_server(w, issuer.block(OWNER.replace("]", '], "%s" = ["ours"]' % PROJECT)))
    rule(s.start(), "job", "repository_id:99")
    ours, theirs = (issuer.token(**{PROJECT: name}) for name in ("ours", "theirs"))
    has("import", s.cli("settings", "import", "-config", s.conf), '%s.require."%s"' % (GITHUB, PROJECT))
    line = pathlib.Path(s.conf).read_text().split('issuer "github"')[0].count("\n") + 1
    for words in ["set", "%s.require.%s=none" % (GITHUB, PROJECT)], ["unset", GITHUB], ["unset", "exchange"]:
        has(words[0], refused(s, "settings", *words, code=2), "the access is unchanged on the server", "trefoil reload",
            "%s:%d" % (s.conf, line + (words[0] == "set")))
    said = s.cli("settings", "unset", GITHUB + "b")
    check("No shared setting matches" in said and "Applied" not in said, said)

    s.cli("settings", "import", "-config", s.conf)
    edit(s, r"(?s)exchange \{.*", "")
    s.child.send_signal(signal.SIGHUP)
    until("the file is reloaded", lambda: s.cli("settings", "set", GITHUB + ".max_token_age=2h", code=None)[0] == 0, 10)
    same("with only the shared block", answers([s], ours) + answers([s], theirs), [200, 401])
    has("unset", s.cli("settings", "unset", GITHUB), "Applied on 1 node")
    same("afterwards", (answers([s], ours), restarts(s)), ([401], 0))
    s.cli("snapshot", "save", w.dir + "/snapshot")
    check(issuer.ca not in tool(SERVER, "snapshot", "inspect", w.dir + "/snapshot"), "a restore would add the issuer")


@test("settings-attestor-issuer-leaves", slow=True)
def attestor_issuer(w):
    issuer, s, csr = Issuer(w), w.server(server="ratelimit { attestation = false }").start(), w.csr("agent")[0]
    key = "plugins.NodeAttestor.oidc.plugin_data.issuer.github"
    share(s, issuer, key + ".path=/{instance}", key=key)
    await_keys(s, issuer, csr)
    before = restarts(s)
    same("an attestation", attest(s, issuer.token(instance="a"), csr)[0], 0)
    s.cli("settings", "set", key + ".require.repository_owner_id=1")
    check(attest(s, issuer.token(instance="b"), csr)[0] != 0, "the former owner is admitted")
    other = issuer.token(instance="c", repository_owner_id="1")
    until("the remaining owner is admitted", lambda: attest(s, other, csr)[0] == 0, 10)
    s.cli("settings", "unset", "plugins.NodeAttestor.oidc")
    check(attest(s, issuer.token(instance="d", repository_owner_id="1"), csr)[0] != 0, "a removed issuer is admitted")
    same("restarts", restarts(s), before)


@test("settings-access-never-waits", slow=True)
def never_waits(w):
    """Neither an absent member, nor a pending restart, nor a broken file delays a removal."""
    issuer, other, cluster = Issuer(w), Issuer(w, "other"), Exchanges(w)
    n1, n2, n3 = cluster.nodes
    share(n1, issuer, "cluster.admin_ids=" + ADMIN)
    share(n1, other, key=GITHUB + ".com")
    token, narrow = issuer.token(), issuer.token(repository_owner_id="1")
    same("at first", (answers(cluster.nodes, narrow), [restarts(n) for n in cluster.nodes]), ([200] * 3, [1] * 3))
    # A member that dies before the others have released its ticket halts the rollout with another message.
    until("the others have seen n3 return", lambda: not holds_ticket(n1) and not holds_ticket(n2), 10)
    n3.kill()
    cluster.leader(30)
    has("another change", refused(n1, "settings", "set", "server.ca_ttl=48h", code=2), "cannot restart yet", "n3")
    has("status", n2.cli("status", code=None)[1], "it cannot restart yet")

    key = web_files(w)[1][1]
    os.rename(key, key + ".lost")
    issuer.web.serve("/keys", {})
    has("narrowing", n2.cli("settings", "set", GITHUB + ".require.repository_owner_id=4711"), "Applied on 2 of 3")
    same("narrowed", answers([n1, n2], narrow) + answers([n1, n2], token), [401, 401, 200, 200])
    issuer.web.serve("/keys", issuer.jwks)
    n2.cli("settings", "unset", GITHUB, "cluster.admin_ids")
    same("removed", [(answers([n], token), running(n, "cluster.admin_ids"), restarts(n)) for n in (n1, n2)],
         [([401], "", 1)] * 2)
    check(GITHUB + ".com.url" in stored(n1), "another issuer was removed too")
    check(issuer.url + '"' not in pathlib.Path(n2.data, "settings").read_text(), "a crash would bring the issuer back")
    os.rename(key + ".lost", key)

    same("the returning member", (first_answer(n3.spawn(), token), running(n3, "server.ca_ttl")), (401, "48h0m0s"))
    until("the others follow", lambda: not problems(n3) and restarts(n2) == 2, 30)


@test("settings-beside-frozen-member", slow=True)
def frozen(w):
    """With five members, a restart is safe beside one that hangs."""
    cluster = Cluster(w, 5, steady=True)
    n1, n5 = cluster.nodes[0], cluster.nodes[4]
    n1.cli("settings", "set", "cluster.admin_ids=" + ADMIN)
    os.kill(n5.pid, signal.SIGSTOP)
    try:
        has("a removal", n1.cli("settings", "unset", "cluster.admin_ids"), "Applied on 4 of 5 nodes")
        has("a restart", n1.cli("settings", "set", "server.ca_ttl=48h"), "Applied on 4 of 5 nodes")
    finally:
        os.kill(n5.pid, signal.SIGCONT)
    until("n5 follows", lambda: "Applied on 5 nodes" in n1.cli("settings", "set", "server.ca_ttl=48h"), 30)


@test("settings-rollout-halts", slow=True)
def halts(w):
    """A member that does not return halts the rollout, also after its removal and a crash of the others."""
    cluster = Cluster(w, drain="3s", env={"TREFOIL_SET": "settings.restart_ms=2000"})
    n1, n2, n3 = cluster.nodes
    command = Process(w, "set", [SERVER, "settings", "set", "-socketPath", n2.sock, "server.ca_ttl=48h"]).spawn()
    n1.wait_log(RESTART, 30)
    n1.kill()
    same("the command", command.exit_code(), 2)
    has("its error", command.log(), "n1: it has not come back from its restart")
    cluster.leader(30).remove("n1")
    for node in n2, n3:
        node.kill()
        node.spawn()
    until("both wait", lambda: n2.cli("status", code=None)[1].count("and was removed") == 2, 30)
    n2.cli("settings", "unset", "cluster.admin_ids")
    create_entry(n2, "web", ADMIN, "unix:uid:1")
    has("going back", n3.cli("settings", "unset", "server.ca_ttl"), "Applied on 2 nodes")
    until("n2 has the new report of n3", lambda: "n3 has not applied" not in n2.cli("status"), 10)
    same("the result", (restarts(n2), restarts(n3), problems(n2)), (0, 0, {}))


@test("settings-failure-in-cluster", slow=True)
def failure(w):
    """Only one member tries bad settings. Going back needs neither that member nor a working check."""
    cluster = Cluster(w)
    n1, n2, n3 = cluster.nodes
    with socket.create_server(("127.0.0.1", 0)) as taken:
        has("the failure", refused(n2, "settings", "set", *taken_port(taken), code=2), "n1: it failed to start")
        until("the others halt", lambda: n2.cli("status").count("halted, because n1 cannot use them") == 2, 10)
        check(not os.path.exists(n1.data + "/settings") or not os.path.getsize(n1.data + "/settings"), "they are saved")
        n1.kill()
        cluster.leader(30)
        os.rename(n2.data + "/keys.json", w.dir + "/keys.json")
        os.mkdir(n2.data + "/keys.json")
        has("going back", n2.cli("settings", "unset", "server.federation"), "Applied on 2 of 3 nodes")
    n1.start().serves()
    same("restarts", [restarts(n) for n in cluster.nodes], [1, 0, 0])


@test("settings-start-hangs", slow=True)
def start_hangs(w):
    """Without its keys, the server waits for a CA from the new upstream server."""
    s = w.server(env={"TREFOIL_SET": "settings.trial_ms=3000"}).start()
    s.abandon_authorities()
    s.stop()
    s.start()
    os.unlink(s.data + "/keys.json")
    values = "server_address=127.0.0.1", "server_port=%d" % free_port(), "workload_api_socket=%s/none" % w.dir
    has("the failure", refused(s, "settings", "set", *("plugins.UpstreamAuthority.spire.plugin_data." + value
                                                       for value in values), code=2), "did not finish in time")
    s.serves()


@test("settings-trial-cannot-be-saved", slow=True)
def trial_unsaved(w):
    """A member that cannot save its trial still falls back when it stops serving."""
    cluster = Cluster(w, 2, cluster='max_staleness = "5s"',
                      env={"TREFOIL_SET": "settings.save_fails=1,settings.trial_ms=20000"})
    Process(w, "set", [SERVER, "settings", "set", "server.ca_ttl=48h", "-socketPath", cluster.nodes[0].sock]).spawn()
    first = until("a member restarts", lambda: next((n for n in cluster.nodes if restarts(n)), None), 30)
    until("it serves or gives up", lambda: re.search("Cluster ready|in time", first.log().split(RESTART)[1]), 60)
    next(n for n in cluster.nodes if n is not first).kill()
    until("it falls back", lambda: "it did not become ready in time" in first.log(), 60,
          (lambda: not first.alive(), lambda: "it exited with %d" % first.child.returncode))


@test("settings-absent-member-has-other-root", slow=True)
def other_root(w):
    cluster, files = Apart(w, env={"TREFOIL_SET": "settings.retry_ms=500"}), make_pki(w)
    n1, n2, n3 = cluster.nodes
    for node in cluster.nodes:
        give_upstream(node, make_pki(w, "other") if node is n3 else files)
    n3.stop()
    refused(n1, "settings", "set", *UPSTREAM, code=2)
    n3.start()
    until("n3 refuses", lambda: "copy the same files" in n3.cli("status"), 30)
    same("restarts of n3", restarts(n3), 0)
    give_upstream(n3, files)
    has("again", n3.cli("settings", "set", *UPSTREAM), "Applied on 3 nodes")


@test("settings-one-file-for-two-uses", slow=True)
def two_uses(w):
    s, files = w.server().start(), make_pki(w)
    both = w.write("both.pem", "".join(pathlib.Path(files, name).read_text() for name in ("ca.crt", "ca.key")))
    s.cli("settings", "set", "plugins.NodeAttestor.x509pop.plugin_data.ca_bundle_path=" + both)
    s.cli("settings", "set", *(text.replace("upstream/ca.key", both).replace("upstream/", files + "/")
                               for text in UPSTREAM))
    s.kill()
    s.start().cli("status", "-strict")


@test("settings-files-are-optional", slow=True)
def optional_files(w):
    """A start, a restore and a join succeed without the files of a feature, which starts when they are back."""
    issuer, broken, ca = Issuer(w), Issuer(w, "broken"), w.pop_authority()
    keys, (certificate, key) = w.write("jwks.json", json.dumps(broken.jwks)), web_files(w)[1]
    s = exchange_server(w, issuer.block(), broken.block(OWNER + ' jwks_file = "%s"' % keys), env=FAST, home="node")
    rule(s.start(), "job", "repository_id:99")
    s.cli("settings", "set", "plugins.NodeAttestor.x509pop.plugin_data.ca_bundle_path=" + ca)
    s.cli("snapshot", "schedule", w.dir + "/backups", "-identity", w.dir + "/backup.key")
    s.cli("snapshot", "backup")
    w.write("jwks.json", "<html>")
    has("validate", run([SERVER, "validate", "-config", s.conf])[2], "jwks.json")
    has("a mistake", refused(s, "settings", "set", *("exchange.issuer.new." + text for text in (
        "url=https://localhost:1", "audience=a", "single_tenant=true", "jwks_file=" + keys))), 'issuer "new"')
    s.cli("settings", "set", "server.jwt_issuer=unrelated")
    shows(s, "issuer_keys", "jwks.json")
    same("only that issuer fails", answers([s], issuer.token()) + answers([s], broken.token()), [200, 503])
    s.stop()

    for path in key, ca:
        os.rename(path, path + ".lost")
    backup = [str(max(pathlib.Path(w.dir, "backups").rglob("*.age"))), "-identity", w.dir + "/backup.key"]
    for command in ("snapshot", "inspect"), ("drill", "restore"):
        has(command[0], tool(SERVER, *command, *backup),
            *("Needs file       : " + path for path in (certificate, key, ca, keys, issuer.ca)))
    first, second = Site(w, "n1"), Site(w, "n2")
    first.start(first.init("-restore", *backup))
    second.start(second.join(first.new_token()))
    for site in first, second:
        until("the node signs", lambda at=site.sock: run([SERVER, "x509", "mint", "-spiffeID", ADMIN,
                                                          "-socketPath", at])[0] == 0, 30)
        for path in key, ca:  # the jobs that report the files start after the socket opens
            until("status names " + path, lambda: path in site.ask("status"), 10)
    for site in first, second:
        site.server.kill()
    shows(s.start(), "feature_off", "the bundle endpoint")
    for path in key, ca:
        shutil.copy(path + ".lost", path)
    clears(s, "feature_off")
    same("the exchange", answers([s], issuer.token()), [200])


@test("exchange-selector-advice", slow=True)
def selector_advice(w):
    issuer = Issuer(w)
    s = exchange_server(w, issuer.block()).start()
    rule(s, "job", "groups:deploy")
    path = w.write("token", issuer.token(groups=["deploy"]))
    until("a member of a list matches", lambda: s.cli("explain", "-tokenFile", path, code=None)[0] == 0, 20)
    rule(s, "tags", "ref:refs/tags/*")
    has("explain", s.cli("explain", "/tags", code=None)[1], "no wildcards")
