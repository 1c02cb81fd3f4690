# SPDX-License-Identifier: Apache-2.0
"""Attacks of tests/threats.md that need real processes: what the ports offer, forged callers, a fleet that comes
back at once, the local socket; and each published fix of SPIRE, by its name."""
import collections, concurrent.futures, itertools, math, stat, threading

from cluster import *
from h2 import *
from lib import *

DENIED, NOT_FOUND, INVALID, EXHAUSTED, UNAUTHENTICATED = 7, 5, 3, 8, 16


# --- what the ports offer ---------------------------------------------------
S_CLIENT = ["openssl", "s_client", "-no-CAfile", "-connect"]  # reading the system's roots costs more than a handshake


def s_client(port, *args, stdin=""):
    """What openssl's client sees of a handshake."""
    return "".join(run([*S_CLIENT, "127.0.0.1:%d" % port, *args], stdin=stdin)[1:])


def accepted(port, flag, names, *args):
    """Which of these the server takes, in its own order: offered together, without those that it has taken already."""
    names, found = list(names), []
    while names:
        chosen = re.search(r"^New, \S+, Cipher is (\S+)", s_client(port, flag, ":".join(names) + ("@SECLEVEL=0" if flag == "-cipher" else ""), *args), re.M)
        if not chosen or chosen[1] not in names:
            break
        found.append(chosen[1])
        names.remove(chosen[1])
    return found


def offer(port, alpn):
    """-> lines that say all that a port offers to a client without a certificate."""
    alpn, lines = ("-alpn", alpn), []
    old = tool("openssl", "ciphers", "-s", "-tls1_2", "ALL:COMPLEMENTOFALL@SECLEVEL=0").strip().split(":")
    new = tool("openssl", "ciphers", "-s", "-tls1_3").strip().split(":") + ["TLS_AES_128_CCM_SHA256", "TLS_AES_128_CCM_8_SHA256"]
    for version in ("tls1", "tls1_1", "tls1_2"):
        lines.append("%s: %s" % (version, " ".join(accepted(port, "-cipher", old, "-" + version, *alpn)) or "refused"))
    lines.append("tls1_3: " + " ".join(accepted(port, "-ciphersuites", sorted(set(new)), "-tls1_3", *alpn)))
    groups = "X25519 X448 P-256 P-384 P-521 secp224r1 secp256k1 brainpoolP256r1 ffdhe2048 ffdhe3072".split()
    lines.append("groups: " + " ".join(g for g in groups if "New, TLSv1.3, Cipher is TLS" in s_client(port, "-tls1_3", "-groups", g, *alpn)))
    return lines


def renegotiate(w, port, alpn):
    """Asks for a second handshake on a connection of TLS 1.2 -> what openssl's client prints."""
    path = w.dir + "/renegotiation"
    with open(path, "wb") as out:
        child = subprocess.Popen([*S_CLIENT, "127.0.0.1:%d" % port, "-tls1_2", "-alpn", alpn], stdin=subprocess.PIPE,
                                 stdout=out, stderr=out, bufsize=0)
    w.children.append(child)

    def printed():
        with open(path, encoding="utf-8", errors="replace") as f:
            return f.read()
    # The server's SETTINGS frame must be there first: the client fails on data in the middle of a handshake.
    last = "\4\0\0\0\0\0" if alpn == "h2" else "Extended master secret"
    until("the first handshake", lambda: last in printed(), 20, (lambda: child.poll() is not None, printed))
    child.stdin.write(b"R\n")
    until("the client exits after the refusal", lambda: child.poll() is not None, 20)
    return printed()


def extras(w, port, alpn):
    """What may be had beyond a handshake: a session to come back to, a second handshake in it, data before it, packed data."""
    lines = []
    for version in ("tls1_2", "tls1_3"):
        kept = "%s/session-%s" % (w.dir, version)
        first = s_client(port, "-" + version, "-alpn", alpn, "-sess_out", kept)
        if "New, TLS" not in first or "Cipher is (NONE)" in first:
            continue
        again = s_client(port, "-" + version, "-alpn", alpn, "-sess_in", kept) if os.path.exists(kept) else ""
        lines.append("%s: %s, %s, %s, %s" % (version, "a ticket" if re.search("session ticket:|New Session Ticket arrived", first) else "no ticket",
                                             "resumed" if "Reused, TLS" in again else "not resumed", "early data" if re.search("Max Early Data: [1-9]", first) else "no early data",
                                             "compression" if re.search("^Compression: (?!NONE)", first, re.M) else "no compression"))
    if "Cipher is ECDHE" in s_client(port, "-tls1_2", "-alpn", alpn):
        text = renegotiate(w, port, alpn)
        lines.append("renegotiation: %s" % ("refused" if "no renegotiation" in text else "not refused\n" + text[-1500:]))
    return lines


@test("threat-post-quantum", limit=120, agent=True, needs="openssl")
def post_quantum(w):
    """With an OpenSSL that has them, stock agents and the bundle endpoint's readers get a post-quantum key exchange; on demand nobody gets another."""
    new = peer_tool("openssl")
    env = {**os.environ, "LD_LIBRARY_PATH": os.path.dirname(new)}
    for required in False, True:
        s = w.server("pq-%s" % required, home="pq-%s" % required, env=env, server="experimental { require_pq_kem = %s }" % str(required).lower()).start()
        for group, fits in ("X25519MLKEM768", True), ("SecP256r1MLKEM768", True), ("SecP384r1MLKEM1024", True), ("X25519", not required), ("P-256", not required):
            status, out, err = run([new, "s_client", "-connect", "127.0.0.1:%d" % s.port, "-alpn", "h2", "-groups", group], stdin="", env=env)
            same("%s, required: %s" % (group, required), "New, TLSv1.3" in out, fits)
        a = w.agent(s, "agent-%s" % required).start(s.cli("token", "generate").split()[1])
        check(a.id(s), "a stock agent attests")
        a.stop()
        s.stop()
    old = w.server("old", home="old", server="experimental { require_pq_kem = true }")
    if tool("openssl", "version").split()[1] < "3.5":
        for command in "validate", "run":
            status, out, err = run([SERVER, command, "-config", old.conf])
            same("exit status of " + command, status, 1)
            has("why", out + err, "server.experimental.require_pq_kem = true: the installed OpenSSL",
                "does not support post-quantum key exchange")


@test("threat-tls-offer", limit=180, slow=True)
def tls_offer(w):
    """Versions, ciphers, groups, tickets, resumption, renegotiation of each port that speaks TLS: as tls-offer.txt has them. RECORD=1 writes it anew."""
    bundle = free_port()
    n = Node(w, "n1", server='federation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_spiffe" {} } }' % bundle).start("-bootstrap")
    lines = []
    for name, port, alpn in ("api", n.port, "h2"), ("bundle endpoint", bundle, "http/1.1"), ("members", n.peer_port, "cluster-peer/1"):
        lines += ["[%s]" % name] + offer(port, alpn) + extras(w, port, alpn)
    path, text = HERE + "/tls-offer.txt", "\n".join(lines) + "\n"
    if os.environ.get("RECORD"):
        with open(path, "w") as f:
            f.write("# What each port offers to a client without a certificate, as openssl sees it: test threat-tls-offer. RECORD=1 writes this anew.\n" + text)
    with open(path) as f:
        want = f.read().split("\n", 1)[1]
    check(text == want, lambda: "the ports offer something else than tls-offer.txt says:\n" + text)


# --- forged callers ---------------------------------------------------------
class Forge:
    """Certificates signed with the server's own CA key, which lies beside its data: what only a CA that went wrong, or one that was stolen, would sign."""

    def __init__(self, w, s):
        self.w, self.count, self.leaf_key = w, 0, None
        der = s.call("Bundle.GetBundle")["x509_authorities"][0]["asn1"]
        self.root = w.save_chain("root", [der]), w.dir + "/root.key"
        public = tool("openssl", "x509", "-in", self.root[0], "-noout", "-pubkey")
        with open(s.data + "/keys.json") as f:
            for key in json.load(f)["keys"].values():
                with open(self.root[1], "w") as out:
                    out.write("-----BEGIN PRIVATE KEY-----\n%s\n-----END PRIVATE KEY-----\n" % "\n".join(key[i:i + 64] for i in range(0, len(key), 64)))
                if tool("openssl", "pkey", "-in", self.root[1], "-pubout") == public:
                    return
        raise Fail("the CA's key is not in keys.json")

    def make(self, *extensions, by=None, subject="/O=x", digest="sha256", key=None):
        """-> (certificate file, key file). by: who signs, (certificate file, key file); the root if nobody is named, "self": itself."""
        self.count += 1
        base = "%s/forged-%d" % (self.w.dir, self.count)
        is_leaf = LEAF[0] in extensions
        key = key or (self.leaf_key if is_leaf else None)  # leaves share one key, which saves a process for each
        if key is None:
            key = base + ".key"
            tool("openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", key)
            self.leaf_key = key if is_leaf else self.leaf_key
        with open(base + ".cnf", "w") as f:
            f.write("[req]\ndistinguished_name=dn\n[dn]\n[x]\n" + "\n".join(extensions) + "\n")
        signer = by or self.root
        ca = [] if by == "self" else ["-CA", signer[0], "-CAkey", signer[1]]
        tool("openssl", "req", "-x509", "-new", "-config", base + ".cnf", "-extensions", "x", "-key", key, "-subj", subject, "-" + digest, "-days", "1", "-out", base + ".pem", *ca)
        return base + ".pem", key

    def chain(self, leaf, *above):
        """The leaf with those above it in its file."""
        with open(leaf[0], "a") as out:
            for cert in above:
                with open(cert[0]) as f:
                    out.write(f.read())
        return leaf


LEAF = ("basicConstraints=critical,CA:FALSE", "keyUsage=critical,digitalSignature")
CA = ("basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign,cRLSign", "subjectKeyIdentifier=hash")


def uri(text):
    return "subjectAltName=URI:" + text


def raw_uri(raw):
    """A URI SAN of any bytes, below 120 of them."""
    return "subjectAltName=DER:30:%02X:86:%02X:%s" % (len(raw) + 2, len(raw), ":".join("%02X" % b for b in raw))


@test("threat-client-certificates", limit=180, slow=True)
def forged_certificates(w):
    """None of these opens a connection, though the trust domain's own key has signed most of them; one that is as it should be does."""
    s = w.server(server='  admin_ids = ["spiffe://example.org/admin"]').start()
    f, admin = Forge(w, s), "spiffe://example.org/admin"
    good = f.make(uri(admin), *LEAF)
    between = f.make(*CA, subject="/CN=between")
    by_bytes, below = f.make(raw_uri(admin.encode()), *LEAF), f.chain(f.make(uri(admin), *LEAF, by=between), between)
    for identity in good, by_bytes, below:
        same("one that is as it should be", s.call("Bundle.GetBundle", {"output_mask": {}}, identity), {"trust_domain": TD})
    bad = {
        "no name": f.make(*LEAF),
        "a DNS name alone": f.make("subjectAltName=DNS:example.org", *LEAF),
        "the id as a DNS name": f.make("subjectAltName=DNS:" + admin, *LEAF),
        "the id in its subject alone": f.make(*LEAF, subject="/CN=spiffe:\\/\\/example.org\\/admin"),
        "two ids": f.make("subjectAltName=URI:spiffe://example.org/w,URI:" + admin, *LEAF),
        "the same id twice": f.make("subjectAltName=URI:%s,URI:%s" % (admin, admin), *LEAF),
        "a CA": f.make(uri(admin), *CA),
        "a leaf that may sign certificates": f.make(uri(admin), "basicConstraints=critical,CA:FALSE", "keyUsage=critical,digitalSignature,keyCertSign"),
        "a leaf that may sign CRLs": f.make(uri(admin), "basicConstraints=critical,CA:FALSE", "keyUsage=critical,digitalSignature,cRLSign"),
        "self-signed": f.make(uri(admin), *LEAF, by="self"),
        "an unknown critical extension": f.make(uri(admin), *LEAF, "1.2.3.4=critical,ASN1:NULL"),
        "the root itself": f.root,
    }
    for name in ("https://example.org/admin", "SPIFFE://example.org/admin", "spiffe://Example.org/admin", "spiffe://other.org/admin", "spiffe://example.org.evil.org/admin",
                 "spiffe://example.org:443/admin", "spiffe://admin@example.org/admin", "spiffe://example.org//admin", "spiffe://example.org/admin/", "spiffe://example.org/x/../admin",
                 "spiffe://example.org/./admin", "spiffe://example.org/%61dmin", "spiffe://example.org/admin?x", "spiffe://example.org/admin#x", "spiffe://example.org\\admin",
                 "spiffe:/example.org/admin", " spiffe://example.org/admin", "spiffe://example.org/admin\0", "spiffe://example.org/admin\0.evil.org", "spiffe://example.org/\u0430dmin"):
        bad[repr(name)] = f.make(raw_uri(name.encode()), *LEAF)
    twin = f.make(uri("spiffe://example.org"), *CA, by="self", subject=subject_of(f.root[0]))
    bad["of a CA of the same name"] = f.chain(f.make(uri(admin), *LEAF, by=twin), twin)
    workload = w.mint(s, "workload", "spiffe://example.org/w")
    bad["signed by a workload"] = f.chain(f.make(uri(admin), *LEAF, by=workload), workload)
    no_ca = f.make("keyUsage=critical,keyCertSign", subject="/CN=no constraints")
    bad["signed by what says of itself only that it signs"] = f.chain(f.make(uri(admin), *LEAF, by=no_ca), no_ca)
    short = f.make("basicConstraints=critical,CA:TRUE,pathlen:0", "keyUsage=critical,keyCertSign", subject="/CN=short")
    below = f.make(*CA, by=short, subject="/CN=below")
    bad["two CAs below one that may have none"] = f.chain(f.make(uri(admin), *LEAF, by=below), below, short)
    walled = f.make(*CA, "nameConstraints=critical,permitted;URI:other.org", subject="/CN=walled")
    bad["outside the names that its CA may give"] = f.chain(f.make(uri(admin), *LEAF, by=walled), walled)
    mark = s.mark()
    for name, identity in bad.items():
        try:
            link = s.link(identity)
            got = link.call("Bundle.GetBundle", [{}])
        except TimeoutError:
            raise  # silence is no refusal
        except OSError:
            continue
        raise Fail("a certificate with %s is let in: %s" % (name, got[1:3]))
    same("the good one after them", s.call("Bundle.GetBundle", {"output_mask": {}}, good), {"trust_domain": TD})
    w.note = "%d forged certificates, %d lines in the log" % (len(bad), s.log(mark).count("level=warn") + s.log(mark).count("level=error"))


def subject_of(path):
    """The subject of a certificate as -subj wants it, without the serial number that it may have."""
    fields = tool("openssl", "x509", "-in", path, "-noout", "-subject", "-nameopt", "sep_comma_plus,sname,dn_rev").split("subject=")[1].strip()
    return "".join("/" + part.strip() for part in reversed(fields.split(",")))


@test("threat-tainted-authority")
def tainted(w):
    """A connection that is open when its authority is tainted is no admin's a second later, and nobody's when that is revoked."""
    s = w.server(server='  admin_ids = ["spiffe://example.org/admin"]').start()
    link, other = s.link(w.mint(s, "admin", "spiffe://example.org/admin")), s.link(w.mint(s, "other", "spiffe://example.org/other"))
    create_entry(s, "other", "spiffe://example.org/x", OWN_UID, more=["-admin"])
    for admin in (link, other):
        answer(admin.call("Entry.CountEntries", [{}]), "before")
    old = json.loads(s.cli("localauthority", "x509", "show", "-output", "json"))["active"]["authority_id"]
    new = json.loads(s.cli("localauthority", "x509", "prepare", "-output", "json"))["prepared_authority"]["authority_id"]
    s.cli("localauthority", "x509", "activate", "-authorityID", new)
    answer(link.call("Entry.CountEntries", [{}]), "not tainted yet")
    s.cli("localauthority", "x509", "taint", "-authorityID", old)
    time.sleep(1)  # the promised bound; a connection caches its check by the clock, so load cannot extend it
    same("a second after, by configuration and by entry", [admin.call("Entry.CountEntries", [{}])[1] for admin in (link, other)], [DENIED, DENIED])
    s.cli("localauthority", "x509", "revoke", "-authorityID", old)
    time.sleep(1)  # the same bound
    same("a second after it was revoked", link.call("Entry.CountEntries", [{}])[1], UNAUTHENTICATED)


# --- what strangers and agents can learn ------------------------------------
@test("threat-existence")
def existence(w):
    """Who asks for what he may not have hears what he hears of what is not there; neither text nor length tells them apart."""
    s = w.server().start()
    (one, one_id), (_, two_id) = w.attest(s, "one"), w.attest(s, "two")
    mine, others = create_entry(s, "mine", one_id, OWN_UID), create_entry(s, "others", two_id, OWN_UID)
    nobodys = create_entry(s, "nobodys", "spiffe://example.org/nowhere", OWN_UID)
    csr, _ = w.csr("k")
    link = s.link(one)

    def says(entry):
        x509 = answer(link.call("SVID.BatchNewX509SVID", [{"params": [{"entry_id": entry, "csr": csr}]}]))["results"][0]
        jwt = link.call("SVID.NewJWTSVID", [{"entry_id": entry, "audience": ["a"]}])
        return json.dumps([x509, jwt]).replace(entry, "ID")
    until("its own entry", lambda: '"svid"' in says(mine), 10)
    unknown = says(others[:-1] + ("0" if others[-1] != "0" else "1"))
    has("what is not there", unknown, "not found or not authorized")
    same("an entry of another agent", says(others), unknown)
    same("an entry of nobody", says(nobodys), unknown)


@test("threat-local-socket", needs="root")
def local_socket(w):
    """The admin's socket is never wider than 0770, whatever the umask; another user is refused; what a stopped or killed server left there is in nobody's way."""
    check(os.getuid() == 0, "to be another user needs root")
    os.chmod(w.dir, 0o755)
    s = w.server(home="run")
    os.chmod(w.dir + "/run", 0o755)
    s.argv = ["sh", "-c", 'umask 0; exec "$@"', "sh"] + s.argv
    seen, over = set(), threading.Event()

    def look():
        while not over.is_set():
            try:
                seen.add(stat.S_IMODE(os.lstat(s.sock).st_mode))
            except OSError:
                pass
    watcher = threading.Thread(target=look, daemon=True)
    watcher.start()
    try:
        for end in (s.kill, s.stop, s.kill):
            s.start()
            s.serves()
            end()
        s.start()
    finally:
        over.set()
        watcher.join()
    check(seen and all(mode & 0o007 == 0 for mode in seen), "modes of the socket: %s" % sorted(map(oct, seen)))
    code = "import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1])"
    status, _, err = run(["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", "python3", "-c", code, s.sock])
    check(status == 1 and "PermissionError" in err, "another user: %s %s" % (status, err))


# --- floods, beside who does his work ---------------------------------------
class Good(threading.Thread):
    """An agent's calls, in rounds on connections of their own: how long each round took."""

    def __init__(self, s, identity):
        super().__init__(daemon=True)
        self.s, self.identity, self.over, self.times, self.problem = s, identity, threading.Event(), [], None
        self.start()

    def run(self):
        try:
            while not self.over.wait(0.05):
                began = time.monotonic()
                link = self.s.link(self.identity)
                for _ in range(5):
                    answer(link.call("Entry.GetAuthorizedEntries", [{}]), "GetAuthorizedEntries")
                link.close()
                self.times.append(time.monotonic() - began)
        except Exception as e:
            self.problem = "%s: %s" % (type(e).__name__, e)

    def stop(self):
        self.over.set()
        self.join(30 * SLOW)
        check(self.problem is None, lambda: "the agent: %s" % self.problem)


ATTEST, BUNDLE = "/spire.api.server.agent.v1.Agent/AttestAgent", "/spire.api.server.bundle.v1.Bundle/GetBundle"


def odd(n):
    return 2 * n + 1


# name -> what is sent the n-th time on a connection; None: no more, only wait
FLOODS = {
    "rapid reset": lambda p, n: b"".join(frame(HEADERS, END_HEADERS, odd(40 * n + i), p.fields(BUNDLE)) + frame(RST, 0, odd(40 * n + i), b"\0\0\0\x08") for i in range(40)),
    "continuation": lambda p, n: frame(HEADERS, 0, 1, b"\x82") if n == 0 else frame(CONTINUATION, 0, 1, b"\0\1a\1b" * 400),
    "ping": lambda p, n: frame(PING, 0, 0, b"12345678") * 200,
    "settings": lambda p, n: settings(window=65535) * 200,
    "priority": lambda p, n: frame(PRIORITY, 0, odd(n), b"\0\0\0\0\1") * 200,
    "empty data": lambda p, n: frame(HEADERS, END_HEADERS, 1, p.fields(BUNDLE)) if n == 0 else frame(DATA, 0, 1) * 200,
    "window": lambda p, n: frame(WINDOW, 0, 0, b"\0\0\0\1") * 200,
    "no window": lambda p, n: settings(window=0) if n == 0 else
        b"".join(frame(HEADERS, END_HEADERS, odd(20 * n + i), p.fields(BUNDLE)) + frame(DATA, END_STREAM, odd(20 * n + i), message(b"")) for i in range(20)),
    "silent calls": lambda p, n: frame(HEADERS, END_HEADERS, odd(n), p.fields(ATTEST)),
    "half a message": lambda p, n: frame(HEADERS, END_HEADERS, odd(n), p.fields(ATTEST)) + frame(DATA, 0, odd(n), message(bytes(8000), length=1 << 22)),
    "half headers": lambda p, n: frame(HEADERS, END_HEADERS, 1, p.fields(BUNDLE))[:20] if n == 0 else None,
    "unknown frames": lambda p, n: frame(77, 0, 0, bytes(8000)),
}


class Flood(threading.Thread):
    """A client without a certificate. It reconnects when the server closes the connection or stops reading."""

    def __init__(self, s, piece):
        super().__init__(daemon=True)
        self.s, self.piece, self.over, self.sent = s, piece, threading.Event(), 0
        self.start()

    def run(self):
        while not self.over.is_set():
            try:
                with Peer(self.s, True) as p:
                    p.sock.settimeout(0.5)
                    self.pour(p)
            except (OSError, ValueError):
                self.over.wait(0.01)

    def pour(self, p):
        for n in itertools.count():
            raw = self.piece(p, n)
            if raw is None:
                self.sent = math.inf  # all that it has; the connection stays open
                self.over.wait()
            if self.over.is_set():
                return
            p.send(raw)
            self.sent += 1
            if self.sent > PIECES:
                self.over.wait(0.002)  # bounds the load while the agent finishes its rounds


PIECES = 20000 if LONG else 500  # of each flood, at least


def beside(w, s, names):
    """Each of these floods lasts until an agent has made whole rounds of calls beside it. -> its slowest round"""
    good = Good(s, w.attest(s, "good")[0])
    failed = (lambda: good.problem, lambda: "the agent: %s" % good.problem)
    until("the agent calls", lambda: good.times, 20, failed)
    mark = s.mark()
    for name in names:
        before, flood = s.rss(), Flood(s, FLOODS[name])
        until("%s: the flood is sent" % name, lambda: flood.sent >= PIECES, 120, failed)
        done = len(good.times)
        until("%s: the agent is served" % name, lambda: len(good.times) > done + 2, 20, failed)
        check(SANITIZED or s.rss() < before + (64 << 10), lambda: "%s: memory grew from %d to %d KiB" % (name, before, s.rss()))
        flood.over.set()
        flood.join()
    good.stop()
    s.serves()
    noise = [line for line in s.log(mark).splitlines() if "level=debug" not in line and "level=info" not in line]
    check(len(noise) < 200 * len(names), lambda: "%d lines in the log:\n%s" % (len(noise), "\n".join(noise[:10])))
    return max(good.times)


@test("threat-http2-floods", limit=180, slow=True)
def http2_floods(w):
    """Whatever one without a certificate pours into the port, an agent beside him is served, and memory stays."""
    s = w.server().start()
    names = [n for n in FLOODS if n not in ("rapid reset", "continuation")]
    w.note = "%d kinds; the agent's slowest round of 5 calls: %.2f s" % (len(names), beside(w, s, names))


@test("threat-fleet-returns", limit=240, slow=True)
def fleet_returns(w):
    """After a crash all agents come back at once: each is served, and none is denied."""
    s = w.server(server="  ratelimit { attestation = false }").start()
    agents = [w.attest(s, "a%d" % n) for n in range(20 if LONG else 5)]
    entries = [create_entry(s, "w%d" % n, agent, OWN_UID) for n, (_, agent) in enumerate(agents)]
    csr, _ = w.csr("k")
    s.kill()
    s.start()
    began, count = time.monotonic(), (1000 if LONG else 60) // SLOW

    def back(n):
        """-> how often it had to try"""
        (identity, _), entry = agents[n % len(agents)], entries[n % len(agents)]
        for tries in range(1, 50):
            try:
                link = s.link(identity, timeout=120)
                got = [link.call("Entry.GetAuthorizedEntries", [{}]), link.call("SVID.BatchNewX509SVID", [{"params": [{"entry_id": entry, "csr": csr}]}])]
                link.close()
            except OSError:
                time.sleep(0.1)
                continue
            check(all(g[1] in (0, EXHAUSTED, 14) for g in got), "agent %d is refused: %s" % (n, [g[1:3] for g in got]))
            if got[0][1] == got[1][1] == 0 and "svid" in got[1][0][0]["results"][0]:
                return tries
            time.sleep(0.1)
        raise Fail("agent %d is not served" % n)
    with concurrent.futures.ThreadPoolExecutor(100) as pool:
        tries = list(pool.map(back, range(count)))
    w.note = "%d connections served within %.1f s, at most %d tries" % (count, time.monotonic() - began, max(tries))


# --- published fixes of SPIRE -----------------------------------------------
@test("threat-fleet-renews", limit=400, slow=True)
def fleet_renews(w):
    """Agents renew as fast as they can, each time by a new connection, and the server is killed twice: none is denied, and they go on."""
    s = w.server(server="  audit_log_enabled = true\n  ratelimit { attestation = false signing = false }").start()
    agents = 40 // SLOW if LONG else 8
    times = 25 if LONG and not SANITIZED else 2
    load = subprocess.Popen([SERVER, "bench", "-socketPath", s.sock, "-agentAddress", "127.0.0.1:%d" % s.port, "-load", "renew", "-clients", str(agents),
                             "-for", "10m"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    w.children.append(load)

    def renewals(since=0):
        lines = re.findall(r"(?m)^.*method=RenewAgent .*status=success", s.log(since))
        return collections.Counter(re.search(r"caller_id=(\S+)", line)[1] for line in lines)
    for start in range(3):
        if start:
            s.kill()
            s.start()
        mark = s.mark()
        until("each agent renews", lambda: sum(n >= times for n in renewals(mark).values()) == agents, 100)
    check(load.poll() is None, "the agents have ended")
    load.kill()
    lines = s.log().splitlines()
    same("denials", [line for line in lines if "PermissionDenied" in line or "Unauthenticated" in line][:3], [])
    w.note = "%d agents renewed %d times" % (agents, sum(renewals().values()))


@test("spire-CVE-2021-27098")
def cve_2021_27098(w):
    """What an agent writes into its request gives it no other identity than its entry's."""
    s = w.server().start()
    me, my_id = w.attest(s, "a1")
    entry = create_entry(s, "mine", my_id, OWN_UID)
    until("the entry reaches the agent", lambda: s.call("Entry.GetAuthorizedEntries", who=me).get("entries"), 15)
    for n, wanted in enumerate(("spiffe://example.org/admin", "spiffe://example.org/spire/server", my_id)):
        key, out = "%s/r%d.key" % (w.dir, n), "%s/r%d.csr" % (w.dir, n)
        tool("openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key, "-outform", "DER", "-out", out, "-subj", "/CN=admin",
             "-addext", "subjectAltName=URI:%s,DNS:admin.example.org" % wanted, "-addext", "basicConstraints=critical,CA:TRUE", "-addext", "keyUsage=critical,keyCertSign")
        with open(out, "rb") as f:
            csr = base64.b64encode(f.read()).decode()
        result = s.call("SVID.BatchNewX509SVID", {"params": [{"entry_id": entry, "csr": csr}]}, me)["results"][0]
        text = tool("openssl", "x509", "-in", w.save_chain("r%d" % n, result["svid"]["cert_chain"]), "-noout", "-text")
        has("its certificate", text, "URI:spiffe://example.org/mine", "CA:FALSE")
        check(not re.search("admin|URI:%s\\b|Certificate Sign" % re.escape(wanted), text), text)


@test("spire-1.14.6-join-token-race", limit=180, slow=True)
def token_race(w):
    """Eight agents with one token, at three nodes at once: one gets in."""
    c = Cluster(w)
    csrs, rounds = [w.csr("k%d" % n)[0] for n in range(8)], 10 if LONG else 4

    def attest(job):
        n, token = job
        payload = base64.b64encode(token.encode()).decode()
        link = c.nodes[n % 3].link("tcp")
        answers, code, text, _ = link.call("Agent.AttestAgent", [{"params": {"data": {"type": "join_token", "payload": payload}, "params": {"csr": csrs[n]}}}])
        link.close()
        return code
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        for _ in range(rounds):
            token = c.nodes[0].cli("token", "generate").split(": ")[1].split()[0]
            codes = sorted(pool.map(attest, [(n, token) for n in range(8)]))
            same("who gets in", (codes.count(0), set(codes[1:])), (1, {INVALID}))
    c.settle()
    same("agents", [n.cli("agent", "count") for n in c.nodes], ["%d attested agents\n" % rounds] * 3)


@test("spire-1.14.3-ticket-resumption")
def ticket_resumption(w):
    """No session goes on without a look at the certificate: there is nothing to resume."""
    s = w.server().start()
    cert, key = w.attest(s, "a1")[0]
    for version in ("-tls1_2", "-tls1_3"):
        kept = w.dir + "/session" + version
        first = s_client(s.port, version, "-alpn", "h2", "-cert", cert, "-key", key, "-sess_out", kept)
        has("a session", first, "New, TLSv1")
        for _ in range(2 if os.path.exists(kept) else 0):
            again = s_client(s.port, version, "-alpn", "h2", "-sess_in", kept)
            check("Reused, TLS" not in again, "resumed with %s" % version)


@test("spire-1.14.2-http-challenge")
def http_challenge(w):
    """The attestor that fetches from where an agent says is not built in; without SPIRE's program a configuration with it does not start."""
    s = w.server(plugins='NodeAttestor "http_challenge" { plugin_data {} }').spawn()
    check(s.exit_code() != 0, "it runs")
    has("it says why", s.log(), "http_challenge")


@test("spire-1.12.3-jwt-without-exp")
def jwt_without_exp(w):
    """Every JWT-SVID ends, whatever lifetime is asked for, and not after its authority."""
    s = w.server().start()
    me, my_id = w.attest(s, "a1")
    entry = create_entry(s, "web", my_id, OWN_UID, more=("-jwtSVIDTTL", "2147483647"))
    until("the entry reaches the agent", lambda: s.call("Entry.GetAuthorizedEntries", who=me).get("entries"), 15)
    end = max(int(k["expires_at"]) for k in s.call("Bundle.GetBundle")["jwt_authorities"])
    tokens = [s.call("SVID.NewJWTSVID", {"entry_id": entry, "audience": ["a"]}, me)["svid"]["token"]]
    for ttl in (0, 1, 2147483647):
        tokens.append(s.call("SVID.MintJWTSVID", {"id": {"trust_domain": TD, "path": "/web"}, "audience": ["a"], "ttl": ttl})["svid"]["token"])
    for token in tokens:
        check(time.time() - 60 < claims(token).get("exp", 0) <= end, "exp of %s, the authority ends at %d" % (claims(token), end))


@test("spire-1.9.3-page-size")
def page_size(w):
    """A page of 2^31 costs what is on it."""
    s = w.server().start()
    create_entry(s, "web", "spiffe://example.org/x", OWN_UID)
    before = s.rss(peak=True)
    for method in ("Entry.ListEntries", "Agent.ListAgents", "Bundle.ListFederatedBundles", "TrustDomain.ListFederationRelationships"):
        for size in (2 ** 31 - 1, 10 ** 6):
            s.call(method, {"page_size": size})
    after = s.rss(peak=True)
    check(SANITIZED or after < before + (8 << 10), "memory grew from %d to %d KiB" % (before, after))


@test("spire-CVE-2023-44487", slow=True)
def cve_2023_44487(w):
    """Calls that are taken back as soon as they are made."""
    w.note = "the agent's slowest round: %.2f s" % beside(w, w.server().start(), ["rapid reset"])


@test("spire-CVE-2023-45288")
def cve_2023_45288(w):
    """Headers without an end."""
    w.note = "the agent's slowest round: %.2f s" % beside(w, w.server().start(), ["continuation"])


@test("spire-cure53-key-files")
def key_files(w):
    """Whatever the umask, no other user reads a key, or writes anything; and no connection that failed leaves a descriptor."""
    s = w.server()
    s.argv = ["sh", "-c", 'umask 0; exec "$@"', "sh"] + s.argv
    s.start()
    s.cli("localauthority", "x509", "prepare")
    for path, (mode, content) in tree(s.data).items():
        secret = content is not None and (b"PRIVATE KEY" in content or os.path.basename(path) == "keys.json")
        check(int(mode, 8) & (0o077 if secret else 0o027) == 0, "%s has mode %s" % (path, mode))
    before = s.descriptors()
    for n in range(150):
        with socket.create_connection(("127.0.0.1", s.port), 10) as c:
            c.sendall((b"\x16\x03\x01\x02\x00\x01\x00", b"GET / HTTP/1.1\r\n\r\n", b"")[n % 3])
    until("descriptors come back", lambda: s.descriptors() <= before + 1, 30)


# --- the table --------------------------------------------------------------
@test("threat-table")
def table(w):
    """tests/threats.md has its 55 threats, and each row names tests that exist."""
    with open(ROOT + "/tests/threats.md") as f:
        same("threats", [int(n) for n in re.findall(r"^\| (\d+) \|", f.read(), re.M)], list(range(1, 56)))
    status, said, err = run([ROOT + "/tests/tools/named"])
    same("tests/tools/named: " + said + err, status, 0)


@test("threat-keys-stay", limit=180, slow=True)
def keys_stay(w):
    """Of every private key of three nodes, nothing is in a state, a log, a snapshot or in what the servers say."""
    c = Cluster(w)
    until("each has an authority of its own", lambda: all(m["x509_authority"] for m in c.nodes[0].status()["members"]), 20)
    for n in c.nodes:
        n.cli("localauthority", "x509", "prepare")
    c.settle()
    c.nodes[1].cli("snapshot", "save", w.dir + "/state.snap")
    secrets = {}
    for n in c.nodes:
        n.stop()
        with open(n.data + "/keys.json") as f:
            found = {"%s of %s" % (name, n.name): base64.b64decode(key) for name, key in json.load(f)["keys"].items()}
        found["the peer key of " + n.name] = base64.b64decode("".join(line for line in open(n.data + "/node/peer.key").read().splitlines() if "-" not in line))
        for name, der in found.items():
            at = der.find(b"\x02\x01\x01\x04\x20")  # ECPrivateKey: version 1, the scalar
            check(at > 0, "%s is no P-256 key" % name)
            secrets[name] = der[at + 5:at + 37]
    check(len(secrets) >= 12, "keys: %s" % sorted(secrets))
    looked = 0
    for base, _, files in os.walk(w.dir):
        for name in files:
            if name in ("keys.json", "peer.key"):
                continue
            with open(os.path.join(base, name), "rb") as f:
                text = f.read().rstrip(b"\0") + bytes(32)  # a log segment ends in megabytes of zeros
            looked += 1
            for key, scalar in secrets.items():
                forms = scalar, scalar.hex().encode(), scalar.hex().upper().encode(), *(base64.b64encode(scalar[k:])[:36] for k in range(3))
                check(not any(form in text for form in forms), "%s is in %s" % (key, os.path.join(base, name)))
    w.note = "%d keys, %d files" % (len(secrets), looked)
