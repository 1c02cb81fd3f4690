# SPDX-License-Identifier: Apache-2.0
"""Wrong URLs and wrong files for a federation. Each test follows the remedy that the command prints."""
import json
import os
import re
import shlex

from clocks import wrong_clocks
from cluster import Cluster
from fleet import Balancer
from lib import OUR_AGENT, SERVER, check, has, peer_tool, run, same, test, tool, until
from logins import Laptop
from partners import WebPartner, add, export, said, states, status, web_entry
from roles import set_role
from sites import WITH_WEB, Address, Site, authority, relate, web_pair
from terminal import Terminal
from web import Web

WORKS = "This direction works"


def follow(server, advice, command, **values):
    """Runs the command in the advice that begins with these words. Each value replaces a placeholder."""
    quoted = re.search(r"`trefoil (%s[^`]*)`" % command, advice)
    check(quoted, "no `%s` in:\n%s" % (command, advice))
    words = [values.get(word, word) for word in shlex.split(quoted[1])]
    return said(server, *words, *(["-yes"] if "FILE" in values else []))


def oidc_keys(site):
    return [dict(key, use="sig", alg="ES256") for key in site.own()["keys"] if key["use"] == "jwt-svid"]


@test("partner-oidc-keys", slow=True)
def oidc(w):
    """A workload keeps the partner's keys while the URL serves OIDC keys, and loses them after a revocation."""
    b = WebPartner(w)
    a = Site(w, "a", env=b.env | {"TREFOIL_SET": "federation.poll_ms=200"}).start()
    token = a.cli("token", "generate", "-spiffeID", "/host").split()[1]
    web_entry(a)
    b.web.serve("/keys", {"keys": oidc_keys(b.site)})
    added = a.cli("federation", "add", b.td, b.file("/keys"), "-yes", "-entry", "/web", code=None)
    agent = w.agent(a, binary=OUR_AGENT).start(token)
    jwt = b.site.cli("jwt", "mint", "-spiffeID", "/client", "-audience", "web").strip()

    def accepts_partner():
        return run([OUR_AGENT, "api", "validate", "jwt", "-audience", "web", "-svid", jwt, "-socketPath",
                    agent.sock])[0] == 0
    until("the workload accepts the partner's token", accepts_partner, 10)
    check(added[0] == 2 and "OIDC keys" in added[2], added)
    same("the state", states(a), {b.td: "failing"})
    has("the remedy", follow(a, added[2], "federation add", FILE=b.file()), WORKS)

    # A JWK need not have a `use`.
    plain = [{name: value for name, value in key.items() if name != "use"} for key in oidc_keys(b.site)]
    for keys in oidc_keys(b.site), plain:
        b.web.serve("/", {"keys": keys})
        until("a scheduled poll fails", lambda: "OIDC keys" in status(a, b.td)["problem"], 20)
        has("refresh", a.refresh(b.td, code=None)[2], "OIDC keys")
        path = w.write("keys.json", json.dumps({"keys": keys}))
        endpoint = "-bundleEndpointURL", b.web.base, "-bundleEndpointProfile", "https_web"
        for words in (("bundle", "set", "-id", b.td, "-path", path),
                      ("federation", "create", "-trustDomain", "c.test", *endpoint, "-trustDomainBundlePath", path),
                      ("federation", "update", "-data", b.file(bundle={"keys": keys})),
                      ("federation", "add", b.td, b.file(bundle={"keys": keys}), "-yes", "-replace")):
            has(words[1], said(a, *words, code=1), "has OIDC keys")
        same("the roots", a.roots(b.td), b.roots)
        check(accepts_partner(), "the workload has lost the partner's keys")
        advice = status(a, b.td)["remedy"]
        b.web.serve("/", b.bundle)
        follow(a, advice, "federation refresh")

    b.web.serve("/", {"keys": []})
    until("the workload refuses the partner's token", lambda: not accepts_partner(), 20)
    same("the state", states(a), {b.td: "revoked"})


@test("partner-wrong-endpoint", slow=True)
def wrong_endpoint(w):
    """`add` changes nothing if the endpoint serves no keys or foreign CAs, and never reverts a revocation."""
    b, staging = WebPartner(w), Site(w, "staging").start().own()
    a = Site(w, "a", env=b.env).start()
    web_entry(a)
    b.web.serve("/empty", {"keys": []})
    b.web.serve("/staging", staging | {"spiffe_sequence": 100})

    def stored():
        entry = json.loads(a.cli("entry", "show", "-output", "json"))["entries"][0]
        return a.cli("federation", "list"), a.of(b.td), entry["federates_with"]
    for partner in "new", "established":
        before = stored()
        for path, fault in ("/empty", "without keys"), ("/staging", "only CAs of staging.test"):
            out = b.add(a, path, "-entry", "/web", code=1)
            has(path, out, fault, "nothing was added")
            check("now receives" not in out, out)
            same("the state of the %s partner after %s" % (partner, path), stored(), before)
        b.add(a)

    b.web.serve("/older", staging | {"spiffe_sequence": 1})
    older = b.file("/older", b.bundle | {"spiffe_sequence": 2})
    has("a lower sequence number", said(a, "federation", "add", b.td, older, "-yes", "-replace", code=1),
        "only CAs of staging.test")

    b.web.serve("/", {"keys": []})
    for flags in [], ["-replace"]:
        b.add(a, "/", "-entry", "/web", *flags, code=1)
        same("after a revocation", (states(a), stored()[2]), ({b.td: "revoked"}, []))


@test("partner-foreign-ca", slow=True)
def foreign_ca(w):
    b, staging = WebPartner(w), Site(w, "staging").start().own()
    b.web.serve("/staging", staging | {"spiffe_sequence": 100})
    c = Cluster(w, 2, env=b.env, steady=True)
    node = c.follower()
    node.side = node.cli
    set_role(node, "partners", "-allow", "federation:write", "-federatesWith", b.td)
    has("add by a role", b.add(Laptop(w).login(node, "-role", "partners"), "/staging", code=1), "nothing was added")
    same("the states", states(node), {})
    relate(node, b.td, b.web.base + "/staging")
    for member in c.nodes:
        until("the state is foreign", lambda: states(member) == {b.td: "foreign"}, 20)
        same("the stored bundle", member.cli("bundle", "list"), "")
    advice = said(node, "federation", "status", "-check", code=3)
    has("status", advice, "only CAs of staging.test", "/staging")
    follow(node, advice, "federation add", FILE=b.file())
    same("the state", states(node), {b.td: "ok"})

    relate(node, b.td, b.web.base + "/staging")
    node.cli("federation", "refresh", "-id", b.td, code=1)
    node.cli("federation", "update", "-trustDomain", b.td, "-bundleEndpointURL", b.web.base, "-bundleEndpointProfile",
             "https_web", "-trustDomainBundlePath", b.site.save())
    until("the remedy without a file works", lambda: states(node) == {b.td: "ok"}, 20)

    b.web.serve("/", b.bundle | {"keys": b.bundle["keys"] + staging["keys"]})
    web_entry(node)
    for out in b.add(node, "/", "-entry", "/web"), said(node, "federation", "status", "-check"):
        check("has a CA of staging.test" in out and WORKS not in out, "an additional CA:\n" + out)


@test("partner-foreign-ca-configured", slow=True)
def foreign_ca_configured(w):
    b = WebPartner(w)
    b.web.serve("/staging", Site(w, "staging").start().own() | {"spiffe_sequence": 100})
    a = Site(w, "a", [WITH_WEB % dict(td=b.td, url=b.web.base + "/staging")], env=b.env).start()
    until("the state is foreign", lambda: states(a) == {b.td: "foreign"}, 20)
    advice = status(a, b.td)["remedy"]
    has("the remedy", advice, "correct federates_with")
    a.stop()
    a.configure(WITH_WEB % dict(td=b.td, url=b.web.base + "/"))
    a.start().refresh(b.td)
    same("the state", states(a), {b.td: "ok"})


@test("partner-no-entry")
def no_entry(w):
    a, b = Site(w, "a").start(), Site(w, "b").start()
    a.cli("bundle", "set", "-id", "c.test", stdin=json.dumps({"keys": []}))
    web_entry(a, "/host1", "-federatesWith", "c.test")
    web_entry(a, "/host2")
    advice = add(a, b)
    check("no entry lists b.test" in advice and WORKS not in advice, advice)
    has("status", said(a, "federation", "status"), "no entry lists b.test")
    same("the count", status(a, b.td)["entries"], 0)
    has("the remedy", follow(a, advice, "federation add", FILE=export(b)[0], SPIFFE_ID="/web"), WORKS)
    same("the counts", [status(a, td)["entries"] for td in (b.td, "c.test")], [2, 1])
    table = said(a, "federation", "status")
    check(re.search(r"ENTRIES\nb\.test .* 2\n", table) and "no entry" not in table, table)
    a.cli("bundle", "set", "-id", "d.test", stdin=json.dumps({"keys": b.own()["keys"][1:]}))  # no CA can expire
    a.cli("entry", "create", "-parentID", "/host1", "-spiffeID", "/db", "-selector", "unix:uid:1")
    follow(a, said(a, "federation", "status"), "entry edit", SPIFFE_ID="/db")
    same("the count of a bundle without a file", status(a, "d.test")["entries"], 1)

    set_role(a, "team", "-allow", "federation:write", "-allow", "entries:read", "-federatesWith", b.td, "-path",
             "/team/")
    laptop = Laptop(w).login(a, "-role", "team")
    check("entries" not in status(laptop, b.td), "a role gets a count of entries that it cannot see")
    check("no entry" not in add(laptop, b) + said(laptop, "federation", "status"), "a role gets a false warning")


@test("partner-other-server")
def other_server(w):
    """No newer bundle helps if a proxy terminates TLS, or if the URL leads to the local endpoint."""
    a, b = Site(w, "a").start(), Site(w, "b").start()
    authority(w)
    proxy = Web(w, web_pair(w, "proxy"), "127.0.0.1")
    for url in a.url.replace("127.0.0.1", "localhost"), proxy.base + "/":
        advice = said(a, "federation", "add", b.td, export(b, url=url)[0], "-yes", code=2)
        for out in advice, said(a, "federation", "status"):
            has(url, out, "Another server answers at the URL", "proxy")
        if url != proxy.base + "/":
            follow(a, advice, "federation add", FILE=export(b)[0])
    proxy.server.shutdown()
    proxy.server.server_close()
    Balancer([Address("127.0.0.1", b.endpoint)], proxy.port)
    follow(a, advice, "federation refresh")
    same("the state", states(a), {b.td: "ok"})


@test("partner-expired-web-file", slow=True)
def expired_web_file(w):
    b = WebPartner(w)
    a = Site(w, "a", env=b.env).start()
    expired = Site(w, "old", env=wrong_clocks(w)("old", -48 * 3600))
    expired.td = b.td
    expired.configure()
    bundle = expired.start().own()
    web_entry(a)
    has("add", said(a, "federation", "add", b.td, b.file(bundle=bundle), "-yes", "-entry", "/web"), WORKS)
    same("the roots", a.roots(b.td), b.roots)
    b.web.serve("/", bundle)
    out = b.add(a)
    check("all CAs at the endpoint have expired" in out and WORKS not in out, out)


@test("partner-plain-bundle", slow=True)
def plain_bundle(w):
    """Files of a partner that runs SPIRE lead to `federation create`."""
    b = WebPartner(w)
    a = Site(w, "a", env=b.env).start()
    resource = w.write("resource.yaml", "apiVersion: spire.spiffe.io/v1alpha1\nkind: ClusterFederatedTrustDomain\n"
                       "metadata: {name: b}\nspec: {trustDomain: b.test, bundleEndpointURL: '%s', "
                       "bundleEndpointProfile: {type: https_web}}\n" % b.web.base)
    pem = w.write("bundle.pem", b.site.cli("bundle", "show"))
    for path, url in (b.site.save(), b.site.url), (pem, b.site.url), (resource, b.web.base):
        advice = said(a, "federation", "add", b.td, path, "-yes", code=1)
        follow(a, advice, "federation create", TRUST_DOMAIN=b.td, URL=url, BUNDLE=path)
        a.refresh(b.td)
        same("the roots", a.roots(b.td), b.roots)
        a.cli("federation", "delete", "-id", b.td)
        a.cli("bundle", "delete", "-id", b.td)


@test("partner-shared-root", slow=True)
def shared_root(w):
    key, root = w.dir + "/root.key", w.dir + "/root.crt"
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "9",
         "-subj", "/CN=root", "-keyout", key, "-out", root, "-addext", "keyUsage=critical,keyCertSign,cRLSign",
         "-addext", "subjectAltName=URI:spiffe://a.test")
    plugin = 'UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s" } }' % (root, key)
    env = {"SSL_CERT_FILE": authority(w)}
    a, b = Site(w, "a", env=env), Site(w, "b", web=web_pair(w, "web"))
    for site in a, b:
        with open(site.conf, encoding="utf-8") as file:
            w.write(os.path.basename(site.conf), file.read().replace("plugins {", "plugins {\n" + plugin))
        site.start()
    advice = add(a, b, code=1)
    has("add", advice, "shared root")
    follow(a, advice, "apply", FILE=export(b)[0])
    a.refresh(b.td)
    has("status", said(a, "federation", "status", "-check"), "has a CA of a.test")


@test("partner-copied-file", slow=True)
def copied_file(w):
    """Files and fingerprints as they arrive from a person."""
    a, b = Site(w, "a").start(), Site(w, "b").start()
    path, fingerprint = export(b)

    def adds(file, given, code=0):
        return said(a, "federation", "add", b.td, file, "-fingerprint", given, code=code)
    for given in fingerprint + " ", fingerprint.replace("-", ""), fingerprint.upper().replace("-", ":"):
        adds(path, given)
    for given in " ", fingerprint[:-1], fingerprint + "0":
        has("a part of the fingerprint", adds(path, given, 1), "must have 32 hexadecimal digits")
    for form in "json", "yaml":
        screen = Terminal(b, "federation", "export", "-url", b.url, "-output", form).lasting_text()
        has("the terminal's text", screen, "\r\nFingerprint: ")
        captured = w.write("captured." + form, screen)
        has("add", adds(captured, fingerprint), "ignoring the notes")
    has("another fingerprint", adds(captured, "0" * 32, 1), "another fingerprint")
    has("an empty file", adds(w.write("empty.json", "\r\n"), fingerprint, 1), "run `federation export` again")

    with open(path, encoding="utf-8") as file:
        large = json.load(file)
    keys = large["federationRelationships"][0]["trustDomainBundle"]["keys"]
    keys[:] = [dict(keys[0], x5c=["AAAA"])] + keys[:1] * 4000  # parsing would stop at the damaged certificate
    has("a large file", adds(w.write("large.json", json.dumps(large)), fingerprint, 1), "larger than 2097152 bytes")


@test("partner-release-0.6.0", needs="0.6.0")
def older_server(w):
    """That release has stored another trust domain's bundle, and cannot check an endpoint without storing it."""
    b = WebPartner(w)
    a = Site(w, "a", env=b.env, binary=peer_tool("0.6.0")).start()
    has("add", b.add(a, code=1), "needs a server of Trefoil 0.7.0", "nothing was added")
    b.web.serve("/own", a.own() | {"spiffe_sequence": 100})
    relate(a, b.td, b.web.base + "/own")
    until("the old release has stored our own bundle", lambda: a.roots(b.td) == a.own_roots(), 20)
    a.stop()
    a.argv[0] = SERVER
    advice = said(a.start(), "federation", "status", "-check", code=3)
    has("status", advice, "foreign", "only CAs of a.test")
    follow(a, advice, "federation add", FILE=b.file())
    same("the roots", a.roots(b.td), b.roots)
