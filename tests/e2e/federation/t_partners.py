# SPDX-License-Identifier: Apache-2.0
"""`federation export`, `add` and `status`, and partners that follow a revocation."""
import json
import os
import re
import signal
import socket

from authorities import authority
from clocks import OFTEN, jump, wrong_clocks
from cluster import Cluster
from lib import OUR_AGENT, SERVER, STOCK_SERVER, TD, Process, check, free_port, has, run, same, test, until
from logins import Laptop
from metrics import scrape
from offline_root import edit, rotate
from page_text import PageText
from partners import WebPartner, add, export, said, states, web_entry
from problems import FAST, clears, shows
from resolver import Resolver
from revocations import settled
from roles import set_role
from rotations import Rotation, authority as command
from sites import ENDPOINT, WITH_SPIFFE, Site, Sites, relate

HOUR = 3600
POLLS = {"TREFOIL_SET": FAST["TREFOIL_SET"] + ",federation.poll_ms=500"}


def presented(port):
    out = run(["openssl", "s_client", "-connect", "127.0.0.1:%d" % port, "-showcerts", "-alpn", "h2"], stdin="")[1]
    return re.findall(r"-----BEGIN CERT.*?END CERTIFICATE-----\n", out, re.S)


def replace_ca(server):
    old = authority(server)["active"]
    rotate(server)
    for verb in "taint", "revoke":
        command(server, "x509", verb, "-authorityID", old)


@test("partners-add")
def adds(w):
    a, b = Site(w, "a").start(), Site(w, "b").start()
    web_entry(a)
    (path, fingerprint), own = export(b, "first.json"), export(a)[0]
    same("the fingerprint of the YAML form", export(b, "b.yaml", "-output", "yaml")[1], fingerprint)
    with open(path, encoding="utf-8") as file:
        item = json.load(file)["federationRelationships"][0]

    def changed(name, *more, **fields):
        return w.write(name + ".json", json.dumps({"federationRelationships": [item | fields, *more]}))
    other = {"trustDomain": "c.test", "bundleEndpointURL": b.url, "bundleEndpointProfile": "https_web"}
    for phrase, *words in (
            ("and not for c.test", "c.test", path, "-yes"), ("your own file", b.td, own, "-yes"),
            ("your own bundle", b.td, changed("own", trustDomainBundle=a.own()), "-yes"),
            ("one relationship", b.td, changed("two", other), "-yes"), ("not a terminal", b.td, path),
            ("another fingerprint", b.td, changed("url", bundleEndpointURL=a.url), "-fingerprint", fingerprint),
            ("/none", b.td, path, "-yes", "-entry", "/none"), ("its file", path),
            ("control character", b.td, changed("escape", bundleEndpointURL=b.url + "\x1b[2J"), "-yes")):
        out = said(a, "federation", "add", *words, code=1)
        check(phrase in out and "\x1b" not in out and not states(a), "%s: %r" % (phrase, out))

    for file in w.dir + "/b.yaml", path:
        has("add", said(a, "federation", "add", b.td, file, "-fingerprint", fingerprint, "-entry", "/web"), "works")
    same("the states", states(a), {b.td: "ok"})
    again = json.loads(a.cli("federation", "add", b.td, path, "-yes", "-output", "json"))
    same("the JSON output", (again["fingerprint"], again["x509_authorities"]), (fingerprint, 1))
    has("the entry", a.cli("entry", "show"), b.td)
    a.cli("history", "undo", re.search(r"(?m)^ *(\d+) ", a.cli("history"))[1], "-yes")
    same("after the undo", (states(a), b.td in a.cli("entry", "show")), ({}, False))

    replace_ca(b)
    add(a, b)
    current = a.roots(b.td)
    b.stop()
    has("an old file", said(a, "federation", "add", b.td, path, "-yes", code=2), "file is older", "connection refused")
    same("the roots", a.roots(b.td), current)
    said(a, "federation", "add", b.td, path, "-yes", "-replace", code=2)
    check(a.roots(b.td) != current, "-replace has kept the bundle")

    configured = Site(w, "c", [WITH_SPIFFE % dict(td=a.td, url=a.url)]).start()
    same("without a bundle", states(configured), {a.td: "missing"})
    has("add", add(configured, a), "only the bundle can change")
    has("export", said(w.server().start(), "federation", "export", "-url", a.url, code=1), "profile.https_spiffe={}")


@test("partners-warnings", slow=True)
def warnings(w):
    a, b = Site(w, "a", env=FAST).start(), Site(w, "b").start()
    old = w.write("old.json", json.dumps(b.own()))
    b.new_root()
    create = ("federation", "create", "-trustDomain", b.td, "-bundleEndpointURL", b.url, "-bundleEndpointProfile",
              "https_spiffe", "-endpointSpiffeID", "spiffe://b.test/spire/server")
    store = "bundle", "set", "-id", b.td, "-path"
    has("create", said(a, *create), "cannot work until a bundle of b.test")
    has("create again", said(a, *create, code=1), "federation update")
    has("the local bundle", a.cli(*store, a.save(), code=None, any_ca=False)[2], "has a CA of a.test", "pass -yes")
    a.cli(*store, a.save())
    a.refresh(b.td, code=1)
    shows(a, "federation", "untrusted")
    has("status", said(a, "federation", "status", "-check", code=3), "federation add b.test")
    check("Warning" not in said(a, *store, b.save()), "a warning about the right bundle")
    clears(a, "federation")
    a.call("TrustDomain.BatchDeleteFederationRelationship", {"trust_domains": [b.td]})
    has("an old bundle", said(a, *store, old), "is older", "nothing refreshes")
    web_entry(a, "/host", "-federatesWith", b.td)
    shows(a, "federation", "manual")
    has("doctor", "".join(a.cli("doctor", code=None)[1:]), "nothing refreshes")

    jwt_only = {"keys": [key for key in b.own()["keys"] if key["use"] == "jwt-svid"]}
    for td, bundle in ("jwt.test", jwt_only), ("empty.test", {"keys": []}):
        a.cli("bundle", "set", "-id", td, "-format", "spiffe", stdin=json.dumps(bundle))
    same("the states", states(a), {b.td: "manual", "jwt.test": "manual", "empty.test": "withdrawn"})
    set_role(a, "partners", "-allow", "federation:read", "-federatesWith", "jwt.test")
    laptop = Laptop(w).login(a, "-role", "partners")
    same("what a role sees", states(laptop), {"jwt.test": "manual"})
    laptop.cli("federation", "status", "-check")


@test("partners-lockout")
def lockout(w):
    """The partner's clock starts two days in the past, so its first CA has expired. It signs no CA handovers."""
    a, b = Site(w, "a").start(), Site(w, "b", env=wrong_clocks(w)("b", -48 * HOUR) | OFTEN)
    edit(b, "log_level", 'max_absence = "0" log_level')
    has("add", add(a, b.start(), code=1), "ask the partner for a new file")
    has("bundle set", said(a, "bundle", "set", "-id", b.td, "-path", b.save()), "have expired")
    relate(a, b.td, b.url, "spiffe://b.test/spire/server")
    web_entry(a, w.attest(a, "host")[1].replace(TD, a.td), "-federatesWith", b.td)
    has("explain", a.cli("explain", "/web", code=None)[1], "all CAs in the bundle of b.test have expired")
    first = presented(b.endpoint)
    jump(b, 0)
    until("a new certificate", lambda: presented(b.endpoint) != first, 10)
    a.refresh(b.td, code=1)
    same("the states", states(a), {b.td: "expired"})
    add(a, b)
    same("the states", states(a), {b.td: "ok"})


@test("partners-mesh", slow=True)
def mesh(w):
    sites = [Site(w, name).start() for name in "abcde"]
    os.mkdir(w.dir + "/mesh")
    for site in sites:
        export(site, "mesh/%s.json" % site.name)
    for site in sites:
        has("apply", said(site, "apply", "-set", "partners", "-f", w.dir + "/mesh", "-yes"), "own trust domain")
    for site in sites:
        until("all partners are ok", lambda: list(states(site).values()) == ["ok"] * 4, 20)
        site.cli("diff", "-set", "partners", "-f", w.dir + "/mesh")


@test("partners-links", slow=True)
def links(w):
    a, b = Site(w, "a").start(), Site(w, "b", env={"TREFOIL_FAULT": "rotate.link:1:kill"}).start()
    add(a, b)
    a.stop()
    old = authority(b)["active"]
    rotate(b)
    command(b, "x509", "taint", "-authorityID", old)
    b.cli("localauthority", "x509", "revoke", "-authorityID", old, code=None)
    b.exit_code()
    del b.env["TREFOIL_FAULT"]
    replace_ca(b.start())
    until("two links", lambda: len(presented(b.endpoint)) == 3, 10)
    b.stop()
    same("the certificates at the API port", len(presented(b.start().port)), 1)
    a.start().refresh(b.td)
    same("the roots", a.roots(b.td), b.own_roots())

    rotate(b)  # the predecessor stays trusted
    stolen, seen = w.mint(b, "stolen", "spiffe://b.test/web")[0], presented(b.endpoint)
    replace_ca(b)
    until("the third link", lambda: len(presented(b.endpoint)) == 4, 10)
    status = run(["openssl", "verify", "-CAfile", w.write("roots.pem", b.cli("bundle", "show")), "-untrusted",
                  w.write("seen.pem", "".join(seen + presented(b.endpoint))), stolen])[0]
    check(status != 0, "a link revives a revoked CA")
    b.stop()
    w.write("b/node/ca-links", "damaged")
    has("the log", b.start().log(), "Ignoring the damaged link certificates")
    check(presented(b.endpoint), "the endpoint is closed")


@test("partners-spire-follows", cli=True, limit=180)
def spire_follows(w):
    ours, spire = Sites(w, "ours"), Site(w, "spire", binary=STOCK_SERVER).start()
    ours.settle()
    path = export(ours)[0]
    spire.side("federation", "create", "-data", path)
    spire.refresh(ours.td)
    before, keys = ours.save(), {key["key_id"] for key in spire.of(ours.td)["jwt_authorities"]}
    has("the plan", Rotation(w, ours.nodes[0], "-emergency", "-yes").finishes(), "does not refresh by", "compare")
    for port in ours.endpoints.values():
        until("a link", lambda: len(presented(port)) == 2, 10)
        spire.side("bundle", "set", "-id", ours.td, "-path", before, "-format", "spiffe")
        relate(spire, ours.td, "https://127.0.0.1:%d/" % port, "spiffe://ours.test/spire/server")
        spire.refresh(ours.td)
        same("the roots", spire.roots(ours.td), ours.own_roots())
        same("old JWT keys", keys & {key["key_id"] for key in spire.of(ours.td)["jwt_authorities"]}, set())


@test("partners-addresses", slow=True, limit=180)
def addresses(w):
    dns, port, hosts = Resolver(w), free_port(), ["127.0.0.%d" % n for n in (2, 3, 4)]
    c = Cluster(w, 2, hosts=hosts, server=lambda name: "federation {\n%s\n}" % (ENDPOINT % port).replace(
        "127.0.0.1", hosts[int(name[1]) - 1]))
    n1, _ = settled(c)
    has("export", said(n1, "federation", "export", "-url", "https://%s:%d" % (hosts[0], port)), "single member")
    path = w.write("partner.json", n1.cli("federation", "export", "-url", "https://partner.test:%d" % port))
    n3 = c.join()
    n3.await_own_authorities()
    n3.stop()
    n3.start()  # its certificate now comes from a CA that the file lacks
    dns.set("partner.test", " ".join(reversed(hosts)))
    a = Site(w, "a", env=dns.env).start()
    has("add", a.cli("federation", "add", TD, path, "-yes"), "3 CAs")
    c.nodes[1].freeze()
    a.refresh(TD)
    os.kill(c.nodes[1].pid, signal.SIGCONT)

    until("a healthy cluster", lambda: n1.cli("status", "-check", code=None)[0] == 0, 30)
    drill = run([SERVER, "drill", "failover", "-socketPath", ",".join(n.sock for n in c.nodes), "-rounds", "1"])
    has("the drill", drill[1] + drill[2], "partners could have refreshed throughout")


@test("partners-failover", slow=True)
def failover(w):
    c, b = Cluster(w, env=POLLS, metrics=True, steady=True), Site(w, "b").start()
    add(c.follower(), b)
    b.kill()
    for _ in range(2):
        for node in c.nodes:
            until("failing", lambda: states(node) == {b.td: "failing"}, 20)
            shows(node, "federation", "connection refused")
        for gauge in "trefoil_federation_state", "trefoil_federated_bundle_expiry_timestamp_seconds":
            same("who exports " + gauge, [n for n in c.nodes if n.gauges(gauge)], [c.leader()])
        until("the verdict is healthy", lambda: c.leader().cli("status", "-check", code=None)[0] == 0, 20)
        c.leader().cli("cluster", "transfer", c.follower().name)
    b.start()
    for node in c.nodes:
        clears(node, "federation")

    other = Site(w, "c").start()
    leader, node = c.leader_and_follower()
    adding = Process(w, "add", [SERVER, "federation", "add", other.td, export(other)[0], "-yes", "-socketPath",
                                node.sock]).spawn()
    leader.kill()
    adding.exit_code(60)
    add(node, other)
    same("the state", states(node)[other.td], "ok")
    has("the note", said(node, "federation", "status"), leader.name)


@test("partners-refresh-at-follower", slow=True)
def refresh_at_follower(w):
    """After a refresh at any member, all views agree, although the leader's next poll is far away."""
    env = {"TREFOIL_SET": FAST["TREFOIL_SET"] + ",federation.poll_ms=3600000"}
    c, b = Cluster(w, env=env, metrics=True, steady=True), Site(w, "b").start()
    leader, follower = c.leader_and_follower()
    add(follower, b)
    b.kill()
    has("a failed refresh", said(follower, "federation", "refresh", "-id", b.td, code=1), "connection refused")
    same("the states", [states(node) for node in c.nodes], [{b.td: "failing"}] * 3)
    shows(leader, "federation", "connection refused")
    b.start()
    mark = follower.mark()
    follower.cli("federation", "refresh", "-id", b.td)
    same("the states", [states(node) for node in c.nodes], [{b.td: "ok"}] * 3)
    same("the gauge", leader.gauges('trefoil_federation_state{[^}]*state="ok"[^}]*}'), [1])
    clears(follower, "federation")
    check("Polling for bundle update" not in follower.log(mark), "the follower has fetched the bundle itself")


@test("partners-many", slow=True)
def many(w):
    """One reply of the leader has the errors of 200 trust domains."""
    c, url = Cluster(w, 2, steady=True), "https://127.0.0.1:%d/" % free_port()
    items = [dict(trustDomain="t%d.test" % i, bundleEndpointURL=url, bundleEndpointProfile="https_web")
             for i in range(200)]
    c.leader().cli("federation", "create", "-data", "-", stdin=json.dumps({"federationRelationships": items}))
    until("all errors", lambda: c.follower().cli("federation", "status").count("connection refused") == 200, 20)


def relate_by_web(server, urls):
    items = [dict(trustDomain=td, bundleEndpointURL=url, bundleEndpointProfile="https_web") for td, url in urls.items()]
    server.cli("federation", "create", "-data", "-", stdin=json.dumps({"federationRelationships": items}))


@test("partners-hanging", slow=True)
def hanging(w):
    """`federation refresh` does not wait for the polls of partners that never answer."""
    partner = WebPartner(w)
    server = w.server(env=partner.env).start()
    with socket.create_server(("127.0.0.1", 0), backlog=100) as silent:
        url = "https://127.0.0.1:%d/" % silent.getsockname()[1]
        relate_by_web(server, {"t%d.test" % i: url for i in range(70)})
        until("the scheduled polls hang", lambda: server.log().count("Polling for bundle update") >= 32, 20)
        relate_by_web(server, {partner.td: partner.web.base + "/"})
        server.cli("federation", "refresh", "-id", partner.td)
        server.wait_log("Bundle refreshed", 10)
        before = server.log().split("Bundle refreshed")[0]
        running = before.count("Polling for bundle update") - before.count("Error updating bundle")
        same("polls that ran with the requested one", running - 1, 32)


@test("partners-deleted-metrics")
def deleted_metrics(w):
    partner, port = WebPartner(w), free_port()
    server = w.server(env=partner.env, top='telemetry { Prometheus { host = "127.0.0.1" port = %d } }' % port).start()

    def lines(label):
        return [name for name, labels in scrape(port) if label in labels]
    relate_by_web(server, {partner.td: partner.web.base + "/", "other.test": partner.web.base + "/missing"})
    server.cli("federation", "refresh", "-id", partner.td)
    server.cli("federation", "refresh", "-id", "other.test", code=1)
    kept = lines("other_test")
    has("the partner's metrics", " ".join(lines("b_test")), "_fetch_", "_elapsed_time", "_update_", "_refreshed_")
    server.call("TrustDomain.BatchDeleteFederationRelationship", {"trust_domains": [partner.td]})
    server.call("Bundle.BatchDeleteFederatedBundle", {"trust_domains": [partner.td]})
    until("no metric names the partner", lambda: not lines("b_test"), 10)
    same("the other partner's metrics", lines("other_test"), kept)


@test("partners-nginx", needs="nginx", limit=240)
def nginx(w):
    """The manual's recipe admits only the partner's client, also after the partner's emergency rotation."""
    a, b, port = Site(w, "a", env=POLLS).start(), Site(w, "b", env=POLLS).start(), free_port()
    for site, other in (a, b), (b, a):
        token = site.cli("token", "generate", "-spiffeID", "/host").split()[1]
        web_entry(site, "/host", "-dns", "report." + site.td, "-dns", "localhost")
        add(site, other, "-entry", "/web")
        site.agent = w.agent(site, site.name + "-agent", binary=OUR_AGENT).start(token)

    def files(site, name):
        same("files", run([OUR_AGENT, "files", "-socketPath", site.agent.sock, "-dir", w.dir + name, "-once"])[0], 0)
        return w.dir + name
    recipe = PageText("docs/use/federation.md", True).samples["Admit a partner's clients in nginx"][0]
    recipe = recipe.replace("/run/trefoil-files/nginx", files(a, "/server")).replace("8444", "127.0.0.1:%d" % port)
    config = w.write("nginx.conf", "daemon off; master_process off; pid nginx.pid; events {} http { access_log off; "
                     "client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; "
                     "scgi_temp_path t; %s }" % re.sub(r"gcp\\?\.example\\?\.com", b.td, recipe))
    server = Process(w, "nginx", ["/usr/sbin/nginx", "-p", w.dir, "-e", "stderr", "-c", config])

    def admitted(*clients):
        files(a, "/server")
        server.spawn()
        until("nginx listens", lambda: os.path.exists(w.dir + "/nginx.pid"), 10)
        answers = [run(["curl", "-fs", "--noproxy", "*", "--cert", client + "/credential-bundle.private-key.x509.pem",
                        "--cacert", client + "/a.test.spiffe-trust-bundle.x509.pem", "https://localhost:%d" % port])
                   for client in clients]
        server.stop()
        return [answer[0] == 0 for answer in answers]
    stolen = files(b, "/stolen")
    same("the partner's client, and a local one", admitted(stolen, w.dir + "/server"), [True, False])
    Rotation(w, b, "-emergency", "-yes").finishes()
    until("only the new SVID is admitted", lambda: admitted(stolen, files(b, "/client")) == [False, True], 20)
