# SPDX-License-Identifier: Apache-2.0
"""Trust across domains: bundle endpoints and their refresh between servers of ours and a stock one, killed meanwhile; endpoints that mean harm;
the operator's snippets (snippets/) through real processes."""
import base64, json, os, random, re, shlex, ssl, urllib.error, urllib.request

from fleet import Balancer
from hostile import Hostile
from http_client import http_get
from lib import *
from renegotiating_server import RenegotiatingServer
from sites import *
import lib

QUICK_POLLS = {"TREFOIL_SET": "federation.poll_ms=500"}


@test("federation-spiffe", limit=200)
def federation_spiffe(w):
    one, two = Site(w, "one").start(), Site(w, "two").start()
    introduce(one, two)
    both_ways(w, one, two, "https_spiffe", "https_spiffe")
    same("sequence numbers never fall", int(two.of("one.test")["sequence_number"]), one.own()["spiffe_sequence"])


@test("federation-web", limit=200, slow=True)
def federation_web(w):
    roots = {"SSL_CERT_FILE": authority(w)}
    pair = web_pair(w, "one-web")
    one, two = Site(w, "one", web=pair, env=roots).start(), Site(w, "two", env=roots).start()
    one.cli("bundle", "set", "-id", two.td, "-path", two.save())  # two's profile needs a first bundle, one's does not
    both_ways(w, one, two, "https_web", "https_spiffe")
    # The certificate is renewed on disk, with another kind of key; then with one of an authority that nobody trusts.
    before = one.mark()
    web_pair(w, "one-web", kind=("rsa:2048",))
    one.wait_log("Bundle endpoint certificate reloaded", 10, before)
    two.refresh(one.td)
    w.write("one-web.crt", "garbage")
    one.wait_log("keeping the previous one", 10, before)
    two.refresh(one.td)
    authority(w, "other-ca")
    before = one.mark()
    web_pair(w, "one-web", ca="other-ca")
    one.wait_log("Bundle endpoint certificate reloaded", 10, before)
    status, out, err = two.refresh(one.td, code=None)
    check(status == 1 and "failed to verify certificate" in err, "an authority that is not trusted: %r" % err)


@test("federation-stock", limit=240, cli=True)
def federation_stock(w):
    """The other side is a stock server: both profiles, both directions."""
    roots = {"SSL_CERT_FILE": authority(w)}
    ours = Site(w, "ours", web=web_pair(w, "ours-web"), env=roots).start()
    stock = Site(w, "stock", binary=STOCK_SERVER, env=roots).start(60)
    introduce(ours, stock)
    both_ways(w, ours, stock, "https_web", "https_spiffe")
    plain = Site(w, "plain").start()
    introduce(plain, stock)
    both_ways(w, plain, stock, "https_spiffe", "https_spiffe")


@test("federation-configured", limit=120)
def federation_configured(w):
    """Relationships of the configuration: the other endpoint is down at the start, or wrong for ever; neither keeps a server from starting."""
    one, two = Site(w, "one", env=QUICK_POLLS), Site(w, "two", env=QUICK_POLLS)
    closed = "https://127.0.0.1:%d/" % free_port()
    one.configure(WITH_SPIFFE % dict(td="two.test", url=two.url), WITH_WEB % dict(td="static.test", url=closed),
                  WITH_SPIFFE % dict(td="noport.test", url="https://127.0.0.1"), WITH_WEB % dict(td="one.test", url=one.url))
    two.configure(WITH_SPIFFE % dict(td="one.test", url=one.url))
    one.start()
    has("log", one.log(), "Ignoring federates_with for the server's own trust domain")
    same("no relationship of the configuration is listed", one.call("TrustDomain.ListFederationRelationships"), {})
    same("the server goes on", one.call("Health.Check"), {"status": "SERVING"})
    two.start()
    introduce(one, two)
    one.refresh("two.test")
    two.refresh("one.test")  # a server that had no bundle at its first poll would wait 15 s for the next
    for site in (one, two):
        site.new_root()
    for site, other in ((one, two), (two, one)):
        site.knows(other, 40)
    # The configuration's wins over one that is made later.
    one.cli("federation", "create", "-trustDomain", "two.test", "-bundleEndpointURL", closed, "-bundleEndpointProfile", "https_web")
    one.refresh("two.test")
    # With the endpoints of another the entries can be made, and the bundle set by hand is there.
    one.cli("bundle", "set", "-id", "static.test", "-path", two.save())
    one.cli("entry", "create", "-spiffeID", "spiffe://one.test/w", "-parentID", "spiffe://one.test/n", "-selector", "unix:uid:1", "-federatesWith",
            "static.test")
    status, out, err = one.refresh("static.test", code=None)
    check(status == 1 and "connection refused" in err, "a refresh says what is wrong: %r" % err)
    same("the bundle set by hand stays", one.roots("static.test"), two.own_roots())
    same("exit status", one.stop(), 0)


@test("federation-without-libcurl", limit=60, needs="root")
def federation_without_libcurl(w):
    """The library is loaded when something is fetched: without it all else goes, and who asks for a bundle hears what is missing."""
    hidden = w.write("hidden", """#!/bin/sh
exec unshare -m -- sh -c 'for f in $(ldconfig -p | sed -n "s/.*libcurl.so.4 .*=> //p"); do mount --bind /dev/null "$f"; done; exec "$@"' - %s "$@"
""" % SERVER)
    os.chmod(hidden, 0o755)
    one = Site(w, "one", binary=hidden)
    one.configure(WITH_WEB % dict(td="two.test", url="https://127.0.0.1:1/"))
    one.start()
    same("the server goes on", one.call("Health.Check"), {"status": "SERVING"})
    status, out, err = one.refresh("two.test", code=None)
    check(status == 1 and "require libcurl" in err, "a refresh says what is missing: %r" % err)


@test("federation-foreign-libcurl", needs="system-libcurl")
def federation_foreign_libcurl(w):
    """A libcurl on another OpenSSL is refused before it gets a request."""
    os.rename(w.preload("foreign_libcurl"), w.dir + "/libcurl.so.4")
    one = Site(w, "one", [WITH_WEB % dict(td="two.test", url="https://127.0.0.1:1/")], env={"LD_LIBRARY_PATH": w.dir})
    has("a refresh", one.start().refresh("two.test", code=None)[2], "the system's libcurl uses OpenSSL/1.1.1")
    same("exit status", one.stop(), 0)


@test("federation-both-down", limit=120, slow=True)
def federation_both_down(w):
    """Two relationships that point at each other, and neither endpoint is there at the start: both servers start, and heal when they are."""
    one, two = Site(w, "one", env=QUICK_POLLS), Site(w, "two", env=QUICK_POLLS)
    doors = {site: free_port() for site in (one, two)}
    introduce(one.start(), two.start())
    for site, other in ((one, two), (two, one)):
        site.stop()
        site.configure(WITH_SPIFFE % dict(td=other.td, url="https://127.0.0.1:%d" % doors[other]))
        site.start()
    for site in (one, two):
        site.wait_log("connection refused", 20)
        site.new_root()
    for site in (one, two):
        Balancer([Address("127.0.0.1", site.endpoint)], doors[site])
    one.knows(two, 60)
    two.knows(one, 60)


@test("federation-hostile", limit=180, slow=True)
def federation_hostile(w):
    env = {"SSL_CERT_FILE": authority(w)}
    source = Site(w, "hostile").start()
    source.new_root()
    document = source.own()
    document["spiffe_sequence"] = 7
    s = Site(w, "victim", env=dict(env, TREFOIL_SET="federation.fetch_ms=3600000")).start()
    bad = Hostile(w, web_pair(w, "hostile"), document)
    trap = Hostile(w, web_pair(w, "trap"), document)
    bad.elsewhere = trap.base + "/good"
    td = "hostile.test"
    relate(s, td, bad.base + "/good")
    s.refresh(td)
    good = s.of(td)
    same("sequence number", good["sequence_number"], "7")
    relate(s, "slow.test", bad.base + "/slow")  # hangs, and must not delay the others
    until("the slow endpoint is asked", lambda: "/slow" in bad.hits, 20)
    relate(s, td, bad.base + "/here")
    s.refresh(td)  # a redirect to the same place
    for way, words in (("html", "failed to decode bundle"), ("nothing", "failed to decode bundle"), ("deep", "failed to decode bundle"),
                       ("error", "unexpected status 503 fetching bundle: xxx"), ("huge", "larger than 1048576 bytes"),
                       ("loop", "stopped after 10 redirects"),
                       ("plain", "refusing to follow a redirect"), ("elsewhere", "refusing to follow a redirect"),
                       ("file", "refusing to follow a redirect"), ("headers", "larger than 1048576 bytes"),
                       ("cut", "transfer closed|unexpected eof"), ("chunks", "chunked-encoding|chunk hex"),
                       ("packed", "larger than 1048576 bytes"), ("noise", "HTTP/0.9")):
        mark = s.mark()
        relate(s, td, "%s/%s" % (bad.base, way))
        status, out, err = s.refresh(td, code=None)
        check(status == 1 and re.search(words, err), lambda: "%s: %r" % (way, err))
        s.wait_log("Failed to refresh bundle", 10, mark)
        lines = [line for line in s.log(mark).splitlines() if "level=error" in line and td in line]
        check(len(lines) >= 1 and all(re.search(words, line) for line in lines), lambda: "%s: it is logged: %s" % (way, lines))
        check(len(err) < 3000, lambda: "%s: the error has %d characters" % (way, len(err)))
        same("the bundle after " + way, s.of(td), good)
    same("nothing was asked of another server", trap.hits, [])
    relate(s, td, bad.base + "/newer")
    s.refresh(td)
    same("roots", s.roots(td), source.own_roots())
    same("sequence number", s.of(td)["sequence_number"], "12")
    relate(s, td, bad.base + "/older")
    status, out, err = s.refresh(td, code=None)
    check(status == 1, "an older bundle is refused")
    has("why", err, "sequence number 8, which is lower than the stored bundle's (12)", "bundle set -id hostile.test")
    s.cli("bundle", "set", "-id", td, "-path", w.write("by-hand.json", json.dumps(dict(document, spiffe_sequence=1))))
    s.refresh(td)  # the remedy works
    # Who it is.
    relate(s, td, "https://127.0.0.1:%d/good" % bad.port)
    status, out, err = s.refresh(td, code=None)
    check(status == 1 and "tls: " in err, "the certificate does not name 127.0.0.1: %r" % err)
    for name, days in (("expired", ("-days", "-1")),):
        late = Hostile(w, web_pair(w, name, days=days), document)
        relate(s, td, late.base + "/good")
        status, out, err = s.refresh(td, code=None)
        check(status == 1 and "expired" in err, "an expired certificate: %r" % err)
    s.cli("bundle", "set", "-id", source.td, "-path", source.save())
    relate(s, source.td, source.url, "spiffe://hostile.test/other")
    status, out, err = s.refresh(source.td, code=None)
    has("an id that is not the one", err, 'unexpected ID "spiffe://hostile.test/spire/server"')
    relate(s, source.td, source.url)
    status, out, err = s.refresh(source.td, code=None)
    has("https_web where it is https_spiffe", err, "maybe use https_spiffe instead of https_web")
    relate(s, source.td, source.url, "spiffe://victim.test/spire/server")  # roots of another trust domain
    status, out, err = s.refresh(source.td, code=None)
    check(status == 1 and "unexpected ID" in err, "the endpoint is of another trust domain: %r" % err)
    stranger = Site(w, "stranger").start()
    s.cli("bundle", "set", "-id", stranger.td, "-path", source.save())  # not its roots
    relate(s, stranger.td, stranger.url, "spiffe://stranger.test/spire/server")
    status, out, err = s.refresh(stranger.td, code=None)
    has("roots that are not its", err, "could not verify leaf certificate")
    same("exit status with a fetch in progress", s.stop(), 0)
    s.env["TREFOIL_SET"] = "federation.fetch_ms=1000"
    mark = s.mark()
    s.start()
    until("the slow fetch times out", lambda: re.search(r"the request timed out after 1 s.*slow\.test", s.log(mark)),
          20)
    same("nothing of the slow one is stored", s.of("slow.test"), None)
    same("health", s.call("Health.Check"), {"status": "SERVING"})
    status = s.stop()
    same("exit status", status, 0)


@test("federation-renegotiation")
def renegotiation(w):
    """libcurl 8.9 and later still read from a connection after the response."""
    s = Site(w, "victim", env={"SSL_CERT_FILE": authority(w)}).start()
    web = RenegotiatingServer(*web_pair(w, "web"), json.dumps(Site(w, "partner").start().own()).encode())
    relate(s, "partner.test", web.url)
    until("the bundle is stored", lambda: s.of("partner.test") or not s.alive(), 20)
    web.proceed.set()
    until("the connection is closed", lambda: web.second_handshakes, 20)
    same("the client has begun a second handshake", web.second_handshakes[0], False)
    same("exit status", s.stop(), 0)


@test("federation-endpoint-abuse", limit=90, slow=True)
def federation_endpoint_abuse(w):
    """Those who hold connections, say nothing or nonsense: others are served meanwhile."""
    many_files()
    s = Site(w, "one").start()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    held = []
    before = s.descriptors()
    for n in range(1500):  # more than it holds
        try:
            c = socket.create_connection(("127.0.0.1", s.endpoint), 5 * PATIENCE)
            if n % 10 == 0:
                c = context.wrap_socket(c)
                c.sendall(b"GET / HTTP/1.1\r\nX: ")
            held.append(c)
        except OSError:
            pass
        if n % 500 == 499:
            same("status", fetch(s.url, context), 200)
    check(s.descriptors() - before <= 1100, "connections are limited: %d" % (s.descriptors() - before))
    for junk in (b"\0" * 300, b"GET / HTTP/1.1\r\n\r\n", random.randbytes(5000)):
        with socket.create_connection(("127.0.0.1", s.endpoint), 5) as c:
            c.sendall(junk)
            try:
                c.recv(10)
            except OSError:
                pass
    with context.wrap_socket(socket.create_connection(("127.0.0.1", s.endpoint), 5 * PATIENCE)) as c:
        c.sendall(b"GET /" + b"a" * 20000 + b" HTTP/1.1\r\n\r\n")
        has("a line that is too long", c.recv(1000).decode(), "HTTP/1.1 431")
    same("status", fetch(s.url, context), 200)
    same("health", s.call("Health.Check"), {"status": "SERVING"})
    same("exit status with open connections", s.stop(), 0)


def fetch(url, context):
    try:
        with urllib.request.urlopen(url, timeout=10 * PATIENCE, context=context) as answer:
            answer.read()
            return answer.status
    except urllib.error.HTTPError as e:
        return e.code


# --- the operator's snippets --------------------------------------------------
def snippet(name):
    with open(os.path.join(lib.HERE, "snippets", name)) as f:
        return f.read()


def commands(name, server, **files):
    """Runs the commands of a snippet; paths stand in for those of the test's."""
    out = []
    for line in snippet(name).replace("\\\n", " ").splitlines():
        words = shlex.split(line, comments=True)
        if words:
            same("the command", words[0], "spire-server")
            words = [files.get(os.path.basename(word), word) for word in words[1:]]
            out.append((words, server))
    return out


def run_snippet_server(w, name, td, conf):
    """A server with the snippet's configuration; what it does not say comes from flags and a plugins section."""
    s = w.server(name, config=conf + 'plugins {\n  KeyManager "memory" { plugin_data {} }\n  NodeAttestor "join_token" { plugin_data {} }\n'
                 '  DataStore "sql" { plugin_data { database_type = "sqlite3" connection_string = "%s/%s.sqlite3" } }\n}\n' % (w.dir, name))
    s.sock = "%s/%s.sock" % (w.dir, name)
    s.argv += ["-socketPath", s.sock, "-dataDir", "%s/%s" % (w.dir, name), "-bindAddress", "127.0.0.1", "-serverPort", str(s.port)]
    return s.start()


@test("federation-snippets", limit=90)
def federation_snippets(w):
    port = free_port()
    conf = snippet("bundle-endpoint.conf")
    a = run_snippet_server(w, "a", "aws.example.com", conf.replace("8443", str(port)))
    b = run_snippet_server(w, "b", "gcp.example.com", conf.replace("aws.example.com", "gcp.example.com").replace("8443", str(free_port())))
    # 1: no profile is named: https_spiffe, and one line that says so.
    same("lines that say so", len(re.findall("level=warn.*no profile set, using https_spiffe", a.log())), 1)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(w.write("aws.pem", a.cli("bundle", "show")))
    context.verify_flags &= ~0x20  # X509_STRICT
    # 2: both paths serve it, to who asks in its own language too.
    documents = []
    for path in ("/", "/bundle"):
        with urllib.request.urlopen("https://127.0.0.1:%d%s" % (port, path), context=context) as answer:
            documents.append(answer.read())
    same("/bundle", documents[1], documents[0])
    same("keys", [k["use"] for k in json.loads(documents[0])["keys"]], ["x509-svid", "jwt-svid"])
    # 4: bundles in files, without a -format.
    files = {"aws-bundle.json": w.write("aws.json", a.cli("bundle", "show", "-format", "spiffe")),
             "gcp-bundle.json": w.write("gcp.json", b.cli("bundle", "show", "-format", "spiffe"))}
    for words, server in zip([c[0] for c in commands("bundle-set.sh", None, **files)], (a, b)):
        same("bundle set", server.cli(*words), "bundle set.\n")
    has("bundles of A", a.cli("bundle", "list"), "gcp.example.com")
    has("bundles of B", b.cli("bundle", "list"), "aws.example.com")
    # 5: an entry that federates.
    for words, server in commands("entry-create.sh", a):
        has("entry create", server.cli(*words), "spiffe://aws.example.com/service-a", "FederatesWith    : gcp.example.com")


@test("federation-istio-url", limit=60, slow=True)
def federation_istio_url(w):
    """8: istiod checks the host's name, so the endpoint has profile https_web."""
    url = re.search(r'spiffeBundleUrl: "(\S+)"', snippet("istio-mesh.yaml")).group(1)
    ca = authority(w)
    s = Site(w, "one", web=web_pair(w, "host", san="DNS:spire-server,DNS:localhost")).start()
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags &= ~0x20
    url = url.replace("spire-server:8443", "localhost:%d" % s.endpoint)
    with urllib.request.urlopen(url, context=context) as answer:
        same("uses", [k["use"] for k in json.load(answer)["keys"]], ["x509-svid", "jwt-svid"])


@test("federation-oidc", limit=90)
def oidc(w):
    """OpenID Connect Discovery at the bundle endpoint: who knows our JWT-SVIDs by it finds issuer, address and keys; a new key is there before it signs."""
    ca = authority(w)
    cert, key = web_pair(w, "web")
    port = free_port()
    issuer = "https://localhost:%d/tenant" % port
    endpoint = ('federation { bundle_endpoint { address = "127.0.0.1" port = %d oidc_discovery = true profile "https_web" '
                '{ serving_cert_file { cert_file_path = "%s" key_file_path = "%s" } } } }' % (port, cert, key))
    status, out, err = run([SERVER, "validate", "-config", w.server("without", home="without", server=endpoint).conf])
    has("without an issuer", out + err, "oidc_discovery needs server.jwt_issuer")
    s = w.server(server='jwt_issuer = "%s"\n' % issuer + endpoint).start()

    def get(path):
        status, body = http_get(path, ca)
        same(path, status, 200)
        return json.loads(body)

    until("the endpoint serves", lambda: http_get(issuer + "/keys", ca)[0] == 200, 20)
    found = get(issuer + "/.well-known/openid-configuration")
    same("issuer, keys", (found["issuer"], found["jwks_uri"]), (issuer, issuer + "/keys"))
    token = s.cli("jwt", "mint", "-spiffeID", "spiffe://example.org/a", "-audience", "x").strip()
    head = json.loads(base64.urlsafe_b64decode(token.split(".")[0] + "=="))
    same("iss", claims(token)["iss"], issuer)
    same("the key", [(k["kid"], k["alg"], k["use"]) for k in get(found["jwks_uri"])["keys"]], [(head["kid"], head["alg"], "sig")])
    s.cli("localauthority", "jwt", "prepare")
    same("keys, with the next one", len(get(found["jwks_uri"])["keys"]), 2)
    same("the bundle", len(get("https://localhost:%d/" % port)["keys"]), 3)
