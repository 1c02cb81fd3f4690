# SPDX-License-Identifier: Apache-2.0
"""Trust between clusters and with the programs of others: two clusters, a stock server, go-spiffe on either side of ours; leaders killed meanwhile."""
import http.client, json, ssl, threading, urllib.request

from hostile import Hostile
from lib import *
from sites import *
import lib

POLL_SOON = {"TREFOIL_SET": "federation.poll_ms=1000"}


@test("trust-go-spiffe-reads", limit=120, needs="trust")
def go_spiffe_reads(w):
    """go-spiffe's FetchBundle and WatchBundle read our endpoint in both profiles, and follow it through a change of the authority."""
    go, roots = peer_tool("trust"), authority(w)
    plain, web = Site(w, "plain").start(), Site(w, "web", web=web_pair(w, "web-cert")).start()
    know = {plain: ("-spiffe", "spiffe://plain.test/spire/server", "-bundle", plain.save()), web: ("-roots", roots)}
    for site in (plain, web):
        document = json.loads(tool(go, "fetch", "-td", site.td, "-url", site.url, *know[site]))
        same("the document as go-spiffe has it", document, dict(site.own(), spiffe_refresh_hint=60))
    for what, words, site in (("another id", ("-spiffe", "spiffe://plain.test/other", "-bundle", know[plain][3]), plain),
                              ("no roots", (), web), ("https_web where it is https_spiffe", know[web], plain)):
        status, out, err = lib.run([go, "fetch", "-td", site.td, "-url", site.url, *words])
        check(status == 1 and out == "", "go-spiffe refuses %s: %r" % (what, err))
    follow = {site: Go(w, "watch", "-every", "200ms", "-td", site.td, "-url", site.url, *know[site]) for site in (plain, web)}
    for site, go in follow.items():
        first = go.start("roots", "error")
        same("roots", first.get("roots"), prints(site.own_roots()))
        same("the hint", first["hint"], 60)
        new = site.new_root()
        go.wait("the prepared authority", lambda e: e.get("roots") == prints(site.own_roots()))
        site.authority("activate", "-authorityID", new)  # from now on the endpoint of https_spiffe has an SVID of it
        mark = go.mark()
        site.cli("localauthority", "jwt", "prepare")
        last = go.wait("a JWT key", lambda e: len(e.get("keys", [])) == 2)
        check(last["sequence"] > first["sequence"], "the sequence number rises")
        same("errors", [e for e in go.events(mark) if "error" in e], [])
        go.end()


@test("trust-go-spiffe-serves", limit=120, needs="trust")
def go_spiffe_serves(w):
    """Ours reads an endpoint of go-spiffe's handler in both profiles, and follows it."""
    ours = Site(w, "ours", env={"SSL_CERT_FILE": authority(w)}).start()
    source = Site(w, "go").start()  # the trust domain whose bundle the handler serves; its own endpoint is not asked
    own = w.mint(source, "endpoint", "spiffe://go.test/endpoint")
    document = source.save()
    for profile, pair, spiffe in (("https_spiffe", own, "spiffe://go.test/endpoint"), ("https_web", web_pair(w, "go-cert"), None)):
        go = Go(w, "serve", "-td", source.td, "-bundle", document, "-cert", pair[0], "-key", pair[1])
        address = go.start("serving")["serving"]
        if profile == "https_spiffe":
            ours.cli("bundle", "set", "-id", source.td, "-path", document)
        relate(ours, source.td, "https://%s/" % (address if spiffe else address.replace("127.0.0.1", "localhost")), spiffe)
        ours.refresh(source.td)
        source.new_root()
        source.save()
        ours.refresh(source.td)
        same("roots by " + profile, ours.roots(source.td), source.own_roots())
        same("sequence number", int(ours.of(source.td)["sequence_number"]), source.own()["spiffe_sequence"])
        w.write(source.td + ".json", '{"keys": [')  # its handler has an error now
        status, out, err = ours.refresh(source.td, code=None)
        check(status == 1 and "unexpected status 500" in err, "an error of the handler: %r" % err)
        same("the bundle after an error", ours.roots(source.td), source.own_roots())
        source.save()
        go.end()


class Sequences(threading.Thread):
    """Reads the documents of a cluster's endpoints again and again: on no node does the sequence number ever fall, whoever dies."""

    def __init__(self, sites):
        super().__init__(daemon=True)
        self.ports, self.last, self.read, self.problem = dict(sites.endpoints), {}, 0, None
        self.over = threading.Event()
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname, self.context.verify_mode = False, ssl.CERT_NONE
        self.start()

    def run(self):
        while not self.over.wait(0.5):
            for name, port in self.ports.items():
                try:
                    with urllib.request.urlopen("https://127.0.0.1:%d/" % port, timeout=5, context=self.context) as answer:
                        number = json.load(answer)["spiffe_sequence"]
                except (OSError, http.client.HTTPException):  # the node was killed
                    continue
                self.read += 1
                if number < self.last.get(name, 0):
                    self.problem = "the sequence number of %s went from %d to %d" % (name, self.last[name], number)
                self.last[name] = number

    def check(self):
        before = self.read
        until("all nodes are read once more", lambda: self.read > before + len(self.ports), 20)
        self.over.set()
        self.join()
        check(self.problem is None, self.problem)


def new_leader(sites):
    """The leader is killed with kill -9; the others have another one. -> who was killed"""
    gone = sites.leader()
    gone.kill()
    until("another leads", lambda: sites.leader() is not gone, 20)
    return gone


def rotations(*pairs, ask=False):
    """Each (who follows, whom): a new authority there is known here, at all of its servers; by itself, or when it is asked to look."""
    for side, other in pairs:
        other.new_root()
    for side, other in pairs:
        if ask:
            side.refresh(other.td)
        side.knows(other, 40)


@test("trust-two-clusters", limit=240, soak=True)
def two_clusters(w):
    """Two clusters of three from nothing, each in another profile: they follow each other, also after each of their leaders was killed."""
    env = {"SSL_CERT_FILE": authority(w), **POLL_SOON}
    a, b = Sites(w, "a", env=env), Sites(w, "b", env=env, web=web_pair(w, "b-web"))
    introduce(a, b)
    follow(a, b, "https_spiffe", "https_web")
    a.knows(b)
    b.knows(a)
    watched = [Sequences(sites) for sites in (a, b)]
    rotations((a, b), (b, a))
    killed = [new_leader(a)]
    rotations((a, b), (b, a))
    killed.append(new_leader(b))
    rotations((a, b), (b, a))
    for side, other in ((a, b), (b, a)):
        side.refresh(other.td)
    for sequences in watched:
        sequences.check()
    for node in killed:
        node.start()
    rotations((a, b), (b, a))


@test("trust-leader-killed-in-a-refresh", limit=120, slow=True)
def killed_in_a_refresh(w):
    """The leader dies with half of a document read: nobody stores half of it, the next leader reads it all."""
    ours = Sites(w, "ours", steady=True,
                 env={"SSL_CERT_FILE": authority(w), "TREFOIL_SET": "federation.poll_ms=3600000"})
    source = Site(w, "source").start()
    source.new_root()
    document = Hostile(w, web_pair(w, "slow"), source.own())
    relate(ours, source.td, document.base + "/half")
    until("half of it is read", document.half.is_set, 20)
    new_leader(ours)
    until("all have the whole bundle, by the next leader", lambda: ours.all_roots(source.td) == [source.own_roots()] * 2, 30,
          (lambda: any(r not in ([], source.own_roots()) for r in ours.all_roots(source.td)), lambda: "a part was stored"))
    same("times that it was asked for", document.hits, ["/half"] * 2)


@test("trust-cluster-and-stock", limit=300, cli=True, soak=True)
def cluster_and_stock(w):
    """A cluster of three, and a stock server as the other side: each reads the other's endpoint in both profiles, and goes on when the leader is killed."""
    env = {"SSL_CERT_FILE": authority(w), **POLL_SOON}
    ours, pair = Sites(w, "ours", env=env), web_pair(w, "stock-web")
    stock = Site(w, "stock", binary=STOCK_SERVER, env=env).start(60)
    introduce(ours, stock)
    follow(ours, stock, "https_spiffe", "https_spiffe")
    ours.knows(stock)
    stock.knows(ours)
    killed = new_leader(ours)
    rotations((ours, stock), (stock, ours))
    # The other profile: the nodes go over to it one after the other, the stock server at once.
    killed.start()
    ours.shows(web_pair(w, "ours-web"))
    stock.stop()
    stock.shows(pair)
    stock.configure()
    stock.start(60)
    follow(ours, stock, "https_web", "https_web")
    rotations((ours, stock), (stock, ours), ask=True)
    new_leader(ours)
    rotations((ours, stock), (stock, ours), ask=True)
