# SPDX-License-Identifier: Apache-2.0
"""A failed connection gets the advice for the stage that failed."""
import os
import pathlib
import socket
import time

from enrollment import Host, new_token
from lib import SERVER, Process, check, free_port, has, peer_tool, run, same, test, until
from logins import Laptop, login_token
from problems import shows
from sites import authority, web_pair

HEALTH = 'health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }'
HAPROXY = "defaults\n mode tcp\n timeout connect 5s\n timeout client 1m\n timeout server 1m\nlisten spire\n%s\n"
NGINX = "daemon off; user root; pid nginx.pid; events {} %s"
HEADERS = b"PROXY TCP4 192.0.2.1 127.0.0.1 5 6\r\n", b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + bytes(12)


def listen(w, name, argv, port):
    process = Process(w, "%s-%d" % (name, port), argv).spawn()
    w.servers.append(process)
    until(name + " listens", lambda: ":%04X 00000000:0000" % port in pathlib.Path("/proc/net/tcp").read_text(), 20,
          (lambda: not process.alive(), process.log))
    return "127.0.0.1:%d" % port


def haproxy(w, server, bind="", options=""):
    port = free_port()
    config = HAPROXY % " bind 127.0.0.1:%d %s\n server n1 127.0.0.1:%d %s" % (port, bind, server.port, options)
    return listen(w, "haproxy", [peer_tool("haproxy"), "-db", "-f", w.write("%d.cfg" % port, config)], port)


def nginx(w, server, protocol):
    port = free_port()
    block = ("http { access_log off; client_body_temp_path t; server { listen 127.0.0.1:%d ssl %s; ssl_certificate %s; "
             "ssl_certificate_key %s; location / { grpc_pass grpcs://127.0.0.1:%d; } } }"
             % (port, protocol, *web_pair(w, "localhost"), server.port))
    config = w.write("%d.conf" % port, NGINX % block)
    argv = ["/usr/sbin/nginx", "-p", w.dir, "-e", "stderr", "-g", "master_process off;", "-c", config]
    return listen(w, "nginx", argv, port)


def errors(w, server, address, env=None):
    """Of each command that connects to the API port."""
    name, env = "client-" + address.split(":")[1], {**os.environ, **(env or {})}
    enroll = Host(w, name).enroll_command(new_token(server, "-address", address), "-timeout", "2s")
    login = [SERVER, "login", login_token(server, "-name", name, "-address", address), "-timeout", "2s"]
    certificate, key = w.mint(server, name, "spiffe://example.org/admin")
    call = [SERVER, "entry", "count", "-server", address, "-svid", certificate, "-key", key, "-timeout", "2s",
            "-bundle", w.write("roots.pem", server.cli("bundle", "show"))]
    results = [run(argv, env={**env, **Laptop(w, name).env}) for argv in (enroll, login, call)]
    same("the exit codes: %s" % results, [result[0] for result in results], [1, 1, 1])
    return [result[2] for result in results]


def check_advice(w, server, address, advice):
    for error in errors(w, server, address):
        has(address, error, advice)
        check("firewall" not in error, "a server has answered: " + error)


@test("balancer-untrusted-header", needs="haproxy")
def untrusted_header(w):
    s = w.server().start()
    addresses = [haproxy(w, s, options=option) for option in ("send-proxy", "send-proxy-v2")]
    for address in addresses:
        check_advice(w, s, address, "proxy_protocol_trusted_cidrs")
    (warning,) = [line for line in s.log().splitlines() if "began with a PROXY header" in line]
    has("the warning", warning, "sender=127.0.0.1", "proxy_protocol_trusted_cidrs")
    problem = shows(s, "proxy_header", "PROXY header")
    has("the status", problem["text"] + problem["remedy"], "127.0.0.1", "proxy_protocol_trusted_cidrs")
    same("anybody can send a header", problem["severity"], "advice")

    s.cli("settings", "set", "server.proxy_protocol_trusted_cidrs=127.0.0.1/32")
    for i, address in enumerate(addresses):
        Host(w, "host%d" % i).enroll(new_token(s, "-address", address))


@test("balancer-terminates-tls", needs="haproxy nginx")
def terminates_tls(w):
    s = w.server().start()
    authority(w)
    pem = w.write("both.pem", "".join(pathlib.Path(path).read_text() for path in web_pair(w, "localhost")))
    for address in (haproxy(w, s, "ssl crt %s alpn h2" % pem), haproxy(w, s, "ssl crt " + pem), nginx(w, s, "http2"),
                    nginx(w, s, "")):
        check_advice(w, s, address, "if a proxy terminates TLS there")


@test("balancer-closed-port", slow=True)
def closed_port(w):
    """Connections to 0.0.0.0 stay on this machine, but Go's rules do not exempt them from a proxy."""
    s = w.server().start()
    proxy = {"HTTPS_PROXY": "http://127.0.0.1:%d" % free_port(), "NO_PROXY": "", "no_proxy": ""}
    enroll, login, call = errors(w, s, "127.0.0.1:%d" % free_port(), proxy)
    check("firewall" in enroll and "firewall" in login and "PROXY" not in enroll + login + call, enroll + login + call)
    certificate, key = w.mint(s, "admin", "spiffe://example.org/admin")
    error = run([SERVER, "entry", "count", "-server", "0.0.0.0:%d" % free_port(), "-svid", certificate, "-key", key,
                 "-bundle", w.dir + "/roots.pem", "-timeout", "1s"], env={**os.environ, **proxy})[2]
    has("with a proxy", error, "HTTPS_PROXY is set, but this connection must be direct")


@test("balancer-header-at-health-port")
def header_at_health_port(w):
    port = free_port()
    w.server(top=HEALTH % port).start()
    for header in b"", *HEADERS:
        request = header + b"GET /live HTTP/1.0\r\n\r\n"
        for cut in 0, 3, 14, len(header):
            with socket.create_connection(("127.0.0.1", port), 30) as connection:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection.sendall(request[:cut])
                time.sleep(0.01)
                connection.sendall(request[cut:])
                has("%r, cut at %d" % (header, cut), connection.makefile().readline(), " 200 ")
