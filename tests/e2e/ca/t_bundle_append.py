# SPDX-License-Identifier: Apache-2.0
"""`bundle append` adds only what was meant, and what can be removed again."""
import base64
import json
import os
import pathlib
import ssl

from caller_rights import Clock
from lib import TD, check, has, same, test, tool
from node_probes import code_of
from offline_root import CA_USAGE, NEW_KEY, Pki, openssl_ca
from revocations import await_history, emergency_rotation
from rotations import ids
from simulated_agents import on_terminal
from terminal import Terminal


def read(path):
    return pathlib.Path(path).read_text()


def joined(w, *paths):
    return w.write("joined.pem", "".join(map(read, paths)))


def key_id(path):
    text = tool("openssl", "x509", "-in", path, "-noout", "-ext", "subjectKeyIdentifier")
    return text.split()[-1].replace(":", "").lower()


def refused(server, path, *phrases, flags=()):
    before = server.cli("bundle", "show")
    status, out, err = server.cli("bundle", "append", "-path", path, *flags, code=None)
    same("the exit status", status, 1)
    has("the refusal", " ".join((out + err).split()), *phrases)
    same("the trust bundle", server.cli("bundle", "show"), before)


@test("append-new-root")
def new_root(w):
    """A script needs no confirmation for one valid root, and the history has the change."""
    s = w.server().start()
    await_history(s)
    root = openssl_ca(w, "Next Root")[0]
    path = joined(w, w.write("own.pem", s.cli("bundle", "show")), root, root)
    has("the output", s.cli("bundle", "append", "-path", path, "-note", "ticket 7"), "Adding 1 CA", key_id(root),
        "CN=Next Root", "The trust bundle now has 2 CAs.")
    has("a repetition", s.cli("bundle", "append", "-path", path), "no new CA", "now has 2 CAs.")
    answer = json.loads(s.cli("bundle", "append", "-path", openssl_ca(w, "third")[0], "-output", "json"))
    same("the JSON", len(answer["x509_authorities"]), 3)
    has("the history", s.cli("history"), "appended authority " + key_id(root), "ticket 7")


@test("append-refusals", slow=True)
def refusals(w):
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    good = openssl_ca(w, "good")[0]
    own_id = s.active_authority()["authority_id"]
    short = w.dir + "/short.crt"
    tool("openssl", "req", "-x509", *NEW_KEY, "-days", "1", "-subj", "/CN=short", "-out", short, "-keyout", "/dev/null",
         *CA_USAGE)
    for path, cause in (
        (w.mint(s, "web", "spiffe://%s/web" % TD)[0], "not a CA"),
        (openssl_ca(w, "no-usage", "-addext", "keyUsage=digitalSignature")[0], "not a CA"),
        (openssl_ca(w, "no-id", *CA_USAGE, "-addext", "subjectKeyIdentifier=none",
                    "-addext", "authorityKeyIdentifier=none")[0], "could never be revoked"),
        (openssl_ca(w, "same-id", *CA_USAGE, "-addext", "subjectKeyIdentifier=" + own_id)[0], "revoked separately"),
    ):
        refused(s, joined(w, good, path), "certificate 2 of", cause, "Nothing was changed", flags=["-yes"])
    refused(s, w.write("large.pem", read(good) * 10000), "large")
    clock.set(25 * 3600)
    refused(s, short, "expired", flags=["-yes"])


@test("append-confirmations", slow=True)
def confirmations(w):
    s = w.server().start()
    partner = openssl_ca(w, "partner", *CA_USAGE, "-addext", "subjectAltName=URI:spiffe://partner.example")[0]
    refused(s, partner, "belongs to the trust domain partner.example", "federation add", "pass -yes")
    unnamed = openssl_ca(w, "unnamed")[0]
    s.cli("bundle", "set", "-id", "spiffe://other.example", "-path", unnamed)
    refused(s, unnamed, "belongs to the trust domain other.example")
    roots = [openssl_ca(w, "root-%d" % i)[0] for i in range(4)]
    refused(s, joined(w, *roots), "4 new CAs", *map(key_id, roots))

    same("without a yes", on_terminal(s, b"no\n", "bundle", "append", "-path", partner)[0], 1)
    same("foreign CAs", ids(s, state="foreign"), set())
    same("with a yes", on_terminal(s, b"yes\n", "bundle", "append", "-path", partner)[0], 0)
    has("with -yes", s.cli("bundle", "append", "-path", joined(w, *roots), "-yes"), "now has 6 CAs")


@test("append-revoked", slow=True)
def revoked(w):
    """A stolen CA's administrator gets its rights back only after a confirmation."""
    admin = "spiffe://%s/admin" % TD
    s = w.server(server='admin_ids = ["%s"]' % admin).start()
    stolen, old = w.mint(s, "admin", admin), w.write("old.pem", s.cli("bundle", "show"))

    def is_admin():
        try:
            return code_of(s, "Entry.CountEntries", {}, stolen)[0] == 0
        except OSError:
            return False
    check(is_admin(), "before the rotation")
    emergency_rotation(s)
    new = openssl_ca(w, "new")[0]
    refused(s, joined(w, new, old), "This cluster has revoked it", "pass -yes")

    both = [{"asn1": base64.b64encode(ssl.PEM_cert_to_DER_cert(read(path))).decode()} for path in (new, old)]
    bundle = s.call("Bundle.AppendBundle", {"x509_authorities": both})["x509_authorities"]
    same("a plain AppendBundle", [ca["asn1"] in json.dumps(bundle) for ca in both], [True, False])
    s.wait_log("Left revoked authorities out", 5)
    check(not is_admin(), "after a plain AppendBundle")
    has("with -yes", s.cli("bundle", "append", "-path", old, "-yes"), "now has 3 CAs")
    check(is_admin(), "after the confirmation")


@test("append-revoked-meanwhile", slow=True)
def revoked_meanwhile(w):
    """A confirmation does not cover a CA that is revoked while the question is open."""
    s = w.server().start()
    old = w.write("old.pem", s.cli("bundle", "show"))
    emergency_rotation(s)
    new = openssl_ca(w, "new")[0]
    command = Terminal(s, "bundle", "append", "-path", joined(w, old, new))
    command.shows("Type yes")
    s.cli("bundle", "append", "-path", new)
    s.cli("ca", "rotate", "-foreign", "-yes", "-kind", "x509", "-bundleWait", "0s", "-svidWait", "0s")
    before = s.cli("bundle", "show")
    os.write(command.fd, b"yes\n")
    command.shows("revoked meanwhile")
    same("the trust bundle", s.cli("bundle", "show"), before)


@test("append-removal", slow=True)
def removal(w):
    """Each refusal to revoke an appended CA names the command that works."""
    pki = Pki(w)
    for s in w.server("plain", home="plain").start(), w.server("below", home="below", plugins=pki.plugin).start():
        root = openssl_ca(w, "mistake")[0]
        s.cli("bundle", "append", "-path", root)
        for step in "taint", "revoke":
            for command in (["localauthority", "x509", step, "-authorityID"],
                            ["upstreamauthority", step, "-subjectKeyID"]):
                has(" ".join(command), " ".join(s.cli(*command, key_id(root), code=None)[2].split()),
                    "ca rotate -foreign -kind x509")
        s.cli("ca", "rotate", "-foreign", "-yes", "-kind", "x509", "-bundleWait", "0s", "-svidWait", "0s")
        check(read(root) not in s.cli("bundle", "show"), "the CA is removed")
    chain = read(w.mint(s, "web", "spiffe://%s/web" % TD)[0]).split("-----BEGIN")
    refused(s, w.write("node-ca.pem", "-----BEGIN" + chain[2]), "a node's CA", flags=["-yes"])

    no_id = openssl_ca(w, "no-id", *CA_USAGE, "-addext", "subjectKeyIdentifier=none",
                       "-addext", "authorityKeyIdentifier=none")[0]
    s.call("Bundle.AppendBundle",
           {"x509_authorities": [{"asn1": base64.b64encode(ssl.PEM_cert_to_DER_cert(read(no_id))).decode()}]})
    warnings = " ".join(json.loads(s.cli("ca", "rotate", "-foreign", "-dry-run", "-output", "json"))["warnings"])
    check("stays until it expires" in warnings and "pass -foreign" not in warnings, warnings)
