# SPDX-License-Identifier: Apache-2.0
"""What other trust domains publish: emptied bundles, keys that cannot be used; what may go into a bundle, and what stands around it."""
import json, os, re, ssl, time, urllib.request

from acme_ca import AcmeCa
from lib import *
from sites import *
from web import Web


def document(site, **changes):
    return dict(site.own(), **changes)


@test("bundles-emptied", limit=90, slow=True)
def bundles_emptied(w):
    """A trust domain that revokes all its keys is trusted no more; a document that is no bundle changes nothing."""
    source, s = Site(w, "other").start(), Site(w, "one", env={"SSL_CERT_FILE": authority(w)}).start()
    td, web = "other.test", Web(w, web_pair(w, "web"))
    web.serve("/", document(source, spiffe_sequence=7))
    relate(s, td, web.base + "/")
    s.refresh(td)
    roots = s.roots(td)
    same("roots", roots, source.own_roots())
    good = document(source)["keys"]
    broken = [dict(key, x="AAAA") for key in good]
    for name, served, words in (("no keys", {"spiffe_sequence": 8}, "has no 'keys' array"),
                                ("null", {"keys": None, "spiffe_sequence": 8}, "has no 'keys' array"),
                                ("all damaged", {"keys": broken, "spiffe_sequence": 8},
                                 "none of the 2 SVID keys in the fetched document is usable"),
                                ("an old one", {"keys": [], "spiffe_sequence": 6}, "lower than the stored bundle's")):
        web.serve("/", served)
        status, out, err = s.refresh(td, code=None)
        check(status == 1 and words in err, lambda: "%s: %r" % (name, err))
        same("roots after " + name, s.roots(td), roots)
    # One that is damaged does not take the others with it, and is named once.
    web.serve("/", {"keys": good + broken[:1], "spiffe_sequence": 8})
    mark = s.mark()
    s.refresh(td)
    s.refresh(td)
    has("which one", s.log(mark), "entry 2: ")
    same("lines about it", s.log(mark).count("Skipped unusable keys in a federated bundle"), 1)
    same("the good ones", s.roots(td), roots)
    web.serve("/", {"keys": [], "spiffe_sequence": 9})
    mark = s.mark()
    s.refresh(td)
    same("it is trusted no more", s.of(td).get("x509_authorities", []) + s.of(td).get("jwt_authorities", []), [])
    has("a warning", s.log(mark), "level=warn", "its SVIDs are no longer trusted", "trust_domain=other.test")
    # Keys of kinds that are not known here are no keys either, once the trust domain is known.
    web.serve("/", {"keys": good, "spiffe_sequence": 10})
    s.refresh(td)
    same("it is back", s.roots(td), roots)
    later = {"keys": [{"use": "x509-svid", "kty": "LATTICE"}, {"use": "sig", "kty": "EC"}], "spiffe_sequence": 11}
    web.serve("/", later)
    s.refresh(td)
    same("roots", s.roots(td), [])
    relate(s, "new.test", web.base + "/")
    has("a first document", s.refresh("new.test", code=None)[2], "no SVID key in the fetched document is supported")
    web.serve("/", {"keys": [{"use": "later", "kty": "EC"}]})
    status, out, err = s.refresh("new.test", code=None)
    check(status == 1 and "check that the URL is a SPIFFE bundle endpoint" in err,
          "a first document without a key for SVIDs: %r" % err)


@test("bundles-emptied-spiffe", limit=60)
def bundles_emptied_spiffe(w):
    """Without a root nobody can know the endpoint by https_spiffe: the answer says what to do."""
    source, s = Site(w, "source").start(), Site(w, "one").start()
    s.cli("bundle", "set", "-id", source.td, "-path", w.write("empty.json", json.dumps({"keys": []})))
    relate(s, source.td, source.url, "spiffe://source.test/spire/server")
    status, out, err = s.refresh(source.td, code=None)
    has("why", err, "has no X.509 authority", "bundle set -id source.test")
    s.cli("bundle", "set", "-id", source.td, "-path", source.save())
    s.refresh(source.td)


ACME = """server {
  bind_address = "127.0.0.1" bind_port = "%(port)d" socket_path = "%(dir)s/%(name)s.sock" trust_domain = "example.org" data_dir = "%(dir)s/%(name)s"
  federation { bundle_endpoint { address = "127.0.0.1" port = %(endpoint)d
    profile "https_web" { acme { directory_url = "%(url)s/dir" domain_name = "localhost" email = "a@example.org" tos_accepted = true } } } }
}
plugins {
  KeyManager "%(keys)s" { plugin_data { %(path)s } }
  NodeAttestor "join_token" { plugin_data {} }
}
"""


def acme_server(w, ca, name, keys="disk"):
    port, endpoint = free_port(), free_port()
    path = 'keys_path = "%s/%s.json"' % (w.dir, name) if keys == "disk" else ""
    s = w.server(name, config=ACME % dict(port=port, endpoint=endpoint, dir=w.dir, name=name, url=ca.base, keys=keys, path=path), port=port,
                 data="%s/%s" % (w.dir, name), env=dict(os.environ, SSL_CERT_FILE=ca.ca))
    s.sock, s.endpoint = "%s/%s.sock" % (w.dir, name), endpoint
    os.makedirs("%s/%s" % (w.dir, name), exist_ok=True)
    return s


@test("bundles-acme-sparing", limit=120, slow=True)
def bundles_acme_sparing(w):
    """Certificates of a CA are few: none is ordered in vain."""
    ca = AcmeCa(w)
    # The CA wants to be left alone.
    ca.refuses = "7200"
    s = acme_server(w, ca, "limited").start()
    s.wait_log("too many certificates", 20)
    has("when it tries again", s.log(), "seconds=7200")
    s.stop()
    # What could not be kept is not ordered.
    ca.refuses, ca.orders = None, 0
    s = acme_server(w, ca, "full")
    w.write("full/bundle-acme", "in the way")
    s.start()
    s.wait_log("not ordering a certificate because it could not be saved to disk", 20)
    same("orders", ca.orders, 0)
    s.stop()
    # What cannot be written after all serves from memory.
    s = acme_server(w, ca, "stuck")
    os.makedirs(w.dir + "/stuck/bundle-acme/localhost.pem/x")
    s.start()
    s.wait_log("serving it from memory", 20)
    s.wait_log("certificate obtained", 5)
    shown = ssl.get_server_certificate(("localhost", s.endpoint))
    same("what it shows", shown.strip(), open(w.dir + "/acme-1.pem").read().strip())
    # One that is due at once is not replaced by another of its kind.
    ca.dates = ("-startdate", "20200101000000Z", "-days", "7")
    late = acme_server(w, ca, "late").start()
    late.wait_log("already close to expiry", 20)
    pause = int(re.search(r"next_order_seconds=(\d+)", late.log())[1])
    check(pause > 86400, "the next order follows after %d s" % pause)
    same("certificates", ca.certificates, 2)
    s.serves()


@test("bundles-acme-forgetful", limit=30)
def bundles_acme_forgetful(w):
    s = acme_server(w, AcmeCa(w), "memory", keys="memory")
    status, out, err = run([SERVER, "validate", "-config", s.conf])
    same("status", status, 0)
    has("a warning", out + err, "every restart orders a new certificate")


def root(w, name):
    """-> its certificate as PEM; the key is beside it"""
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30", "-subj", "/O=up/CN=" + name, "-keyout",
         "%s/%s.key" % (w.dir, name), "-out", "%s/%s.crt" % (w.dir, name), "-addext", "keyUsage=critical,keyCertSign,cRLSign")
    return open("%s/%s.crt" % (w.dir, name)).read()


@test("bundles-damaged-files", limit=60)
def bundles_damaged_files(w):
    """Certificates in files: what is damaged is named, what was joined without a line's end is read, and new files that are of no use are told."""
    one, two, three = (root(w, name) for name in ("one", "two", "three"))
    lines = two.splitlines(True)
    lines[2] = "*" + lines[2][1:]
    bundle = w.write("roots.pem", one + "".join(lines) + three.rstrip("\n") + one)
    port = free_port()
    s = w.server(plugins='UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s/one.crt" key_file_path = "%s/one.key" bundle_file_path = "%s" } }'
                 % (w.dir, w.dir, bundle), top='telemetry { Prometheus { port = %d } }' % port).start()
    has("the log", s.log(), "Skipped damaged PEM blocks in a certificate file",
        'path="%s"' % bundle if '"' in bundle else bundle, "line=%d" % (one.count("\n") + 1))
    same("roots", len(json.loads(s.cli("bundle", "show", "-output", "json"))["x509_authorities"]), 2)
    w.write("one.crt", two)  # and its key not
    mark = s.mark()
    for verb in ("prepare", "show"):
        status, out, err = s.cli("localauthority", "x509", verb, code=None)
        same("status", status, 0)
        has("a warning", err, "Warning: cannot reload the upstream CA files", "do not match")
    has("the log", s.log(mark), "level=warn", "Failed to reload the upstream CA files",
        "certificate and private key do not match", "one.crt")
    page = urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port).read().decode()
    has("the gauge", page, "trefoil_upstream_authority_files_unusable{host=")
    check(re.search(r"files_unusable\{.*\} 1$", page, re.M), "it is 1")
    os.unlink(w.dir + "/one.key")
    has("a key that is gone", s.cli("localauthority", "x509", "prepare", code=None)[2],
        "cannot reload the upstream CA files", "one.key: no such file or directory")
    # The command refuses the file. Under SPIRE's name it warns, and stores the rest as SPIRE does.
    place = "roots.pem, line %d: the block is damaged in line %d: '*'" % (one.count("\n") + 1, one.count("\n") + 3)
    os.symlink(SERVER, w.dir + "/spire-server")
    for binary, want in (SERVER, 1), (w.dir + "/spire-server", 0):
        same("stored bundles", s.cli("bundle", "list"), "")
        status, out, err = s.cli("bundle", "set", "-id", "other.test", "-path", bundle, binary=binary, code=None)
        same("status", status, want)
        has("standard error", err, place)
    same("roots", len(json.loads(s.cli("bundle", "list", "-id", "other.test", "-output", "json"))["x509_authorities"]), 3)


@test("bundles-redirected", limit=60, slow=True)
def bundles_redirected(w):
    """An endpoint that has moved to another host: followed where the configuration says so."""
    source, env = Site(w, "other").start(), {"SSL_CERT_FILE": authority(w)}
    there, old = Web(w, web_pair(w, "there")), Web(w, web_pair(w, "old"))
    there.serve("/new", document(source))
    old.redirect("/bundle", there.base + "/new")
    s = Site(w, "one", env=env).start()
    relate(s, "other.test", old.base + "/bundle")
    status, out, err = s.refresh("other.test", code=None)
    check(status == 1 and "refusing to follow a redirect" in err and "follow_redirects = true" in err,
          "it is not followed: %r" % err)
    same("nobody was asked there", there.hits, [])
    s.stop()
    # All relationships, but for one that says otherwise; a certificate that the roots do not know is refused there, too.
    blind = Web(w, web_pair(w, "blind", ca=os.path.basename(authority(w, "unknown-ca"))[:-4]))
    blind.serve("/new", document(source))
    old.redirect("/blind", blind.base + "/new")
    s.configure("follow_redirects = true", (WITH_WEB % dict(td="not.test", url=old.base + "/bundle")).replace("{ ", "{ follow_redirects = false ", 1))
    s.start()
    s.refresh("other.test")
    same("roots", s.roots("other.test"), source.own_roots())
    status, out, err = s.refresh("not.test", code=None)
    check(status == 1 and "refusing to follow a redirect" in err, "one relationship without: %r" % err)
    relate(s, "blind.test", old.base + "/blind")
    status, out, err = s.refresh("blind.test", code=None)
    check(status == 1 and "failed to verify certificate" in err, "an authority that is not trusted: %r" % err)


@test("bundles-validate-files", limit=60)
def bundles_validate_files(w):
    """`validate` refuses files that are missing or useless."""
    root(w, "up")
    tool("openssl", "ec", "-aes256", "-passout", "pass:x", "-in", w.dir + "/up.key", "-out", w.dir + "/locked.key")
    good = dict(cert=w.dir + "/up.crt", key=w.dir + "/up.key", ca=w.dir + "/up.crt")
    conf = """server { bind_address = "127.0.0.1" bind_port = "%(port)d" socket_path = "%(dir)s/s.sock" trust_domain = "a.test" data_dir = "%(dir)s/d"
  federation { bundle_endpoint { address = "127.0.0.1" port = 0 profile "https_web" { serving_cert_file { cert_file_path = "%(web)s" key_file_path = "%(key)s" } } } } }
plugins { KeyManager "memory" { plugin_data {} } NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%(ca)s" } }
  UpstreamAuthority "disk" { plugin_data { cert_file_path = "%(cert)s" key_file_path = "%(key)s" } } }
"""
    for name, changes, words in (("all is there", {}, ""), ("endpoint", {"web": "/nowhere.crt"}, "/nowhere.crt"),
                                 ("x509pop", {"ca": "/nowhere.pem"}, "/nowhere.pem"), ("upstream", {"cert": "/nowhere.up"}, "/nowhere.up"),
                                 ("an encrypted key", {"key": w.dir + "/locked.key"}, "/locked.key")):
        path = w.write("files.conf", conf % dict(dict(good, web=good["cert"], port=free_port(), dir=w.dir), **changes))
        status, out, err = run([SERVER, "validate", "-config", path])
        check(status == (1 if words else 0) and words in err, lambda: "%s: %d %r" % (name, status, err))
        os.symlink(SERVER, w.dir + "/spire-server") if not os.path.exists(w.dir + "/spire-server") else None
        status, out, err = run([w.dir + "/spire-server", "validate", "-config", path])
        same("as spire-server: " + name, status, 1 if words else 0)
        if words and name not in ("endpoint", "x509pop"):  # the server starts without these
            status, out, err = run([SERVER, "run", "-config", path])
            check(status == 1 and words in out + err, lambda: "run: %s: %d %r" % (name, status, out + err))
    has("the last one", out + err, "is encrypted; provide the key without a passphrase")


@test("bundles-emptied-workload", limit=180, agent=True)
def bundles_emptied_workload(w):
    """A workload that federates keeps its identity when the other side revokes all: it trusts nobody of there any more, and nothing that it cannot read
    stands in its way."""
    ca = authority(w)
    s = w.server(env=dict(os.environ, SSL_CERT_FILE=ca)).start()
    web, source = Web(w, web_pair(w, "web")), Site(w, "other").start()
    web.serve("/", document(source))
    s.cli("federation", "create", "-trustDomain", "other.test", "-bundleEndpointURL", web.base + "/", "-bundleEndpointProfile", "https_web")
    s.cli("federation", "refresh", "-id", "other.test")
    agent = w.agent(s).start(json.loads(s.cli("token", "generate", "-output", "json"))["value"])
    create_entry(s, "w", agent.id(s), OWN_UID, more=["-federatesWith", "other.test"])
    agent.wait_x509("w")

    def foreign():
        """-> {trust domain: its bundle} as the workload has them"""
        return json.loads(agent.api("fetch", "x509", "-output", "json", code=0)).get("federated_bundles") or {}
    until("the workload has the bundle", lambda: any(foreign().values()), 20)
    web.serve("/", {"keys": [], "spiffe_sequence": source.own()["spiffe_sequence"] + 1})
    s.cli("federation", "refresh", "-id", "other.test")
    until("it trusts nobody there", lambda: not any(foreign().values()), 20)
    agent.wait_x509("w", seconds=90)  # the stock command cannot read an empty bundle: it is gone after a minute
    same("bundles", foreign(), {})
    same("an admin sees it as it is", json.loads(s.cli("bundle", "list", "-id", "other.test", "-output", "json"))["x509_authorities"], [])
