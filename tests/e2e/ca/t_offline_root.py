# SPDX-License-Identifier: Apache-2.0
"""`upstreamauthority init` and `renew`, servers that use such a root, and restores of old backups."""
import base64
import calendar
import contextlib
import json
import os
import re
import shutil
import stat
import time

from cluster import Cluster, Node, next_second
from lib import (OUR_AGENT, OWN_UID, SERVER, STOCK_AGENT, STOCK_SERVER, TD, check, create_entry, free_port, has, run,
                 same, test, tool, tree, until)
from offline_root import (CA_USAGE, NEW_KEY, Pki, bootstrapped, command, edit, lose_and_restore, openssl_ca, read,
                          rotate, succeed)
from sites import ENDPOINT, Site
from workloads import API, ask, field, served, values

DAY = 86400
OK, DENIED = 0, 7
UNKNOWN = 14  # refused, but not finally, because the state has no journal with the SVID's CA
HOST = "spiffe://%s/host" % TD
ADOPTED = "the upstream CA issued its CA after the backup"


def verify(root, cert, *untrusted):
    more = [word for path in untrusted for word in ("-untrusted", path)]
    has("openssl verify", tool("openssl", "verify", "-x509_strict", "-check_ss_sig", "-CAfile", root, *more, cert),
        ": OK")


def days_left(ca):
    return round((calendar.timegm(time.strptime(ca["expires_at"], "%Y-%m-%dT%H:%M:%SZ")) - time.time()) / DAY)


def problems(server):
    return json.loads(server.cli("status", "-output", "json"))["problems"]


def new_token(server):
    return server.cli("token", "generate", "-spiffeID", HOST).split()[1]


# --- the commands ---

@test("root-init")
def init(w):
    """The layout, the modes, and the certificates, with which a server starts."""
    directory = w.dir + "/new/pki"
    umask = os.umask(0)
    status, out, err = command("init", "-trustDomain", TD, directory)
    os.umask(umask)
    same("exit status and warnings", (status, err), (0, ""))
    same("files", {name: stat.S_IMODE(int(mode, 8)) for name, (mode, _) in tree(directory).items()}, {
        "offline": 0o700, "offline/root.crt": 0o644, "offline/root.key": 0o600, "agent": 0o755,
        "agent/bundle.pem": 0o644, "node": 0o700, "node/ca.crt": 0o644, "node/ca.key": 0o640, "node/root.crt": 0o644})
    root, intermediate = directory + "/offline/root.crt", directory + "/node/ca.crt"
    for cert in root, intermediate:
        verify(root, cert)
        text = tool("openssl", "x509", "-noout", "-text", "-in", cert)
        has(cert, text, "URI:spiffe://%s\n" % TD, "Key Usage: critical", "Certificate Sign", "CA:TRUE\n", "prime256v1")
    has("the next steps", out, "-upstream /var/lib/trefoil-upstream", "upstreamauthority use /var/lib/trefoil-upstream")
    block = """UpstreamAuthority "disk" { plugin_data {
        cert_file_path = "%s/ca.crt" key_file_path = "%s/ca.key" bundle_file_path = "%s/root.crt" } }"""
    server = w.server(plugins=block % ((directory + "/node",) * 3)).start()
    same("the trust bundle", server.cli("bundle", "show"), read(directory + "/agent/bundle.pem"))
    svid, _ = w.mint(server, "web", "spiffe://%s/web" % TD)
    verify(root, svid, svid)
    same("problems", problems(server), [])
    check("another trust domain" not in server.log(), "a warning about the right trust domain")
    edit(server, 'trust_domain = "%s"' % TD, 'trust_domain = "exmaple.org"')
    server.stop()
    shutil.rmtree(server.data)
    has("a typing error", "".join(run([SERVER, "validate", "-config", server.conf])[1:]), "another trust domain")

    made = succeed("init", "-trustDomain", "spiffe://" + "a" * 200, w.dir)  # the directory has other files
    same("days", (days_left(made["root"]), days_left(made["intermediate"])), (3650, 365))
    verify(made["bootstrap_bundle_file"], made["intermediate"]["cert_file"])
    made = succeed("init", w.dir + "/long", "-trustDomain", TD, "-keyType", "ec-p384", "-rootTTL", "36500d",
                   "-intermediateTTL", "720h")
    same("days", (days_left(made["root"]), days_left(made["intermediate"])), (36500, 30))
    verify(made["root"]["cert_file"], made["intermediate"]["cert_file"])
    has("the key", tool("openssl", "pkey", "-noout", "-text", "-in", made["root"]["key_file"]), "secp384r1")
    has("a short root", command("init", w.dir + "/short", "-trustDomain", TD, "-rootTTL", "10d")[2],
        "expires together with the root")


@test("root-init-refused")
def init_refused(w):
    """Bad input and failed writes leave nothing behind, and existing files stay as they are."""
    Pki(w)
    os.mkdir(w.dir + "/linked")
    os.symlink(w.dir + "/nowhere", w.dir + "/linked/node")
    new, named = w.dir + "/new", ("-trustDomain", TD)
    cases = [
        ((new,), "-trustDomain is required"),
        (named, "exactly one directory"),
        ((*named, new, "other"), "unexpected argument"),
        ((new, "-trustDomain", "Example.org"), "for -trustDomain"),
        ((new, *named, "-keyType", "dsa"), "for -keyType"),
        *(((new, *named, "-rootTTL", ttl), "such as 365d") for ttl in ("0d", "-1h", "365", "10y", "99999999999d")),
        ((new, *named, "-passphraseFile", ""), "-passphraseFile is empty"),
        ((new, *named, "-passphraseFile", w.dir + "/none"), "no such file"),
        ((new, *named, "-passphraseFile", w.write("empty", "\nsecret\n")), "must be a passphrase"),
        ((new, *named, "-passphraseFile", w.write("binary", "a\x01b")), "control character"),
        ((w.dir + "/pki", *named), "already exists"),
        ((w.dir + "/linked", *named), "already exists"),
        ((w.dir + "/empty", *named), "is not a directory"),
    ]
    before = tree(w.dir)
    for args, why in cases:
        status, _, err = command("init", *args)
        same("%s: exit status" % (args,), status, 1)
        has(args, err, why)
    for fault in "write:1", "write:6", "rename:1", "rename:3":
        same(fault, command("init", new, *named, env={"TREFOIL_FAULT": "new_tree." + fault})[0], 1)
    same("files", tree(w.dir), before)
    command("init", new, *named, env={"TREFOIL_FAULT": "new_tree.write:4:kill"})
    succeed("init", new, *named)


@test("root-renew", slow=True)
def renew(w):
    """Roots from `init` and from OpenSSL, with and without a passphrase, and roots that cannot work."""
    passphrase, names = w.write("passphrase", "correct horse\n"), iter(range(100))
    os.chmod(passphrase, 0o600)
    own = Pki(w, "pki", "-passphraseFile", passphrase).made
    root = own["root"]["cert_file"], own["root"]["key_file"]
    has("root.key", read(root[1]), "ENCRYPTED PRIVATE KEY")
    tool("openssl", "pkey", "-noout", "-in", root[1], "-passin", "file:" + passphrase)

    def flags(pair, *more):
        return "renew", "%s/out-%d" % (w.dir, next(names)), "-rootCert", pair[0], "-rootKey", pair[1], *more

    def issues(pair, *more, **options):
        made = succeed(*flags(pair, *more), **options)
        verify(pair[0], made["intermediate"]["cert_file"])
        same("the bundle file", read(made["intermediate"]["bundle_file"]), read(pair[0]))
        return made

    made = issues(root, "-passphraseFile", "-", stdin="correct horse\r\n")
    same("the trust domain", made["trust_domain"], TD)
    check(made["intermediate"]["subject_key_id"] != own["intermediate"]["subject_key_id"], "the key is not new")
    named, foreign = ("-trustDomain", TD), openssl_ca(w, "foreign")
    same("days", days_left(issues(foreign, *named, "-intermediateTTL", "2000d")["intermediate"]), 1000)
    tool("openssl", "ec", "-in", foreign[1], "-aes256", "-passout", "file:" + passphrase, "-out", w.dir + "/old.key")
    issues((foreign[0], w.dir + "/old.key"), *named, "-passphraseFile", passphrase)
    rsa = w.dir + "/rsa.crt", w.dir + "/rsa.key"
    tool("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=rsa", *CA_USAGE, "-out", rsa[0],
         "-keyout", rsa[1])
    issues(rsa, *named, "-keyType", "rsa-2048")

    def limited(length):
        return openssl_ca(w, "path%d" % length, *CA_USAGE, "-addext", "basicConstraints=CA:TRUE,pathlen:%d" % length)

    has("pathlen:2", command(*flags(limited(2), *named))[2], "nested servers cannot be used")
    no_id = openssl_ca(w, "no-id", *CA_USAGE, "-addext", "subjectKeyIdentifier=none",
                       "-addext", "authorityKeyIdentifier=none")
    for pair, warns in (no_id, True), (foreign, False):
        status, _, err = command(*flags(pair, *named))
        same("a warning about the key identifier: " + err, (status, "cannot taint or revoke" in err), (0, warns))
    for args, why in [
        (flags(root), "pass -passphraseFile"),
        (flags((foreign[0], w.dir + "/old.key"), "-passphraseFile", w.write("wrong", "x")), "passphrase is wrong"),
        (flags(foreign), "pass -trustDomain"),
        (flags(root, "-passphraseFile", passphrase, "-trustDomain", "other.org"), "belongs to trust domain"),
        (flags((root[0], foreign[1])), "does not match"),
        (flags(foreign[::-1]), "cannot load the root certificate"),
        (flags((own["intermediate"]["cert_file"], own["intermediate"]["key_file"])), "is not self-signed"),
        (flags(openssl_ca(w, "leaf", "-addext", "basicConstraints=CA:FALSE"), *named), "is not a CA certificate"),
        (flags(limited(1), *named), "limits the path length to 1"),
        (flags(openssl_ca(w, "other", *CA_USAGE, "-addext", "nameConstraints=critical,permitted;URI:other.org"),
               *named), "cannot be used for trust domain"),
    ]:
        status, _, err = command(*args)
        same("%s: exit status" % (args,), status, 1)
        has(args, err, why)
        check(not os.path.exists(args[1]), "%s: the directory exists" % (args,))
    has("renew", command("renew", w.dir + "/pki", "-rootCert", root[0], "-rootKey", root[1])[2], "already exists")


@test("root-stock-server", agent=True, cli=True)
def stock_server(w):
    """SPIRE Server and Agent accept the files. SPIRE can taint neither the intermediate CA nor its root."""
    pki = Pki(w)
    os.mkdir(w.dir + "/data")
    server = w.server(binary=STOCK_SERVER, plugins=pki.plugin).start(60)
    token = new_token(server)
    create_entry(server, "web", HOST, OWN_UID)
    served(bootstrapped(w, server, pki.bundle, "agent", None).start(token), "web")
    Pki(w, "second")
    rotate(server)
    for old, why in (pki.root_id, "didn't sign"), (pki.made["intermediate"]["subject_key_id"], "no ca found"):
        has("SPIRE's refusal", server.cli("upstreamauthority", "taint", "-subjectKeyID", old, code=None)[2], why)


# --- expiry and revocation ---

@test("root-expiry-warning")
def expiry_warning(w):
    """`status`, the log and the metrics report an intermediate CA that expires soon, until it is renewed."""
    pki = Pki(w, "pki", "-intermediateTTL", "50m")  # it is backdated by an hour, so less than half is left
    first = pki.made["intermediate"]["subject_key_id"]
    single, node = w.server(plugins=pki.plugin).start(), Node(w, "n1", plugins=pki.plugin, metrics=True)
    node.start("-bootstrap")
    series = r'trefoil_x509_authority_not_after_seconds(?=[^}]*"%s")(?=[^}]*state="upstream")'
    for server in single, node:
        found, = problems(server)
        same("the problem", found["code"], "upstream_ca_expires")
        has("status", server.cli("status", "-check"), "upstream intermediate CA", first, "upstreamauthority renew")
        has("the log", server.log(), "An upstream CA expires soon")
    same("series for RootEnds", len(node.gauges(series % first)), 1)

    second = pki.renew("-intermediateTTL", "10m")
    rotate(single)
    has("an urgent problem", single.cli("status", "-check", code=3), second)
    third = pki.renew()
    for server in single, node:
        server.cli("localauthority", "x509", "prepare")
        same("problems after the renewal", problems(server), [])
    same("series for RootEnds", [len(node.gauges(series % ca)) for ca in (first, third)], [0, 1])
    Pki(w, "short", "-rootTTL", "50m")
    rotate(single)
    has("status", single.cli("status"), "upstream root CA", "Rotate the upstream CA")


def replace_root(w, binary):
    old = Pki(w)
    server = w.server(plugins=old.plugin).start()
    create_entry(server, "web", HOST, OWN_UID)
    agent = bootstrapped(w, server, old.bundle, "agent", binary).start(new_token(server))
    served(agent, "web")

    def refused(subject_key_id, *why):
        for verb in "taint", "revoke":
            has(verb, server.cli("upstreamauthority", verb, "-subjectKeyID", subject_key_id, code=None)[2], *why)

    old.renew()
    rotate(server)
    refused(old.made["intermediate"]["subject_key_id"], "this is an intermediate CA", old.root_id)
    refused(old.root_id, "singing current authority")
    new = Pki(w, "new")
    prepared = json.loads(server.cli("localauthority", "x509", "prepare", "-output", "json"))["prepared_authority"]
    refused(new.root_id, "only upstream authorities signing an old authority")
    new_root = base64.b64decode("".join(read(new.bundle).splitlines()[1:-1]))
    until("the agent has the new root", lambda: new_root in ask(agent), 30)
    server.cli("localauthority", "x509", "activate", "-authorityID", prepared["authority_id"])
    server.cli("localauthority", "x509", "prepare")  # the old CA is only in the journal from here on
    server.cli("upstreamauthority", "taint", "-subjectKeyID", old.root_id)
    agent.wait_log("Successfully rotated agent SVID", 30)
    key_id = bytes.fromhex(new.root_id)
    until("the workload's SVID chains to the new root", lambda: key_id in values(ask(agent), 1, 2)[0], 30)
    server.cli("upstreamauthority", "revoke", "-subjectKeyID", old.root_id)
    same("the trust bundle", server.cli("bundle", "show"), read(new.bundle))
    create_entry(server, "db", HOST, OWN_UID)
    served(agent, "web", "db")


@test("root-revoke")
def revoke(w):
    replace_root(w, OUR_AGENT)


@test("root-revoke-stock-agent", agent=True)
def revoke_stock_agent(w):
    replace_root(w, None)


@test("root-removed-member", slow=True)
def removed_member(w):
    """A removed member has a CA from the intermediate CA. The status names the root, and RootEnds stays silent.
    A taint of the root needs a new CA on each current member, and activates that CA."""
    pki = Pki(w)
    cluster = Cluster(w, plugins=pki.plugin, metrics=True, steady=True)
    until("all members have an active CA", lambda: all(
        member["x509_authority"] for member in cluster.nodes[0].status()["members"]), 30)
    first, second = cluster.leader_and_follower()
    first.remove(second.name)
    same("the root", {a["upstream_authority_id"] for a in first.status()["stray_authorities"] if a["kind"] == "x509"},
         {pki.root_id})
    series = r'trefoil_x509_authority_not_after_seconds(?=[^}]*node="%s")(?=[^}]*state="%s")'
    same("series of the removed member",
         [len(first.gauges(series % (second.name, state))) for state in ("active", "upstream", "old")], [0, 0, 1])

    third, = (node for node in cluster.nodes if node not in (first, second))
    new_root = Pki(w, "new").made["root"]["cert_file"]
    rotate(first)

    def is_refused(verb):
        has(verb, first.cli("upstreamauthority", verb, "-subjectKeyID", pki.root_id, code=None)[2],
            "the active CA of member '%s' still chains" % third.name)

    def succeeds(verb):
        """The journal of the other member may still be on its way."""
        until(verb, lambda: first.cli("upstreamauthority", verb, "-subjectKeyID", pki.root_id, code=None)[0] == 0, 30)

    is_refused("taint")
    is_refused("revoke")
    third.cli("localauthority", "x509", "prepare")
    succeeds("taint")
    third.wait_log("forcing rotation of the Server SVID", 30)
    until("the member has a TLS certificate below the new root", lambda: "Verification: OK" in run(
        ["openssl", "s_client", "-connect", "127.0.0.1:%d" % third.port, "-alpn", "h2", "-CAfile", new_root],
        stdin="")[1], 30)
    succeeds("revoke")


# --- restores ---

def status_of(server, who):
    with contextlib.closing(server.link(who)) as link:
        return link.call("Entry.GetAuthorizedEntries", [{}])[1]


def renewed(w, server, who, name):
    csr, key = w.csr(name)
    svid = server.call("Agent.RenewAgent", {"params": {"csr": csr}}, who)["svid"]
    who = w.save_chain(name, svid["cert_chain"]), key
    same("the first use of the renewed SVID", status_of(server, who), OK)
    return who


def signed(w, name, spiffe_id, issuer, *above):
    """An SVID that OpenSSL signs with the files `issuer`. above: files with the rest of the chain."""
    cert, key = openssl_ca(w, name, "-addext", "keyUsage=critical,digitalSignature", "-addext",
                           "basicConstraints=CA:FALSE", "-addext", "subjectAltName=URI:" + spiffe_id, issuer=issuer)
    return w.write(name + ".chain", "".join(map(read, (cert, issuer[0], *above)))), key


def downstream_ca(w, server, name):
    """The server must have a downstream entry for /nested."""
    csr, key = w.csr(name)
    caller = w.mint(server, name + "-caller", "spiffe://%s/nested" % TD)
    return w.save_chain(name, server.call("SVID.NewDownstreamX509CA", {"csr": csr}, caller)["ca_cert_chain"]), key


@test("root-restore-adoption", slow=True)
def restore_adoption(w):
    """Which SVIDs a restored cluster adopts, after the intermediate CA was renewed before and after the loss."""
    pki = Pki(w)
    intermediate = pki.dir + "/node/ca.crt", pki.dir + "/node/ca.key"
    root = pki.made["root"]["cert_file"], pki.made["root"]["key_file"]
    node = Node(w, "n1", plugins=pki.plugin).start("-bootstrap")
    create_entry(node, "nested", HOST, OWN_UID, more=["-downstream"])
    svids, ids = {}, {}
    for name in "first", "second", "banned", "twice", "absent":
        svids[name], ids[name] = w.attest(node, name)
    known_downstream = downstream_ca(w, node, "known")
    next_second()
    banned = renewed(w, node, svids["banned"], "banned-1")
    node.cli("agent", "ban", "-spiffeID", ids["banned"])
    node.cli("snapshot", "save", w.dir + "/backup")

    rotate(node)
    first, twice = (renewed(w, node, svids[name], name + "-1") for name in ("first", "twice"))
    lost_downstream = downstream_ca(w, node, "lost")
    pki.renew()
    rotate(node)
    next_second()
    second, later = renewed(w, node, svids["second"], "second-1"), renewed(w, node, twice, "twice-2")
    sibling = openssl_ca(w, "sibling", issuer=root)
    namesake = openssl_ca(w, "namesake", subject=TD + " intermediate CA", issuer=sibling)
    refused = {
        "a banned agent": banned,
        "a downstream CA from a known CA": signed(w, "a", ids["absent"], known_downstream),
        "a downstream CA from a lost CA": signed(w, "b", ids["absent"], lost_downstream),
        "the intermediate CA itself": signed(w, "c", ids["absent"], intermediate),
        "another intermediate CA": signed(w, "d", ids["absent"], openssl_ca(w, "d-ca", issuer=sibling), sibling[0]),
        "the intermediate CA's subject at another place":
            signed(w, "e", ids["absent"], openssl_ca(w, "e-ca", issuer=namesake), namesake[0], sibling[0]),
    }
    lose_and_restore(node, w.dir + "/backup")
    pki.renew()
    node.start()

    next_second()
    refused["a CA from after the restore"] = signed(w, "f", ids["absent"], openssl_ca(w, "f-ca", issuer=intermediate),
                                                    intermediate[0])
    for what, who in refused.items():
        same(what, status_of(node, who), DENIED if who is banned else UNKNOWN)
    check(ADOPTED not in node.log(), "an SVID was adopted")

    for what, who in ("the backup's intermediate CA", first), ("a lost intermediate CA", second), ("twice", twice):
        same(what, status_of(node, who), OK)
    has("the log", node.log(), ADOPTED)
    same("a second adoption", status_of(node, later), UNKNOWN)
    same("the SVID of the backup", status_of(node, svids["first"]), DENIED)
    renewed(w, node, second, "second-2")
    same("problems", problems(node), [])

    genuine = signed(w, "f", ids["absent"], openssl_ca(w, "f-ca", issuer=intermediate), intermediate[0])
    Pki(w, "new")
    rotate(node)
    node.cli("upstreamauthority", "taint", "-subjectKeyID", pki.root_id)
    same("a tainted root", status_of(node, genuine), UNKNOWN)


def dated_ca(w, name, issuer, not_before):
    """Like openssl_ca. Only `openssl ca` can set the start of the validity."""
    cert, key, csr = ("%s/%s.%s" % (w.dir, name, kind) for kind in ("crt", "key", "csr"))
    tool("openssl", "req", "-new", *NEW_KEY, "-subj", "/CN=" + name, "-keyout", key, "-out", csr)
    config = w.write("ca.cnf", "[ca]\ndatabase = %s\nrand_serial = yes\npolicy = names\n[names]\nCN = supplied\n"
                     "[extensions]\nbasicConstraints = CA:TRUE\nkeyUsage = keyCertSign\n" % w.write("index", ""))
    tool("openssl", "ca", "-batch", "-notext", "-config", config, "-name", "ca", "-extensions", "extensions", "-md",
         "sha256", "-cert", issuer[0], "-keyfile", issuer[1], "-in", csr, "-out", cert, "-outdir",
         w.dir, "-days", "2", "-startdate", time.strftime("%Y%m%d%H%M%SZ", time.gmtime(not_before)))
    return cert, key


@test("root-restore-direct")
def restore_direct(w):
    """A root that signs the node's CAs itself. A CA that is older than those of the backup is not a lost CA."""
    root = openssl_ca(w, "root")
    older = dated_ca(w, "older", root, time.time() - DAY)
    server = w.server(plugins='UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s" } }'
                      % root, server='ratelimit { attestation = false }').start()
    svid, spiffe_id = w.attest(server, "agent")
    next_second()
    server.cli("snapshot", "save", w.dir + "/backup")
    rotate(server)
    svid = renewed(w, server, svid, "agent-1")
    lose_and_restore(server, w.dir + "/backup")
    server.start()
    same("an SVID from an older CA", status_of(server, signed(w, "a", spiffe_id, older)), UNKNOWN)
    same("the renewed SVID", status_of(server, svid), OK)


@test("root-restore-nested", slow=True)
def restore_nested(w):
    """A nested server works below the root. After its restore, it cannot tell its lost CAs from those of other nested
    servers, so it adopts no SVID of theirs."""
    pki = Pki(w)
    top = w.server("top", home="top", plugins=pki.plugin).start()
    create_entry(top, "nested", HOST, OWN_UID, more=["-downstream"])
    agent = bootstrapped(w, top, pki.bundle, "agent", OUR_AGENT).start(new_token(top))
    nested = w.server("nested", home="nested", plugins="""UpstreamAuthority "spire" { plugin_data {
        server_address = "127.0.0.1" server_port = "%d" workload_api_socket = "%s" } }""" % (top.port, agent.sock))
    svid, _ = w.attest(nested.start(), "below")
    verify(pki.bundle, svid[0], svid[0])
    nested.cli("snapshot", "save", w.dir + "/backup")
    usable = re.search(r"Usable until *: (\S+)", tool(SERVER, "snapshot", "inspect", w.dir + "/backup"))[1]
    same("days for which the backup is usable", days_left({"expires_at": usable}), 1)
    next_second()
    rotate(nested)
    svid = renewed(w, nested, svid, "below-1")
    lose_and_restore(nested, w.dir + "/backup")
    same("an SVID from a lost CA", status_of(nested.start(), svid), UNKNOWN)


def active_ca_expiry(server):
    return int(server.call("LocalAuthority.GetX509AuthorityState")["active"]["expires_at"])


def serial_numbers(server):
    return {agent["id"]["path"]: agent["x509svid_serial_number"]
            for agent in server.call("Agent.ListAgents").get("agents", [])}


def await_renewals(server, before, *agents):
    until("all agents have renewed", lambda: not set(before.values()) & set(serial_numbers(server).values()), 60,
          *((lambda a=agent: not a.alive(), agent.log) for agent in agents))


def fetch_jwt(agent):
    """Returns a request that validates a new JWT-SVID, or None."""
    audience = field(1, "audience-%d" % time.monotonic_ns())  # no cache has a token for it
    tokens = ask(agent, API + "FetchJWTSVID", audience)
    return audience + field(2, values(tokens, 1, 2)[0]) if isinstance(tokens, bytes) else None


def is_valid(agent, request):
    return request and isinstance(ask(agent, API + "ValidateJWTSVID", request), bytes)


@test("root-restore-agents", agent=True, limit=240)
def restore_agents(w):
    """Both agents keep running through the restore of a backup whose CAs have all expired."""
    pki, short = Pki(w), 'ca_ttl = "40s" agent_ttl = "30s"'
    server = w.server(plugins=pki.plugin, server=short + " ratelimit { attestation = false }").start()
    entry = create_entry(server, "web", HOST, OWN_UID)
    agents = [bootstrapped(w, server, pki.bundle, name, binary).start(new_token(server))
              for name, binary in (("ours", OUR_AGENT), ("stock", None))]
    server.cli("snapshot", "save", w.dir + "/backup")
    expiry = active_ca_expiry(server)
    server.stop()
    edit(server, short, "")  # so that no SVID expires while the test runs on a busy machine
    server.start()
    for _ in range(3):
        rotate(server)

    def have_long_svids():  # an agent may already have renewed during the rotations
        listed = server.call("Agent.ListAgents")["agents"]
        return min(int(agent["x509svid_expires_at"]) for agent in listed) > expiry + 600

    until("all agents have SVIDs from a CA that the backup lacks", have_long_svids, 60,
          *((lambda a=agent: not a.alive(), agent.log) for agent in agents))
    server.cli("entry", "update", "-entryID", entry, "-spiffeID", "spiffe://%s/renamed" % TD, "-parentID", HOST,
               "-selector", OWN_UID)
    create_entry(server, "lost", HOST, OWN_UID)
    for agent in agents:
        served(agent, "renamed", "lost")
    until("the backup's CA has expired", lambda: time.time() > expiry, 40)

    lose_and_restore(server, w.dir + "/backup")
    mark = server.mark()
    create_entry(server.start(), "new", HOST, OWN_UID)
    for agent in agents:
        served(agent, "web", "new")  # the revision number of "web" went down
        until("a new JWT-SVID is valid", lambda: is_valid(agent, fetch_jwt(agent)), 30)
        same("attestations", agent.log().count("Node attestation was successful"), 1)
    same("adoptions", server.log(mark).count(ADOPTED), 2)
    same("the trust bundle", server.cli("bundle", "show"), read(pki.bundle))
    served(bootstrapped(w, server, pki.bundle, "late", OUR_AGENT).start(new_token(server)), "web", "new")


@test("root-restore-month", agent=True, limit=240)
def restore_month(w):
    """The backup is 34 days old. The clocks begin that far in the past, and reach the present in two steps. The clock
    of a Go program cannot be shifted, so the stock agent takes over a data directory in the present."""
    env = {"LD_PRELOAD": w.preload("faultclock"), "FAULTCLOCK": w.write("clock", "%-15d" % (-34 * DAY))}
    pki, endpoint, identity = Pki(w, env=env), free_port(), w.dir + "/identity"
    recipient = re.search(r"age1\w+", tool(SERVER, "snapshot", "keygen", identity))[0]
    backup = 'backup "b" { interval = "1h" recipients = ["%s"] directory = "%s/backups" }' % (recipient, w.dir)
    settings = """ca_ttl = "480h" agent_ttl = "480h" ratelimit { attestation = false } federation { %s }
        prune_attested_nodes_expired_for = "1h" prune_tofu_nodes = true"""
    server = w.server(plugins=pki.plugin, top=backup, server=settings % (ENDPOINT % endpoint),
                      env={**env, "TREFOIL_SET": "rotate.check_ms=500"}).start()
    create_entry(server, "web", HOST, OWN_UID)
    agents = [bootstrapped(w, server, pki.bundle, name, OUR_AGENT) for name in ("ours", "stock")]
    for agent in agents:
        agent.env.update(env)
        agent.start(new_token(server))
    server.cli("snapshot", "backup")
    edit(server, backup, "")  # so that this backup stays the latest
    for days in -17, 0:
        before = serial_numbers(server)
        for process in *agents, server:
            process.stop()
        w.write("clock", "%-15d" % (days * DAY))
        if days == 0:
            pki.renew()
        server.start()
        until("the server has a new CA", lambda: active_ca_expiry(server) > time.time() + (days + 19) * DAY, 30)
        await_renewals(server, before, *(agent.start() for agent in agents))
    agents[1].stop()
    agents[1].argv[0], agents[1].env = STOCK_AGENT, {}
    served(agents[1].start(), "web")
    partner = Site(w, "partner").start()
    partner.cli("federation", "create", "-trustDomain", TD, "-bundleEndpointURL", "https://127.0.0.1:%d" % endpoint,
                "-bundleEndpointProfile", "https_spiffe", "-endpointSpiffeID", "spiffe://%s/spire/server" % TD,
                "-trustDomainBundlePath", pki.bundle)
    for _ in range(3):
        server.cli("localauthority", "jwt", "prepare")
    partner.refresh(TD)
    lost_jwts = [fetch_jwt(agent) for agent in agents]

    w.write(server.conf, backup, "a")
    expired = w.dir + "/expired"
    w.write("past", "%-15d" % (-2 * DAY))
    succeed("renew", expired, "-rootCert", pki.bundle, "-rootKey", pki.made["root"]["key_file"], "-intermediateTTL",
            "1d", env={**env, "FAULTCLOCK": w.dir + "/past"})
    pki.install(expired)
    has("a drill with an expired intermediate CA",
        run([SERVER, "drill", "restore", "latest", "-identity", identity, "-config", server.conf])[2],
        "upstreamauthority renew")
    pki.renew()
    lose_and_restore(server, "latest", "-identity", identity)
    mark = server.mark()
    create_entry(server.start(), "new", HOST, OWN_UID)
    for agent, lost_jwt in zip(agents, lost_jwts):
        served(agent, "web", "new")
        until("a new JWT-SVID is valid", lambda: is_valid(agent, fetch_jwt(agent)), 30)
        check(lost_jwt and not is_valid(agent, lost_jwt), "a JWT-SVID from a lost key is valid")
    same("adoptions", server.log(mark).count(ADOPTED), 2)
    same("problems", problems(server), [])
    same("the trust bundle", server.cli("bundle", "show"), read(pki.bundle))
    partner.refresh(TD)
    has("the partner's copy", partner.cli("bundle", "list", "-format", "spiffe"),
        server.call("LocalAuthority.GetJWTAuthorityState")["active"]["authority_id"])
