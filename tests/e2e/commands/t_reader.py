# SPDX-License-Identifier: Apache-2.0
"""Files as people and their tools save them. A variation gives the result of the clean file, and anything else is an
error with file, line and cause."""
import base64
import gzip
import hashlib
import json
import os

from cluster import Node
from lib import OUR_AGENT, SERVER, TD, check, has, run, same, test, tool, until
from sites import Site, authority, relate, web_pair
from web import Web

TEXT = {
    "byte-order mark and CRLF": lambda t: b"\xef\xbb\xbf" + t.replace("\n", "\r\n").encode(),
    "UTF-16": lambda t: t.replace("\n", "\r\n").encode("utf-16"),
    "CR and blank lines": lambda t: ("\n\n" + t.rstrip("\n")).replace("\n", "\r").encode(),
    "UTF-16, big-endian": lambda t: ("\ufeff" + t).encode("utf-16-be"),
    "gzip": lambda t: gzip.compress(t.encode()),
}
PAGE = "<!DOCTYPE html>\n<html><body>Sign in</body></html>\n"


def worst(text):
    return gzip.compress(("\n" + text).replace("\n", "\r\n").encode("utf-16"))


def quoted(pem, prefix="> "):
    return "".join(prefix + line for line in pem.splitlines(True))


def read(path, mode="r"):
    with open(path, mode) as f:
        return f.read()


def make_ca(w, name):
    cert, key = "%s/%s.crt" % (w.dir, name), "%s/%s.key" % (w.dir, name)
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30",
         "-subj", "/CN=" + name, "-keyout", key, "-out", cert, "-addext", "keyUsage=critical,keyCertSign")
    return cert, key


def entry(n, **more):
    return dict({"spiffe_id": "spiffe://%s/w/%d" % (TD, n), "parent_id": "spiffe://%s/host" % TD,
                 "selectors": [{"type": "unix", "value": "uid:%d" % n}]}, **more)


def refused(s, args, *phrases):
    status, out, err = s.cli(*args, code=None)
    same("status of %s: %s" % (args, err), status, 1)
    has("the error of %s" % (args,), err, *phrases)


@test("reader-commands")
def commands(w):
    """Every file of a command, in every variation of text."""
    s = w.server()
    w.write("server.conf", worst(read(s.conf)), "wb")
    s.start()
    pem, spiffe = s.cli("bundle", "show"), s.cli("bundle", "show", "-format", "spiffe")
    for n, (name, vary) in enumerate(TEXT.items()):
        def file(content):
            text = content if isinstance(content, str) else json.dumps(content, indent=1)
            return w.write("file", vary(text), "wb")
        has(name, s.cli("entry", "create", "-data", file({"entries": [entry(n, entry_id="e")]})), "/w/%d" % n)
        has(name, s.cli("entry", "delete", "-file", file({"ids": ["e"]})), "Deleted 1 entries")
        relationship = {"trustDomain": "f%d.test" % n, "bundleEndpointURL": "https://127.0.0.1:1/",
                        "bundleEndpointProfile": "https_web"}
        has(name, s.cli("federation", "create", "-data", file({"federationRelationships": [relationship]})),
            "f%d.test" % n)
        s.cli("bundle", "set", "-id", "pem%d.test" % n, "-path", file(pem))
        s.cli("bundle", "set", "-id", "spiffe%d.test" % n, "-path", file(spiffe))
    same("stored bundles", s.cli("bundle", "list").count(pem), 2 * len(TEXT))
    path = w.write("file", worst(json.dumps({"entries": [entry(9)]})), "wb")
    has("from a pipe", tool("sh", "-c", 'cat "$0" | "$1" entry create -socketPath "$2" -data -', path, SERVER, s.sock),
        "/w/9")


@test("reader-errors", slow=True)
def errors(w):
    """A refusal has the file, the line and the cause, and changes nothing."""
    s = w.server().start()
    many = json.dumps({"entries": [entry(n) for n in range(2000)]}, indent=1)
    last = many.count("\n")
    good_key = json.dumps(json.loads(s.cli("bundle", "show", "-format", "spiffe"))["keys"][0])
    create, delete = ("entry", "create", "-data"), ("entry", "delete", "-file")
    federate, bundle = ("federation", "create", "-data"), ("bundle", "set", "-id", "a.test", "-path")
    for command, text, cause in (
            (create, many[:-5] + ",\n ]\n}",
             "line %d, column 2: remove the trailing comma in line %d" % (last, last - 1)),
            (create, many[:-5] + "\n  // end\n ]\n}", "line %d, column 3: JSON has no comments" % last),
            (create, many[:-5], "line %d, column 4: the file is truncated" % (last - 1)),
            (create, many.replace('"uid:1999"', "1999"), "line %d, column 15)" % (last - 4)),
            (create, many.replace("/w/1999", "/w/19 99"), "line %d, column 3)" % (last - 10)),
            (create, "{\n \u201centries\u201d: []}", "line 2, column 2: U+201C is a curly quote"),
            (create, "apiVersion: v1\n", "line 1, column 1: the file is YAML, not JSON"),
            (delete, '{"ids": ["a"\n"b"]}', "line 2, column 1: a comma is missing in line 1"),
            (delete, '{"ids": []}\n{"ids": []}', "line 2, column 1: the file must contain one JSON document"),
            (federate, "{\n'a': 1}", "line 2, column 1: keys and strings need double quotes"),
            (federate, '{"federationRelationships": [\n{}]}', "line 2, column 1)"),
            (bundle, '{"keys":\u00a0[]}', "line 1, column 9: U+00A0 is a non-breaking space"),
            (bundle, '// partner\n{"keys": []}', "line 1, column 1: JSON has no comments"),
            (bundle, '{"keys": [%s,\n{"use": "x509-svid", "kty": "ec"}]}' % good_key, "line 2, column 1)"),
            (bundle, read(make_ca(w, "ca")[1]), "line 1: found a private key, not a certificate")):
        refused(s, command + (w.write("bad", text.encode(), "wb"),), "/bad, " + cause)
    refused(s, bundle + (w.write("bad", PAGE),), "/bad is an HTML page")
    for command, text in (create, many), (bundle, s.cli("bundle", "show")):
        for content in text.encode("utf-16-le"), text.encode("utf-32"), text.encode() + b"\0":
            refused(s, command + (w.write("bad", content, "wb"),), "/bad, line ", "NUL byte")
    has("entries", s.cli("entry", "count"), "0 registration entries")
    conf = read(s.conf)
    for text, cause in ((conf.replace("server {", "server\u00a0{"), "At 1:7: illegal char (U+00A0 is a non-breaking "
                         "space; replace it with an ordinary space)"),
                        ("\n\u200b" + conf, "At 2:1: illegal char (U+200B is a zero-width space; delete it)"),
                        ("a = \u201cb\u201d", "At 1:5: illegal char (U+201C is a curly quote; replace it"),
                        ('a = "b\u201d\n', "At 1:5: literal not terminated (U+201D is a curly quote"),
                        ("a = 'b'", "strings need double quotes"),
                        ("apiVersion: v1\nkind: ConfigMap\n", "the file is YAML"), (PAGE, "the file is an HTML page")):
        status, out, err = run([SERVER, "validate", "-config", w.write("bad.conf", text.encode(), "wb")])
        same("status", status, 1)
        has("the error", err, "/bad.conf", cause)
    odd = w.write("odd.conf", conf.replace('/data"', '/data\u200b"').encode(), "wb")
    has("a character in a string", "".join(run([SERVER, "validate", "-config", odd])[1:]), "U+200B", "odd.conf")


@test("reader-warnings")
def warnings(w):
    """Values that cannot be what was meant, and keys without an effect: a warning, and the usual result."""
    s = w.server().start()
    ids = ["-spiffeID", "spiffe://%s/w" % TD, "-parentID", "spiffe://%s/host" % TD]
    create = ["entry", "create"] + ids + ["-selector"]
    for args, warning in (
            (create + ["a:1", "-entryExpiry", "1797638400000"], "-entryExpiry 1797638400000 is 58934-"),
            (create + ["a:2", "-entryExpiry", "3600"], "-entryExpiry 3600 is 1970-01-01T01:00:00Z"),
            (create + ["a:3", "-x509SVIDTTL", "3600000"], "-x509SVIDTTL 3600000 is 41 days"),
            (create + ["a:4", "-jwtSVIDTTL", "1797638400"], "not a point in time"),
            (create + ["unix:uid:1,unix:gid:2"], '"unix:uid:1,unix:gid:2" is one selector, not a list'),
            (create + ["k8s:ns:a k8s:sa:b"], "is one selector, not a list"),
            (create + ["unix:uid:1\u00a0"], "U+00A0 is a non-breaking space"),
            (create + ["a:5", "-dns", "a.org,b.org"], '-dns "a.org,b.org" is one value, not a list'),
            (["entry", "show", "-selector", "unix:uid:1,2"], "is one selector, not a list"),
            (["entry", "count", "-federatesWith", "spiffe://a,spiffe://b"], "is one value, not a list"),
            (["token", "generate", "-ttl", "600000"], "not in milliseconds"),
            (["jwt", "mint"] + ids[:2] + ["-audience", "a,b"], '-audience "a,b" is one value'),
            (["x509", "mint"] + ids[:2] + ["-ttl", "5ms"], "-ttl 5ms is less than a second"),
            (create + ["docker:env:A=1,2", "-entryExpiry", "4102444800", "-x509SVIDTTL", "2592000"], None)):
        status, out, err = s.cli(*args, code=None)
        if "-federatesWith" not in args:
            same("status of %s: %s" % (args, err), status, 0)
        check(err == "" if warning is None else err.startswith("Warning: ") and warning in err, "%s: %r" % (args, err))
        check(warning is None or warning not in out, "the warning is on standard output")
    twice = json.dumps({"entries": [entry(4)]}).replace('"selectors"', '"selectors": [], "selectors"')
    for args, content, *phrases in (
            (["entry", "create", "-data"],
             {"entries": [entry(1, entryExpiry=3600, dns_names=["a.org,b.org"], admn=True),
                          entry(2, selectors=[{"type": "unix", "value": "uid:1,gid:2"}], x509_svid_ttl=300000),
                          entry(3, additional_attributes={"jti": True})], "entry": []},
             "entryExpiry 3600 is 1970-01-01T01:00:00Z", 'dns_names "a.org,b.org" is one value',
             '"admn" (did you mean "admin"?)', "is one selector", "x509_svid_ttl 300000 is 3 days",
             'unknown key "jti"', 'unknown key "entry"'),
            (["entry", "create", "-data"], twice, 'key "selectors" is repeated'),
            (["entry", "delete", "-file"], {"entry_ids": ["a"]}, '"entry_ids" (did you mean "ids"?)',
             "nothing to do"),
            (["entry", "delete", "-file"], '{"ids": ["a"], "ids": []}', 'key "ids" is repeated'),
            (["federation", "create", "-data"], {"federation_relationships": [{}]},
             'did you mean "federationRelationships"', "nothing to do"),
            (["bundle", "set", "-id", "a.test", "-path"],
             {"keys": json.loads(s.cli("bundle", "show", "-format", "spiffe"))["keys"] + [None, {"use": "wit-svid"}]},
             "entry 2: found null", "entry 3: its use is \"wit-svid\", and WIT-SVIDs are not supported")):
        path = w.write("file", content if isinstance(content, str) else json.dumps(content))
        status, out, err = s.cli(*args, path, code=None)
        same("status of %s: %s" % (args, err), status, 0 if args[0] == "bundle" else 1)
        has("the warnings", err, *phrases)


@test("reader-server", slow=True)
def server(w):
    """The upstream CA, the bundle endpoint's chain, the key file, SSL_CERT_FILE and a partner's bundle."""
    (cert, key), other, third = make_ca(w, "up"), make_ca(w, "other")[0], make_ca(w, "third")[0]
    tool("openssl", "crl2pkcs7", "-nocrl", "-certfile", cert, "-outform", "der", "-out", w.dir + "/up.p7b")
    roots = w.write("roots.pem", read(cert) + quoted(read(other), "    ")
                    + tool("openssl", "x509", "-in", third, "-trustout"))
    s = w.server(plugins='UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s/up.p7b" key_file_path = "%s" '
                 'bundle_file_path = "%s" } }' % (w.dir, w.write("up.b64", base64.b64encode(read(key, "rb")), "wb"),
                                                  roots)).start()
    has("the roots", s.cli("bundle", "show"), read(cert), read(other), read(third))
    s.stop()

    ca = authority(w)
    pair, web = web_pair(w, "endpoint"), Web(w, web_pair(w, "web"))
    chain = w.write("chain.pem", read(pair[0]) + quoted(read(ca), "  "))
    site = Site(w, "one", web=(chain, pair[1]), env={"SSL_CERT_FILE": w.write("ca.gz", worst(quoted(read(ca))), "wb")})
    site.start()
    shown = run(["openssl", "s_client", "-showcerts", "-connect", "127.0.0.1:%d" % site.endpoint])[1]
    has("the endpoint's chain", shown, read(pair[0]), read(ca))
    partner = Site(w, "other").start()
    keys = partner.own()["keys"]
    web.serve("/", b"\xef\xbb\xbf" + json.dumps({"keys": [None, {"use": "wit-svid"}] + keys}).encode())
    relate(site, "other.test", web.base + "/")
    site.refresh("other.test")
    same("the partner's roots", site.roots("other.test"), partner.own_roots())
    has("the log", site.log(), "found null in place of a key", "WIT-SVIDs are not supported")
    web.serve("/", PAGE.encode())
    has("a login page", site.refresh("other.test", code=None)[2], "the file is an HTML page")
    active = site.cli("localauthority", "x509", "show")
    site.stop()
    w.write("one/keys.json", TEXT["UTF-16"](read(site.data + "/keys.json")), "wb")
    same("the authority after a restart", site.start().cli("localauthority", "x509", "show"), active)


@test("reader-tokens")
def tokens(w):
    """The output of a command serves as a token file, for a member and for an agent."""
    n1 = Node(w, "n1").start("-bootstrap")
    path = w.write("cluster.token", b"\xef\xbb\xbf" + n1.cli("cluster", "token").encode(), "wb")
    Node(w, "n2", cluster='join_token_file = "%s"' % path).start()
    until("n2 is a member", lambda: len(n1.status()["members"]) == 2, 30)
    token = w.write("agent.token", worst(n1.cli("token", "generate")), "wb")
    pem = n1.cli("bundle", "show")
    bundle = w.write("bundle.pem", worst(quoted(pem) + pem[:200]), "wb")
    agent = w.agent(n1, binary=OUR_AGENT)
    conf = read(agent.conf).replace("insecure_bootstrap = true",
                                    'trust_bundle_path = "%s" join_token_file = "%s"' % (bundle, token))
    w.write("agent.conf", worst(conf), "wb")
    agent.start()
    until("the agent has attested", lambda: "Found 1 attested agent" in n1.cli("agent", "list"), 30)
    has("the agent's log", agent.log(), "bundle.pem, line %d: the block has no END line" % (pem.count("\n") + 2))


@test("reader-snapshots")
def snapshots(w):
    """A snapshot may be compressed or come from a pipe."""
    s = w.server().start()
    s.cli("entry", "create", "-data", w.write("e.json", json.dumps({"entries": [entry(1, entry_id="e")]})))
    s.cli("snapshot", "save", w.dir + "/plain")
    plain = read(w.dir + "/plain", "rb")
    packed = w.write("snapshot.gz", gzip.compress(plain), "wb")
    want = tool(SERVER, "snapshot", "inspect", w.dir + "/plain")
    want = want.replace(hashlib.sha256(plain).hexdigest(), hashlib.sha256(read(packed, "rb")).hexdigest())
    same("gzip", tool(SERVER, "snapshot", "inspect", packed), want.replace(w.dir + "/plain", packed))
    for name in "-", "/dev/stdin":
        same("a pipe", tool("sh", "-c", 'cat "$0" | "$1" snapshot inspect "$2"', packed, SERVER, name),
             want.replace(w.dir + "/plain", name))
    s.cli("entry", "delete", "-entryID", "e")
    has("the restore", s.cli("snapshot", "restore", packed, "-yes"), "1 created")
    tool(SERVER, "snapshot", "restore", packed, "-dataDir", w.dir + "/offline")
    check(os.listdir(w.dir + "/offline"), "the offline restore made a data directory")
    for content, cause in ((gzip.compress(plain)[:-9], "/bad: the gzip data is truncated"),
                           (gzip.compress(plain[:-9]), "/bad' is truncated"),
                           (base64.b64encode(plain), "/bad' is not a snapshot file: it is encoded in base64"),
                           (plain.decode("latin-1").encode("utf-16"), "PowerShell"), (b"", "it is empty")):
        has("the error", run([SERVER, "snapshot", "inspect", w.write("bad", content, "wb")])[2], cause)
