# SPDX-License-Identifier: Apache-2.0
"""Names with several addresses, one of which leads nowhere: whatever the product connects to, and what it listens on. Each test has a network of
its own, and each process that is to see them an /etc/hosts of its own (needs root)."""
import ctypes, http.server, os, shutil, socket, stat, threading

from cluster import Node
from lib import *
from sites import Site, authority, web_pair

DEAD = "2001:db8::9"  # swallows what is sent to it
NEW_NETWORK = 0x40000000  # CLONE_NEWNET


def own_network():
    """This process and what it starts: loopback, and a cable to nobody with DEAD at its other end."""
    if os.geteuid() != 0 or ctypes.CDLL(None).unshare(NEW_NETWORK) != 0:
        raise Skip("needs root, for a network of its own")
    for words in ("link set lo up", "link add dead0 type veth peer name dead1", "link set dead1 up", "link set dead0 up",
                  "-6 addr add 2001:db8::1/64 dev dead0 nodad", "-6 neigh replace %s lladdr 02:00:00:00:00:09 dev dead0 nud permanent" % DEAD):
        tool("ip", *words.split())
    with socket.socket(socket.AF_INET6) as s:
        s.settimeout(0.5)
        try:
            s.connect((DEAD, 9))
        except socket.timeout:
            return
        except OSError as e:
            raise Fail("%s answers: %s" % (DEAD, e)) from None


def hosts(w, *lines, name="hosts", place="/etc/hosts"):
    """What a process is started with so that it sees these as its /etc/hosts."""
    return ["unshare", "-m", "--", "sh", "-c", 'mount --bind "$0" %s && exec "$@"' % place, w.write(name, "".join(line + "\n" for line in lines))]


def two_lines(name, first):
    return "%s %s" % (first, name), "127.0.0.1 %s" % name


@test("dialing-peers", limit=120, needs="root")
def peers(w):
    """Members whose names have two addresses: the first refuses, or swallows packets. A follower's end must not end the others."""
    own_network()
    inside = hosts(w, *two_lines("n1.test", "::1"), *two_lines("n2.test", DEAD), *two_lines("n3.test", "::1"))
    nodes = []
    for name in ("n1", "n2", "n3"):
        node = Node(w, name, gate=lambda n, host, port: (n.name + ".test", port))
        node.argv = inside + node.argv
        nodes.append(node.start(*(["-join", nodes[0].token()] if nodes else ["-bootstrap"])))
    until("three voters", lambda: nodes[0].status()["voters"] == 3, 30)
    nodes[1].kill()  # now each address of its name refuses, or swallows
    nodes[2].kill()
    nodes[0].wait_log("state=alone", 30)  # after 10 s of dialing both names in vain
    for node in nodes[1:]:
        node.start()
    create_entry(nodes[1], "e", "spiffe://example.org/n", "a:b")
    nodes[0].cli("cluster", "wait", "-revision", str(nodes[1].status()["revision"]))


@test("dialing-commands", limit=60, needs="root")
def commands(w):
    own_network()
    s = w.server(server='  admin_ids = ["spiffe://example.org/admin"]').start()
    cert, key = w.mint(s, "admin", "spiffe://example.org/admin")
    bundle = w.write("bundle.pem", s.cli("bundle", "show"))
    inside = hosts(w, *two_lines("refuses.test", "::1"), *two_lines("swallows.test", DEAD), DEAD + " nobody.test")

    def count(name, *more, inside=inside):
        return run(inside + [SERVER, "entry", "count", "-server", "%s:%d" % (name, s.port),
                             "-svid", cert, "-key", key, "-bundle", bundle, *more], seconds=15)
    for name in ("refuses.test", "swallows.test"):
        # One connection attempt may last 20 s. A command that waited for the first address would run out of time.
        same(name, count(name, "-timeout", "15s")[:2], (0, "0 registration entries\n"))
    status, _, err = count("nobody.test", "-timeout", "2s")
    same("no address answers: " + err, status, 1)
    # The resolver alone would wait for 150 s, longer than count() does.
    silent = hosts(w, "nameserver " + DEAD, "options timeout:30 attempts:5",
                   name="resolv.conf", place="/etc/resolv.conf")
    status, _, err = count("unknown.test", "-timeout", "2s", inside=silent)
    same("a silent DNS server: " + err, status, 1)


@test("dialing-federation", limit=120, needs="root")
def federation(w):
    """A foreign domain's endpoint at such a name; its authority is in a folder, under an ordinary name."""
    own_network()
    os.mkdir(w.dir + "/roots")
    shutil.copy(authority(w), w.dir + "/roots/company.pem")
    one = Site(w, "one", web=web_pair(w, "one-web", san="DNS:one.corp.test")).start()
    two = Site(w, "two", env={"SSL_CERT_DIR": w.dir + "/roots", "HTTPS_PROXY": "http://127.0.0.1:1", "NO_PROXY": "*.corp.test:%d" % one.endpoint})
    plain, two.argv = two.argv, hosts(w, *two_lines("one.corp.test", DEAD)) + two.argv
    two.start()
    two.argv = plain
    two.cli("federation", "create", "-trustDomain", one.td, "-bundleEndpointURL", "https://one.corp.test:%d" % one.endpoint,
            "-bundleEndpointProfile", "https_web")
    two.refresh(one.td)
    same("roots", two.roots(one.td), one.own_roots())


@test("dialing-below", limit=120, agent=True)
def below(w):
    """A server below one whose name has a dead address in front."""
    own_network()
    above = w.server(name="above", home="above").start()
    agent = w.agent(above).start(above.call("Agent.CreateJoinToken", {"ttl": 600})["value"])
    create_entry(above, "below", agent.id(above), OWN_UID, more=["-downstream"])
    agent.wait_x509("below")
    for name, first in (("refuses.test", "::1"), ("swallows.test", DEAD)):
        s = w.server(name=name, home=name, plugins='UpstreamAuthority "spire" { plugin_data { server_address = "%s" server_port = %d '
                                                   'workload_api_socket = "%s" } }' % (name, above.port, agent.sock))
        s.argv = hosts(w, *two_lines(name, first), name=name + ".hosts") + s.argv
        s.start()
        s.stop()


@test("dialing-localhost", limit=60, needs="root")
def localhost(w):
    """What listens on localhost answers at both loopbacks, also where there is no /etc/hosts."""
    own_network()
    health, metrics = free_port(), free_port()
    s = w.server(top="health_checks { listener_enabled = true bind_port = %d }\ntelemetry { Prometheus { port = %d } }" % (health, metrics))
    s.argv = hosts(w) + s.argv
    s.start()
    for port, path, words in ((health, "live", "{}"), (metrics, "metrics", "# TYPE")):
        for address in ("127.0.0.1", "[::1]"):
            has(address, tool("curl", "-s", "-S", "http://%s:%d/%s" % (address, port, path)), words)


@test("dialing-socket", limit=60, slow=True)
def place(w):
    """What stands at socket_path, and who may replace it."""
    s = w.server()
    w.write("api.sock", "dear diary")
    check(s.spawn().exit_code() == 1, "it starts over a file")
    has("log", s.log(), "the path exists and is not a socket; move the file away")
    same("the file", open(s.sock).read(), "dear diary")
    os.unlink(s.sock)
    os.chmod(w.dir, 0o777)
    s.start()
    has("log", s.log(), "Other users can replace the socket", "mode=0777")
    s.kill()
    os.chmod(w.dir, 0o700)
    mark = s.mark()
    s.start()  # over the socket that the killed one left
    check("Other users" not in s.log(mark), "a warning without a cause")
    if os.getuid() == 0:
        s.kill()
        os.chown(w.dir, 65534, 65534)
        mark = s.mark()
        same("the exit status in another user's directory", s.spawn().exit_code(), 1)
        has("log", s.log(mark), "belongs to another user (uid 65534)")
    check(stat.S_ISSOCK(os.stat(s.sock).st_mode), "no socket")


@test("dialing-no-credentials", limit=60, slow=True)
def no_credentials(w):
    """What STS and an instance say of why there are none is in the log."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_):
            pass

        def refuse(self):
            self.rfile.read(int(self.headers.get("Content-Length", "0")))
            self.send_response(400 if self.command == "POST" else 403)
            self.end_headers()
            self.wfile.write(b"<ErrorResponse><Error><Code>ExpiredTokenException</Code><Message>Token expired</Message></Error></ErrorResponse>"
                             if self.command == "POST" else b"")
        do_POST = do_PUT = refuse
    aws = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=aws.serve_forever, daemon=True).start()
    url = "http://127.0.0.1:%d" % aws.server_port
    bucket = 'BundlePublisher "aws_s3" { plugin_data { region = "eu-west-2" bucket = "b" endpoint = "%s" object_key = "o" format = "pem" } }' % url
    for name, env, words in (
            ("web", dict(AWS_WEB_IDENTITY_TOKEN_FILE=w.write("token", "t"), AWS_ROLE_ARN="arn:aws:iam::1:role/r", AWS_ENDPOINT_URL_STS=url),
             "returned status 400: ExpiredTokenException: Token expired"),
            ("instance", dict(AWS_EC2_METADATA_SERVICE_ENDPOINT=url),
             "set the instance's HttpPutResponseHopLimit to 2): the instance metadata service returned status 403")):
        s = w.server(name, home=name, plugins=bucket, env=env).start()
        s.wait_log(words, 15)
        s.stop()


@test("dialing-balancer", needs="root")
def balancer(w):
    """As in a Kubernetes Service with lost pods, only every fifth connection to the agent's address has a server."""
    own_network()
    s = w.server().start()
    nat = "-t nat -A OUTPUT -p tcp --dport %d " % s.port
    for rule in (nat + "-m statistic --mode nth --every 5 --packet 4 -j ACCEPT",
                 nat + "-m statistic --mode nth --every 2 --packet 0 -j DNAT --to 127.0.0.1:8",
                 nat + "-j DNAT --to 127.0.0.1:9",  # refuses
                 "-A INPUT -p tcp --dport 8 -j DROP"):
        tool("iptables", "-w", *rule.split())
    agent = w.agent(s, binary=OUR_AGENT)
    agent.start(s.call("Agent.CreateJoinToken", {"ttl": 600})["value"])
    check("Error while dialing" not in agent.log(), agent.log)
