# SPDX-License-Identifier: Apache-2.0
"""One rule for host names, URLs and HTTP bodies, in the server's and the agent's clients."""
import base64
import gzip
import http.client
import json
import re
import ssl
import zlib

from http_client import http_get
from lib import OUR_AGENT, TD, check, free_port, has, same, test, tool, until
from sites import Site, authority, relate, web_pair
from web import Web
from workload_attestors import Mock, tls, token

HOST = "web.localhost"


def recording(web):
    """The names that the web server sees in SNI."""
    names = []
    web.server.socket.context.sni_callback = lambda _socket, name, _context: names.append(name)
    return names


def bootstrapping(w, s, url, ca, **env):
    a = w.agent(s, "agent%d" % len(w.children), binary=OUR_AGENT)
    with open(a.conf) as f:
        w.write(a.name + ".conf", f.read().replace(
            "insecure_bootstrap = true", 'trust_bundle_url = "%s" trust_bundle_format = "spiffe"' % url))
    a.env.update(SSL_CERT_FILE=ca, **env)
    return a


@test("hosts-both-clients", slow=True)
def both_clients(w):
    """The server fetches a federated bundle and the agent its bootstrap bundle, with the same result for each row."""
    ca = authority(w)
    s = w.server(server="ratelimit { attestation = false }").start()
    partner = Site(w, "partner", env={"SSL_CERT_FILE": ca}).start()
    bundle = s.cli("bundle", "show", "-format", "spiffe").encode()
    web = Web(w, web_pair(w, "web", san="DNS:%s,IP:127.0.0.1" % HOST))
    legacy_pair = w.dir + "/legacy.crt", w.dir + "/legacy.key"
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
         "/CN=" + HOST, "-CA", ca, "-CAkey", w.dir + "/web-ca.key", "-out", legacy_pair[0], "-keyout", legacy_pair[1])
    legacy = Web(w, legacy_pair)
    names = recording(web)
    web.serve("/plain", bundle)
    web.redirect("/a/moved", "https://%s.:%d/b/../plain" % (HOST.upper(), web.port))
    for coding, body in [("gzip", gzip.compress(bundle)), ("x-gzip", gzip.compress(bundle)),
                         ("aws-chunked,gzip", gzip.compress(bundle[:99]) + gzip.compress(bundle[99:])),
                         ("utf-8", bundle), ("deflate", zlib.compress(bundle))]:
        web.serve("/" + coding, body, **{"Content-Encoding": coding})
    web.serve("/bomb", gzip.compress(b" " * (70 << 20), 1), **{"Content-Encoding": "gzip"})
    table = [
        (HOST + ".", web, "/plain", None), (HOST.upper(), web, "/plain", None), ("127.0.0.1", web, "/plain", None),
        (HOST, web, "/a/moved", None), (HOST, web, "/gzip", None), (HOST, web, "/x-gzip", None),
        (HOST, web, "/aws-chunked,gzip", None), (HOST, web, "/utf-8", None),
        (HOST, web, "/deflate", "Content-Encoding: deflate; serve it uncompressed or with gzip"),
        (HOST, web, "/bomb", "the response is larger than"),
        ("other.localhost.", web, "/plain", "certificate is not valid for other.localhost"),
        (HOST, legacy, "/plain", "certificate relies on legacy Common Name field"),
    ]
    for host, server, path, why in table:
        url = "https://%s:%d%s" % (host, server.port, path)
        relate(partner, TD, url)
        status, out, err = partner.refresh(TD, code=None)
        same("the server with %s: %s" % (url, err), status == 0, why is None)
        agent = bootstrapping(w, s, url, ca)
        if why is None:
            agent.start(token(s))
        else:
            has("the server with " + url, out + err, why)
            agent.spawn("-joinToken", "unused").wait_log(why, 20)
        agent.kill()
    same("the names in SNI", set(names), {None, HOST, "other.localhost"})


@test("hosts-agent", slow=True)
def agent_hosts(w):
    """server_address loses its trailing dot in SNI. The bundle's URL and its proxy can have credentials."""
    s, ca = w.server().start(), authority(w)
    pair = web_pair(w, "web", san="DNS:bundle.test")
    web = Web(w, pair)
    names = recording(web)
    a = w.agent(s, "dotted", binary=OUR_AGENT, address=HOST + ".")
    a.spawn("-joinToken", "unused", "-serverPort", str(web.port))
    same("the name in SNI", until("the agent connects", lambda: names, 20)[0], HOST)
    a.kill()

    proxy = Mock({"bundle.test:443": tls(pair), "/b": json.loads(s.cli("bundle", "show", "-format", "spiffe"))})
    a = bootstrapping(w, s, "https://reader:hunter%402@bundle.test/b", ca, NO_PROXY="", no_proxy="",
                      HTTPS_PROXY="http://proxy:secret@127.0.0.1:%d/" % proxy.port).start(token(s))
    same("the credentials", [base64.b64decode(header.split()[1]) for _, header in proxy.asked],
         [b"proxy:secret", b"reader:hunter@2"])
    a.stop()
    a = bootstrapping(w, s, "https://reader:hunter2@%s:%d/b" % (HOST, web.port), ca).spawn("-joinToken", "unused")
    a.wait_log("not valid for", 20)
    check("hunter" not in a.log(), "the password is in the log")


def oidc_server(w, name, issuer, port, pair, more="", **options):
    endpoint = """federation { bundle_endpoint { address = "127.0.0.1" port = %d oidc_discovery = true
        profile "https_web" { serving_cert_file { cert_file_path = "%s" key_file_path = "%s" } } } }""" % (port, *pair)
    return w.server(name, home=name, server='jwt_issuer = "%s"\n%s\n%s' % (issuer, endpoint, more), **options).start()


@test("hosts-oidc-issuer")
def oidc_issuer(w):
    """Discovery is served where clients look for it, however the issuer ends, and `issuer` stays as it is written."""
    ca, pair = authority(w), web_pair(w, "web")
    for n, path in enumerate(["", "/", "/cluster1/", "/a/b/"]):
        port = free_port()
        issuer = "https://localhost:%d%s" % (port, path)
        s = oidc_server(w, "s%d" % n, issuer, port, pair)
        url = re.sub("/$", "", issuer) + "/.well-known/openid-configuration"
        until("discovery is served for " + issuer, lambda: http_get(url, ca)[0] == 200, 20)
        document = json.loads(http_get(url, ca)[1])
        same("the issuer", document["issuer"], issuer)
        same("the keys of " + issuer, http_get(document["jwks_uri"], ca)[0], 200)
        s.kill()


@test("hosts-oidc-keys")
def oidc_keys(w):
    """/keys forbids caching, omits expired keys, and warns before clouds refuse it."""
    ca, pair, port = authority(w), web_pair(w, "web"), free_port()
    s = oidc_server(w, "s", "https://localhost:%d" % port, port, pair)
    key = s.call("Bundle.GetBundle")["jwt_authorities"][0]
    expired = dict(key, key_id="expired", expires_at=key["expires_at"] - 25 * 3600)
    s.call("Bundle.AppendBundle", {"jwt_authorities": [expired] + [dict(key, key_id="k%d" % n) for n in range(79)]})
    same("the bundle has the expired key", "expired" in str(http_get("https://localhost:%d/" % port, ca)[1]), False)
    connection = http.client.HTTPSConnection("localhost", port, context=ssl.create_default_context(cafile=ca))
    connection.request("GET", "/keys")
    response = connection.getresponse()
    same("Cache-Control", response.headers["Cache-Control"], "no-cache")
    kids = [k["kid"] for k in json.load(response)["keys"]]
    same("the keys", (len(kids), "expired" in kids), (80, False))
    s.wait_log("AWS and Azure accept at most 100", 10)
