# SPDX-License-Identifier: Apache-2.0
"""The shared settings: `settings`, `snapshot schedule` and `upstreamauthority use`, and what a joining node gets."""
import json
import os
import pathlib
import signal
import socket

import wire
from cluster import Cluster, Node
from lib import SERVER, TD, Process, Server, check, has, same, test, tool, until
from pods import Pods
from s3_mock import QUIET, REGION, S3Mock
from setup_commands import Site
from shared_settings import (RESTART, UPSTREAM, Apart, give_upstream, make_pki, problems, refused, restarts, roots,
                             running, stored)

wire.MESSAGES.update({
    "s.Diagnostics": [(1, "members", "[]s.Member")],
    "s.Member": [(1, "name", "string"), (2, "facts", "s.Facts")],
    "s.Facts": [(34, "shared_settings", "[]s.Setting")],
    "s.Setting": [(1, "key", "string"), (2, "value", "string")],
})
wire.METHODS["Settings.Diagnostics"] = ("trefoil.cluster.v1.Cluster/Diagnostics", "Empty", "s.Diagnostics")


@test("settings-change")
def change(w):
    """One command changes all members. A new member gets the settings before it joins."""
    cluster = Cluster(w)
    n1, n2, n3 = cluster.nodes
    has("a dry run", n2.cli("settings", "set", "server.ca_ttl=48h", "-dry-run"), '+ server.ca_ttl = "48h"',
        "Nothing was")
    same("after the dry run", stored(n1), {})

    admins = "spiffe://%s/a,spiffe://%s/b" % (TD, TD)
    n2.cli("settings", "set", "cluster.admin_ids=" + admins, "history.keep=48h")
    same("restarts for settings that a reload applies", [restarts(n) for n in cluster.nodes], [0, 0, 0])
    same("admin_ids", [running(n, "cluster.admin_ids") for n in cluster.nodes], [admins.replace(",", ", ")] * 3)

    said = n2.cli("settings", "set", "server.ca_ttl=48h", "history.keep=72h", "-note", "longer CAs")
    has("the change", said, '+ server.ca_ttl = "48h"', '~ history.keep = "72h" (was "48h")', "Applied on 3 nodes")
    same("restarts", [restarts(n) for n in cluster.nodes], [1, 1, 1])
    same("ca_ttl", [running(n, "server.ca_ttl") for n in cluster.nodes], ["48h0m0s"] * 3)
    has("again", n3.cli("settings", "set", "server.ca_ttl=48h"), "already has these settings")
    newest = json.loads(n1.cli("history", "-output", "json"))["changes"][0]["change"]
    has("the history", n1.cli("history", "show", str(newest)), "longer CAs", "setting server.ca_ttl", "72h")
    has("an undo", "".join(n1.cli("history", "undo", str(newest), "-yes", code=None)[1:]), "trefoil settings")

    n4 = cluster.join()
    same("the new member", (running(n4, "server.ca_ttl"), restarts(n4)), ("48h0m0s", 0))
    n4.kill()
    n4.start()
    same("after a crash", (running(n4, "server.ca_ttl"), restarts(n4), problems(n4)), ("48h0m0s", 0, {}))
    has("unset", n4.cli("settings", "unset", "cluster", "history"), "- history.keep")
    same("what is left", (stored(n1), running(n1, "cluster.admin_ids")), ({"server.ca_ttl": '"48h"'}, ""))


@test("settings-refused")
def refusals(w):
    """Each mistake gives one error, and changes nothing. No secret reaches the log or the state."""
    server = Server(w, server="audit_log_enabled = true", env=QUIET).start()
    secret = "AGE-SECRET-KEY-1QQQQ"
    for setting, message in [
        ("server.ca_ttl=2 days", "could not parse default CA ttl"),
        ("server.ca_tll=48h", "is not a key of the configuration"),
        ("backup.local.kep=48", "is not a key of the configuration"),
        ('server.proxy_protocol_trusted_cidrs=["10.0.0.9/32 "]', "10.0.0.9/32"),
        ("server.data_dir=/tmp", "is not a shared setting"),
        ("server.plugin_dir=/tmp", "is not a shared setting"),
        ("server.ca_ttl=", "has no value"),
        ("server.ca_ttl", "expected KEY=VALUE"),
        ("server.disable_jwt_svids=perhaps", "must be true or false"),
        ("cluster.election_timeout=1s", "a single server has no cluster block"),
        ("plugins.NodeAttestor.x509pop.plugin_cmd=/bin/true", "can name a program"),
        ("plugins.UpstreamAuthority.vault={}", "can name a program"),
        ("plugins.NodeAttestor.x509pop.plugin_data.ca_bundle_path=/nowhere", "/nowhere"),
        ("backup.b.s3.secret_access_key=" + secret, "the cluster stores no secrets"),
        ("backup.b.recipients=" + secret, "the cluster stores no secrets"),
        ("backup.b.directory=/tmp", "recipients must list"),
    ]:
        has(setting, refused(server, "settings", "set", setting), message)
    has("unset", refused(server, "settings", "unset", "server.ca_tll"), "is not a key")
    has("no files", refused(server, "upstreamauthority", "use", "/nowhere"), "/nowhere/ca.key", "copy the files")
    key = w.dir + "/backup.key"
    for words, message in [(["/proc/backups"], "/proc/backups"), (["backups"], "an absolute path"),
                           (["s3://backups", "-region", REGION], "no AWS credentials found")]:
        has(words[0], refused(server, "snapshot", "schedule", *words, "-identity", key), message)
    same("the result", (stored(server), restarts(server), os.path.exists(key)), ({}, 0, False))
    files = [path.read_bytes() for path in pathlib.Path(server.data).rglob("*") if path.is_file()]
    check(secret not in server.log() and not any(secret.encode() in data for data in files), "the secret was stored")


@test("settings-file-has-last-word", slow=True)
def last_word(w):
    """A hand-written value wins, also after a reload and a restart. An edit that was not loaded stays unused."""
    cluster = Cluster(w, server=lambda name: 'ca_ttl = "12h" jwt_issuer = "a"' if name == "n2" else "")
    n1, n2, n3 = cluster.nodes
    until("status shows the difference", lambda: "server.ca_ttl" in problems(n3).get("settings_differ", ""), 10)
    conf = pathlib.Path(n1.conf)
    conf.write_text(conf.read_text().replace("server {", 'server { admin_ids = ["spiffe://%s/a"]' % TD))
    os.kill(n1.pid, signal.SIGHUP)
    has("the reload", n1.log(), "Configuration reloaded")
    conf.write_text("an unfinished edit {")

    status, _, warnings = n1.cli("settings", "set", "server.ca_ttl=48h", code=None)
    has("the warning (%d)" % status, warnings, "file of n2 has the last word on server.ca_ttl")
    same("the values", [running(n, "server.ca_ttl") for n in cluster.nodes], ["48h0m0s", "12h0m0s", "48h0m0s"])
    same("restarts", [restarts(n) for n in cluster.nodes], [1, 0, 1])
    same("the reloaded value", running(n1, "server.admin_ids"), "spiffe://%s/a" % TD)
    overridden = until("n3 has a report of n2 after its restart", lambda: problems(n3).get("settings_overridden"), 10)
    has("status", overridden, "file of n2", "server.ca_ttl")

    has("import", n3.cli("settings", "import", "-config", n2.conf), '~ server.ca_ttl = "12h"', "+ server.jwt_issuer")
    same("the values", [running(n, "server.jwt_issuer") for n in cluster.nodes], ["a"] * 3)
    check("settings_overridden" not in problems(n3), "equal values are no problem")


@test("settings-upstream-ca", slow=True)
def upstream(w):
    """Every member, and every joining node, needs the same files. A joining node without them keeps its token."""
    cluster = Apart(w)
    n1, n2, n3 = cluster.nodes
    files, other = make_pki(w), make_pki(w, "other")
    for node in n1, n2:
        give_upstream(node, files)
    has("no files", refused(n1, "settings", "set", *UPSTREAM), "n3 cannot use the new settings", "upstream/ca.key")
    give_upstream(n3, other)
    has("another root", refused(n1, "settings", "set", *UPSTREAM), "copy the same files to every node")
    give_upstream(n3, files)
    n1.cli("settings", "set", *UPSTREAM)
    n1.cli("localauthority", "x509", "prepare", "-cluster")
    before, token = roots(n1), n1.token()

    n4 = cluster.prepared(Node(w, "n4"))
    for given, message in (None, "upstream/ca.key"), (other, "but the upstream CA of n1 has the root"):
        if given:
            give_upstream(n4, given)
        mark = n4.mark() if given else 0
        same("exit status", n4.spawn("-join", token).exit_code(), 1)
        has("the refusal", n4.log(mark), "has not joined, and its token is still valid", message)
        same("members", len(n1.status()["members"]), 3)
    give_upstream(n4, files)
    n4.start("-join", token).active_authority()
    same("roots", roots(n1), before)
    give_upstream(n2, other)
    until("status shows the other root", lambda: "upstream CA files of n2 have the root" in n1.cli("status"), 30)
    key = pathlib.Path(files, "ca.key").read_text().splitlines()[1].encode()
    check(not any(key in p.read_bytes() for p in pathlib.Path(n4.data).rglob("*") if p.is_file()), "the key is stored")


@test("settings-join-beside-edited-files", slow=True)
def edited_files(w):
    """`join` adds no root to a cluster whose files have an upstream CA, and `settings import` gives the node a CA."""
    files = make_pki(w)
    plugin = """UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s/ca.crt" key_file_path = "%s/ca.key"
                bundle_file_path = "%s/root.crt" } }""" % (files, files, files)
    n1 = Node(w, "n1", plugins=plugin).start("-bootstrap")
    n2, token = Site(w, "n2"), n1.token()
    has("join", n2.start(n2.join(token)).join(token), "as a voter", 'lacks the block UpstreamAuthority "disk" of n1')
    n1.cli("settings", "import", "-config", n1.conf)
    same("restarts of n1", restarts(n1), 0)
    n2.server.wait_log("X509 CA prepared", 30)
    has("join", n2.join(token), "differ from those of n1: server.agent_ttl")
    n1.cli("settings", "set", "server.agent_ttl=2h")
    same("the cluster", (roots(n1), problems(n1)), (1, {}))


@test("settings-failed-start")
def failed_start(w):
    """A member that cannot start with the new settings returns to the old ones, and tries again on request."""
    server = Server(w).start()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        command = ["settings", "set", "server.federation.bundle_endpoint.address=127.0.0.1",
                   "server.federation.bundle_endpoint.port=%d" % port]
        has("the failure", refused(server, *command, code=2), "failed to start with them", "in use")
        has("status", problems(server)["settings_pending"], "failed to start with them")
        server.serves()
        same("restarts", restarts(server), 1)
    has("again", server.cli(*command), "Applied on 1 node")
    socket.create_connection(("127.0.0.1", port), 10).close()
    same("problems", problems(server), {})


@test("settings-backups", slow=True)
def backups(w):
    """One command turns on backups for present and future voters, but not for signers."""
    s3 = S3Mock()
    cluster = Cluster(w, 2, env=s3.credentials_env())
    n1 = cluster.nodes[0]
    signer = Node(w, "signer", env=QUIET).start("-join", n1.token("-signer"))
    key = w.dir + "/backup.key"
    command = ["snapshot", "schedule", "s3://backups/prod", "-region", REGION, "-endpoint", s3.url, "-identity", key]
    s3.status, s3.when = 403, lambda request: request.operation == "Put"
    has("a read-only bucket", refused(n1, *command), "nothing was changed", "AccessDenied")
    s3.heal()
    has("through a signer", refused(signer, *command), "is a signer")
    n1.cli(*command)
    written = pathlib.Path(key).read_text()
    has("again", n1.cli(*command), "already has these settings")
    same("the key, and restarts of the signer", (pathlib.Path(key).read_text(), restarts(signer)), (written, 0))

    n3, token = Node(w, "n3", env=QUIET), n1.token()
    n3.start("-join", token).serves()
    until("the status reports the missing credentials", lambda: "no AWS credentials" in n1.cli("status"), 20)
    n3.stop()
    s3.status = 503  # an outage of the destination blocks neither a start nor another change
    n3.env = s3.credentials_env()
    n3.start()
    n1.cli("settings", "set", "history.keep=48h")
    s3.heal()
    n3.cli("snapshot", "backup")
    newest = pathlib.Path(w.dir, "newest")
    newest.write_bytes(s3.objects[next(name for name in s3.backups() if "-n3-" in name)])
    has("inspect", tool(SERVER, "snapshot", "inspect", str(newest), "-identity", key), TD)
    same("problems", problems(n1), {})


@test("settings-beside-faults", slow=True, limit=240)
def faults(w):
    """A rollout keeps the quorum after a crash, and needs no client."""
    cluster = Cluster(w, drain="1s")
    n1, n2, n3 = cluster.nodes
    command = Process(w, "set", [SERVER, "settings", "set", "-socketPath", n1.sock, "server.ca_ttl=48h"]).spawn()
    has("n1", n1.log(), RESTART)
    command.kill()
    n3.kill()
    until("n2 waits for a safe time", lambda: "n2 has not applied the shared settings: it cannot restart yet"
          in n2.cli("status", code=None)[1], 60)
    n2.cli("entry", "create", "-parentID", "spiffe://%s/p" % TD, "-spiffeID", "spiffe://%s/w" % TD, "-selector", "a:b")
    same("restarts of n2", restarts(n2), 0)
    n3.start()
    has("n2", n2.log(), RESTART)
    n2.kill()
    n2.start()
    has("again", n1.cli("settings", "set", "server.ca_ttl=48h"), "Applied on 3 nodes")
    same("ca_ttl", [running(n, "server.ca_ttl") for n in cluster.nodes], ["48h0m0s"] * 3)


@test("settings-check-hangs", slow=True)
def hangs(w):
    """A destination that does not answer gives an error, and the server keeps serving meanwhile."""
    s3 = S3Mock()
    server = Server(w, env=dict(s3.credentials_env(), TREFOIL_SET="settings.check_s=2")).start()
    s3.hang = True
    try:
        has("the error", refused(server, "snapshot", "schedule", "s3://backups", "-region", REGION, "-endpoint", s3.url,
                                 "-identity", w.dir + "/key"), "nothing was changed", "hangs")
    finally:
        s3.heal()
    same("the settings", stored(server), {})


@test("settings-in-pods", limit=240, needs="kube")
def in_pods(w):
    """A pod restarts within its container, and one that has lost its volume gets the settings before it joins."""
    pods = Pods(w)
    for pod in pods.all:
        pod.create()
    cluster, starts = pods.one_cluster(), [pod.starts for pod in pods.all]
    pods.all[0].cli("settings", "set", "server.ca_ttl=48h")
    same("starts of the containers", [pod.starts for pod in pods.all], starts)
    pods.all[1].crash(wipe=True)
    pods.all[1].run()
    same("the cluster", pods.one_cluster(), cluster)
    same("ca_ttl", [running(pod, "server.ca_ttl") for pod in pods.all], ["48h0m0s"] * 3)
    same("restarts as a member", [restarts(pod) for pod in pods.all], [1, 1, 1])


@test("settings-long-subject")
def long_subject(w):
    """A new value is limited. A stored one still applies, unless no agent could connect with it."""
    key, server = "server.ca_subject.common_name", w.server().start()
    has("the error", refused(server, "settings", "set", key + "=" + "n" * 5000), key, "limited to 4096 bytes")
    for size, warning, applies in (5000, "is very long", True), (100000, "is too long", False):
        stored_before = w.server("s%d" % size, home="s%d" % size)
        os.makedirs(stored_before.data, 0o700)
        pathlib.Path(stored_before.data, "settings").write_text('"%s" = "%s"\n' % (key, "n" * size))
        stored_before.start().wait_log("ca_subject " + warning, 10)
        same("the CA has the subject", len(stored_before.cli("bundle", "show")) > size, applies)
        caller, _ = w.attest(stored_before, "agent")
        stored_before.call("Entry.GetAuthorizedEntries", who=caller)
        stored_before.cli("settings", "set", "history.max_records=5000")
