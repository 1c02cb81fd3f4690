# SPDX-License-Identifier: Apache-2.0
"""tls_config on each listener of the server and the agent, and TLS on the agent's metrics endpoint."""
import base64
import os
import re
import socket
import ssl
import urllib.error
import urllib.request

from cluster import Cluster
from lib import OUR_AGENT, TD, check, free_port, has, peer_tool, run, same, test, tool, until
from tls_probes import connects, handshake
from workloads import create, entry, joined, served

AES128, AES256 = "ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384"
ONE_SUITE = 'cipher_suites = ["TLS_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"]'
STRICT = 'tls_config { min_tls_version = "VersionTLS13" curve_preferences = ["secp521r1"] }'

# The block, then the client options that succeed, then those that fail.
POLICIES = [
    ('min_tls_version = "VersionTLS13" ' + ONE_SUITE, ["-tls1_3"], ["-tls1_2"]),
    (ONE_SUITE + ' curve_preferences = ["X25519MLKEM768", "24"]',
     ["-tls1_2 -cipher " + AES256, "-tls1_3 -groups X25519:P-384"],
     ["-tls1_2 -cipher " + AES128, "-tls1_3 -groups X25519:P-256:P-521", "-tls1_2 -groups X25519:P-256"]),
]


def metrics_block(port, tls="use_spire_svid = true"):
    return 'telemetry { Prometheus { host = "127.0.0.1" port = %d tls { %s } } }' % (port, tls)


@test("tls-config-listeners")
def listeners(w):
    for i, (keys, accepted, refused) in enumerate(POLICIES):
        block, bundle, metrics, agent_metrics = "tls_config { %s }" % keys, free_port(), free_port(), free_port()
        endpoint = 'federation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_spiffe" {} } }'
        s = w.server("s%d" % i, home="s%d" % i, server=block + "\n" + endpoint % bundle, top=metrics_block(metrics))
        s.start()
        a = joined(w, s, "a%d" % i, agent=block, top=metrics_block(agent_metrics))
        for name, port in ("API", s.port), ("bundle", bundle), ("metrics", metrics), ("agent", agent_metrics):
            until("the %s port accepts a handshake" % name, lambda: connects(port, accepted[0]), 20)
            for options in accepted[1:] + refused:
                same("%s with %s at the %s port" % (keys, options, name), connects(port, options),
                     options in accepted)
        same("the agent's exit status", a.stop(), 0)
    has("the log", s.log(), "insecure cipher suite filtered out", "TLS_RSA_WITH_RC4_128_SHA")


@test("tls-fast-groups")
def fast_groups(w):
    """Without a hybrid group, a listener does not accept a slow key share if the client supports a fast group."""
    endpoint = '\nfederation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_spiffe" {} } }'
    classical = '"X25519", "secp256r1", "secp384r1", "secp521r1"'
    has_hybrids = "MLKEM" in run(["openssl", "list", "-kem-algorithms"])[1]
    # The client sends a key share for its first group.
    choices = {"P-384:P-521:X25519:P-256": "X25519", "P-521:P-256": "prime256v1", "P-256:X25519": "prime256v1",
               "P-384": "secp384r1", "P-521": "secp521r1"}
    for i, (curves, choices) in enumerate([
            (classical if has_hybrids else "", choices),
            ('"secp384r1", "secp256r1"', {"P-384:X25519:P-256": "prime256v1", "P-384:X25519": "secp384r1"})]):
        block = "tls_config { curve_preferences = [%s] }" % curves if curves else ""
        bundle, metrics, agent_metrics = free_port(), free_port(), free_port()
        s = w.server("s%d" % i, home="s%d" % i, server=block + endpoint % bundle, top=metrics_block(metrics)).start()
        joined(w, s, "a%d" % i, agent=block, top=metrics_block(agent_metrics))
        # The agent's static OpenSSL may have hybrid groups.
        for port in [s.port, bundle, metrics] + [agent_metrics] * bool(curves):
            until("the port accepts a handshake", lambda: connects(port, ""), 20)
            for groups, chosen in choices.items():
                out = handshake(port, "-groups " + groups, "openssl", None)
                has("%s with %r" % (groups, block), re.search("Temp Key: .*|$", out)[0], chosen)


@test("tls-fast-groups-tls12")
def fast_groups_tls12(w):
    """In TLS 1.2, the server's groups also limit the curve of the client's certificate."""
    s = w.server().start()
    key, csr = w.dir + "/p384.key", w.dir + "/p384.csr"
    tool("openssl", "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-384", "-nodes", "-keyout", key,
         "-out", csr, "-outform", "DER", "-subj", "/", "-addext", "subjectAltName=URI:spiffe://%s/w" % TD)
    with open(csr, "rb") as f:
        svid = s.call("SVID.MintX509SVID", {"csr": base64.b64encode(f.read()).decode()})["svid"]
    cert = w.save_chain("p384", svid["cert_chain"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(cert, key)
    with context.wrap_socket(socket.create_connection((s.host, s.port))) as connection:
        same("the version", connection.version(), "TLSv1.2")


@test("tls-config-cluster", slow=True)
def cluster(w):
    """The peer port keeps its defaults, and a member can use the restricted API port of another."""
    first, second, *others = Cluster(w, 4, server=STRICT).nodes
    check(connects(first.peer_port, "-groups X25519 -alpn cluster-peer/1"), "the peer port accepts X25519")
    check(not connects(first.port, "-groups X25519"), "the API port refuses X25519")
    for node in others:
        node.kill()
    # Without a leader, each node asks the API ports of the other members whether they have one.
    until("a member responds on its API port",
          lambda: first.member(second.name).get("asked") == "it has no contact with a leader", 20)


@test("tls-config-stock-agent", agent=True)
def stock_agent(w):
    s = w.server(server=STRICT).start()
    create(s, entry("web"))
    served(joined(w, s, binary=None), "web")


@test("tls-config-post-quantum", needs="OpenSSL 3.5")
def post_quantum(w):
    openssl = peer_tool("openssl")
    env = {**os.environ, "LD_LIBRARY_PATH": os.path.dirname(openssl)}
    for i, (more, accepted) in enumerate([("", ["SecP256r1MLKEM768", "P-384"]),
                                          ("experimental { require_pq_kem = true }",
                                           ["X25519MLKEM768", "SecP256r1MLKEM768"])]):
        s = w.server("s%d" % i, home="s%d" % i, env=env,
                     server='tls_config { curve_preferences = ["SecP256r1MLKEM768", "secp384r1"] }\n' + more).start()
        groups = ["X25519MLKEM768", "SecP256r1MLKEM768", "X25519", "P-384"]
        same("groups with %r" % more, [g for g in groups if connects(s.port, "-groups " + g, openssl, env)], accepted)


@test("tls-config-order", needs="OpenSSL 3.5")
def order(w):
    """Each listener chooses what Go chooses, whatever the order of the lists."""
    openssl = peer_tool("openssl")
    env = {**os.environ, "LD_LIBRARY_PATH": os.path.dirname(openssl)}
    reverse = """tls_config { curve_preferences = ["secp384r1", "X25519", "SecP256r1MLKEM768", "X25519MLKEM768"]
        cipher_suites = ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"] }"""
    choices = [("-groups *X25519:*X25519MLKEM768", "group: X25519MLKEM768"),  # a star sends a key share
               ("-groups *X25519:X25519MLKEM768", "group: X25519MLKEM768"),
               ("-groups *SecP256r1MLKEM768:*X25519MLKEM768", "group: X25519MLKEM768"),
               ("-groups *SecP256r1MLKEM768:X25519MLKEM768", "group: SecP256r1MLKEM768"),
               ("-groups *P-384:X25519", "Temp Key: ECDH, secp384r1"),
               ("-groups *P-384:*X25519", "Temp Key: X25519"),
               ("-tls1_2", "Cipher is " + AES128)]
    endpoint = '\nfederation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_spiffe" {} } }'
    for i, block in enumerate([reverse, ""]):
        bundle, metrics, agent_metrics = free_port(), free_port(), free_port()
        s = w.server("s%d" % i, home="s%d" % i, env=env, server=block + endpoint % bundle, top=metrics_block(metrics))
        a = w.agent(s.start(), "a%d" % i, binary=OUR_AGENT, agent=block, top=metrics_block(agent_metrics))
        a.start(s.cli("token", "generate").split()[1])
        for name, port in ("API", s.port), ("bundle", bundle), ("metrics", metrics), ("agent", agent_metrics):
            until("the %s port accepts a handshake" % name, lambda: connects(port, ""), 20)
            for options, choice in choices[-2:] if name == "agent" else choices:  # its static OpenSSL may be 3.0
                has("%r with %s at the %s port" % (block, options, name), handshake(port, options, openssl, env),
                    choice)


def scrape(port, pair=None):
    """Returns the page, or None if the server refuses the client."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if pair:
        context.load_cert_chain(*pair)
    try:
        with urllib.request.urlopen("https://127.0.0.1:%d/metrics" % port, context=context, timeout=60) as page:
            return page.read().decode()
    except (urllib.error.URLError, ssl.SSLError, ConnectionError):
        return None


@test("agent-metrics-tls")
def agent_metrics_tls(w):
    s, ca = w.server().start(), w.pop_authority()
    own, from_ca = w.pop_certificate("own"), w.pop_certificate("client")
    listed, other = (w.mint(s, name, "spiffe://%s/%s" % (TD, name)) for name in ("prometheus", "other"))
    by_id = 'use_spire_svid = true authorized_spiffe_ids = ["spiffe://b.org/x", "spiffe://%s/prometheus"]' % TD
    by_ca = 'cert_file = "%s" key_file = "%s" client_ca_file = "%s"' % (*own, ca)
    for i, (tls, admitted) in enumerate([(by_id, listed), (by_ca, from_ca)]):
        port = free_port()
        a = joined(w, s, "a%d" % i, top=metrics_block(port, tls))
        has("the page", until("the client is admitted", lambda: scrape(port, admitted), 20), "spire_agent_started{",
            "spire_agent_bootstraped{", "spire_agent_bootstrapped{")
        for client in {None, listed, other, from_ca} - {admitted}:
            same("the page for %s" % (client,), scrape(port, client), None)
        same("the agent's exit status", a.stop(), 0)
    missing = w.agent(s, "missing", binary=OUR_AGENT, top=metrics_block(free_port(), by_ca.replace("own", "gone")))
    status, _, err = run([OUR_AGENT, "validate", "-config", missing.conf])
    same("validate with a missing certificate", (status, "gone.pem" in err), (1, True))
