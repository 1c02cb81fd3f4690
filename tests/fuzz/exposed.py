#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that each entry point for unauthenticated input has a fuzz target. The entry points come from the source."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]

# The targets for unauthenticated input, with the files in src that tests/fuzz/campaign reports the coverage of.
TARGETS = {
    "peer_port": "raft/link/link_frame raft/link/link_wire raft/link/link_shake raft/link/link_call raft/peer_dispatch "
                 "raft/peer_policy raft/join kube_bootstrap/admit",
    "endorsements": "raft/endorsement",
    "ca_handover": "bundle/ca_handover",
    "api": "api/dispatch api/handlers/svc_attest api/attest/attest_token api/attest/attest_x509pop "
           "api/attest/attest_k8s_psat api/attest/psat_keys api/attest/istio api/handlers/svc_istio "
           "api/attest/attest_oidc api/attest/return api/access/svc_login",
    "handshake": "net/tls api/auth/auth_tls api/auth/auth_login ca/login_keys ca/svid raft/link/peer_key",
    "agent_api": "agent/serve/rpc agent/serve/workload_api agent/serve/sds agent/serve/validate_jwt",
    "web": "federation/endpoint cmd/console/routes base/host_name",
    "exchange": "net/http federation/endpoint_request api/exchange/http api/exchange/exchange api/attest/oidc",
    "key_requests": "keys/requests keys/approval",  # the key process does not trust the server
    "monitor_requests": "monitor/requests monitor/message monitor/programs backup/delegate",  # nor does the monitor
    "message": "proto/pb",
    "h2": "grpc/h2 grpc/h2_request grpc/server",
    "frame": "grpc/frame",
    "http": "net/http net/http_head base/url",
    "proxy": "net/proxy_protocol",
    "certs": "ca/chain ca/x509read ca/leaf",
    "csr": "ca/der ca/csr ca/name ca/pubkey",
    "x509pop": "ca/x509pop",
    "jws": "bundle/jws",
    "json": "base/gojson",
    "id": "base/id",
    "agent_cgroup": "agent/attest/container",
    "agent_dbus": "agent/attest/dbus",
}

# Each use of a function that accepts connections, as "FILE FUNCTION", with its targets. None needs a reason.
LISTENERS = [
    ("net/listener accept4", None),  # implements listener_accept, and reads nothing
    ("net/http listener_accept", "http"),
    ("net/http http_serve", "http"),
    ("api/serve listener_accept", "proxy handshake certs id h2 frame message api json jws csr x509pop"),
    ("api/serve listener_accept", None),  # whoever can open the UNIX socket is an administrator
    ("raft/link/link listener_accept", "handshake peer_port message endorsements"),
    ("federation/endpoint http_serve", "handshake http web exchange json jws csr"),
    ("cmd/console/console http_serve", "http web"),
    # The handlers for health and metrics only compare the path.
    ("api/monitoring/pages http_listen", "http"),
    ("api/monitoring/pages http_serve", "handshake http"),
    ("agent/serve/pages http_listen", "http"),
    ("agent/serve/pages http_listen", "handshake http"),
    ("agent/serve/rpc listener_accept", "h2 frame agent_api agent_cgroup agent_dbus"),
    ("daemon/control listener_accept", None),  # for administrators, in the service's runtime directory
    ("monitor/monitor accept4", "monitor_requests"),  # likewise; it reads one message, as for a request
    ("plugin_host/services listener_accept", None),  # for external plugins, which are trusted
]
ACCEPTS = r"\b(accept4|accept(?=\([^,]*,[^,]*,[^,]*\))|uv_listen|uv_udp_recv_start|recvfrom|listener_accept|" \
          r"http_serve|http_listen)\("


def find(pattern, text):
    found = re.findall(pattern, text, re.S)
    if not found:
        sys.exit("tests/fuzz/exposed.py: nothing in the source matches %s; update this pattern" % pattern)
    return found


def check_listeners(source):
    listed = [use for use, _ in LISTENERS]
    for name, text in source.items():
        for function in re.findall(ACCEPTS, "\n".join(re.findall(r"^\t.*", text, re.M))):
            if name + " " + function in listed:
                listed.remove(name + " " + function)
            else:
                yield "src/%s.c has a new call of %s; write a fuzz target, and add it to LISTENERS" % (name, function)
    for use in listed:
        yield "'%s' is no longer in the source; remove it from LISTENERS" % use
    for target in {name for _, names in LISTENERS for name in (names or "").split()} - set(TARGETS):
        yield "target %s is missing from TARGETS" % target
    for target, names in TARGETS.items():
        for path in ["tests/fuzz/fuzz_%s.c" % target] + ["src/%s.c" % name for name in names.split()]:
            if not (ROOT / path).exists():
                yield "%s does not exist; update TARGETS" % path


def open_methods(source):
    """Yields the target, a description, and the pattern of a sample, for each method that needs no identity."""
    for method in find(r'"(\w+)",[^,"]*\b(?:ANYONE|WHO_ANY)\b', source["api/route"]):
        yield "api", "RPC " + method, method.encode() + b"\n"

    server = "".join(text for name, text in source.items() if not name.startswith("agent/"))
    for plugin in find(r'PLUGIN\(\w+\) = \{([^;]*"NodeAttestor"[^;]*);', server):
        for name in re.findall(r'\.name = "(\w+)"', plugin):
            yield "api", "NodeAttestor " + name, b"AttestAgent\n.*" + name.encode()

    numbers, number = {}, 0
    headers = (ROOT / "src/raft/peer_rpc.h").read_text() + (ROOT / "src/raft/replica.h").read_text()
    for name, value in find(r"\n\t((?:METHOD|REPLICA)_\w+)(?: = (\d+))?,", headers):
        number = numbers[name] = int(value or number + 1)
    for name in find(r"\[POLICY_RPC\((\w+)\)\] = \{ PEER_OUTSIDER", source["raft/peer_policy"]):
        yield "peer_port", "peer method " + name, rb"\x80\x05.{8}\x%02x" % numbers[name]

    agent = [text for name, text in source.items() if name.startswith("agent/")]
    public, = find(r"sockets->public =\s+\(struct rpc_socket\)([^;]*);", source["agent/serve/sockets"])
    for service in find(r"&(\w+)", public):
        text, = [text for text in agent if "struct rpc_service %s =" % service in text]
        table, = find(r"struct rpc_service %s =[^;]*?(\w+),?\s*\};" % service, text)
        for method in find(r'\{ "(\w+)"', find(r"struct rpc_method %s\[\] =([^;]*);" % table, text)[0]):
            yield "agent_api", "the agent's RPC " + method, method.encode() + b"\n"


def check_methods(source):
    for target, what, pattern in open_methods(source):
        samples = ROOT / "tests/fuzz/samples" / target
        if not any(re.match(pattern, path.read_bytes(), re.S) for path in samples.iterdir()):
            yield "%s needs no identity; make fuzz_%s.c reach it, and add a sample" % (what, target)


def main():
    source = {str(path.relative_to(ROOT / "src"))[:-2]: path.read_text() for path in ROOT.glob("src/**/*.c")}
    problems = [*check_listeners(source), *check_methods(source)]
    for problem in problems:
        print("tests/fuzz/exposed.py: " + problem)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
