# SPDX-License-Identifier: Apache-2.0
"""A configuration or a data directory that cannot work: SPIRE's text or one in its form, exit status 1, nothing written, and soon."""
import os, re, socket

from cluster import Cluster
from lib import *
from node_probes import page

SOON = 8  # seconds


def refused(w, s, *phrases, argv=None, by_validate=True):
    """Starts a server that must refuse to start: what it prints has the phrases, and its data directory is as before. `validate` says the same."""
    before = tree(s.data) if os.path.exists(s.data) else None
    if not argv:
        status, out, err = run([SERVER, "validate", "-config", s.conf], seconds=SOON)
        same("validate: " + out + err, status, 1 if by_validate else 0)
        for p in phrases if by_validate else ():
            check(re.search(p, out + err), lambda: "validate: no match for %r in:\n%s%s" % (p, out[-2000:], err[-2000:]))
    status, out, err = run(argv or s.argv, seconds=SOON)
    same("exit status", (status, out[-600:] + err[-600:]), (1, out[-600:] + err[-600:]))
    check(not re.search(r"(?i)panic|assert|sanitizer", out + err), lambda: "it broke down: %s%s" % (out[-2000:], err[-2000:]))
    for p in phrases:
        check(re.search(p, out + err), lambda: "no match for %r in:\n%s%s" % (p, out[-2000:], err[-2000:]))
    after = tree(s.data) if os.path.exists(s.data) else None
    check(after == before or before is None and not after,
          lambda: "something was written: %s" % sorted(k for k in after if (before or {}).get(k) != after[k]))


def with_line(w, name, line=None, plugin="", top="", replace=None):
    s = w.server(name, server=line or "", plugins=plugin, top=top)
    if replace:
        text = open(s.conf).read()
        check(replace[0] in text, "the sample has " + replace[0])
        w.write(name + ".conf", text.replace(*replace))
    return s


@test("config-unknown-key")
def unknown_key(w):
    refused(w, with_line(w, "a", "  bogus_key = 1"), r'level=error msg="Unknown configuration detected" keys=bogus_key section=server',
            r'(?m)(^|: )unknown configuration detected: the key "server.bogus_key" \(line \d+\)$')
    refused(w, with_line(w, "b", "  bogus_b = 1\n  bogus_a = 2"), r'keys="bogus_a,bogus_b" section=server')
    refused(w, with_line(w, "c", top="nonsense {}"), r"keys=nonsense section=top-level")


@test("config-wrong-type")
def wrong_type(w):
    refused(w, with_line(w, "a", replace=('bind_port = "', 'bind_port = "x')), r'unable to decode configuration at ".*a\.conf": .*(invalid syntax|expected a number)')
    refused(w, with_line(w, "b", '  admin_ids = "spiffe://example.org/a"'), r'unable to decode configuration at ".*b\.conf": .*(7:15|slice|expected a list)')
    refused(w, with_line(w, "c", '  audit_log_enabled = "maybe"'), r"audit_log_enabled")
    refused(w, with_line(w, "d", '  ca_ttl = "5x"'), r'could not parse default CA ttl "5x"')
    refused(w, with_line(w, "e", replace=('log_level = "DEBUG"', 'log_level = "LOUD"')), r'could not start logger: not a valid logrus Level: "LOUD"')
    refused(w, with_line(w, "f", replace=('trust_domain = "example.org"', 'trust_domain = "Not A Domain"')), r"could not parse trust_domain")
    refused(w, with_line(w, "g", replace=('trust_domain = "example.org"', "")), r"trust_domain must be configured")
    refused(w, with_line(w, "h", "  default_x509_svid_ttl = [ 1 ]"), r"default_x509_svid_ttl|unable to decode")


@test("config-missing-file")
def missing_file(w):
    s = w.server()
    refused(w, s, r"could not find config file .*/absent\.conf: please use the -config flag", argv=[SERVER, "run", "-config", w.dir + "/absent.conf"])
    refused(w, s, r'unable to read configuration at ".*": .*is a directory', argv=[SERVER, "run", "-config", w.dir])
    refused(w, s, r"flag provided but not defined: -nonsense", argv=[SERVER, "run", "-nonsense"])


@test("config-plugins")
def plugins(w):
    refused(w, with_line(w, "a", plugin='KeyManager "memory" { plugin_data {} }'), r"KeyManager.*constraint not satisfied: expected exactly 1 but got 2")
    refused(w, with_line(w, "b", plugin='NodeAttestor "nonsense" { plugin_data {} }'), r"nonsense")
    for name, path, phrase in (("c", "/absent/ca.pem", "/absent/ca.pem: no such file or directory"),
                               ("d", w.write("ca.pem", "no certificate\n"), "unable to load trust bundle")):
        s = with_line(w, name, plugin='NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % path)
        status, out, err = run([SERVER, "validate", "-config", s.conf])
        same("validate: " + err, (status, phrase in err), (1, True))
        has("the log", s.start().log(), "A feature stays off", phrase)
        s.stop()
    refused(w, with_line(w, "e", plugin='Nonsense "x" { plugin_data {} }'), r'unsupported plugin type|Nonsense')


@test("config-refused-keys")
def refused_keys(w):
    """Keys that would change trust or access are no warning as long as they are not built."""
    refused(w, with_line(w, "a", plugin='UpstreamAuthority "disk" { plugin_data { cert_file_path = "/absent/c.pem" key_file_path = "/absent/k.pem" } }'),
            r"UpstreamAuthority|/absent/")
    refused(w, with_line(w, "b", '  experimental { auth_opa_policy_engine { local { rego_path = "/absent/p.rego" policy_data_path = "/absent/d.json" } } }'),
            r"auth_opa_policy_engine|/absent/")


@test("config-hostile")
def hostile(w):
    """Deep nesting, NUL, 10 MB: an error that names line and column or that it is too large, without a crash and soon."""
    for name, text in (("blocks", b"server " + b"{ a " * 100000), ("lists", b"server {\n a = " + b"[" * 100000), ("nul", b'server {\n  data_dir = "a\0b"\n}\n'),
                       ("bytes", b"\xfd\xfe" * 5000), ("long", b"server {\n  x = \"" + b"y" * 10_000_000 + b"\"\n}\n"),
                       ("many", b"server {\n" + b"  x { y = 1 }\n" * 700_000 + b"}\n"), ("open", b"server {\n  x = <<EOF\n" + b"y\n" * 5_000_000)):
        path = w.write(name + ".conf", text, "wb")
        s = w.server(name + "-x")
        refused(w, s,
                r'unable to (decode|read) configuration at ".*/%s\.conf": .*(\d+:\d+|is larger than \d+ bytes)'
                % name, argv=[SERVER, "run", "-config", path])
        refused(w, s, r"\d+:\d+|is larger than", argv=[SERVER, "validate", "-config", path])


@test("config-port-in-use")
def port_in_use(w):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        s = w.server(port=taken.getsockname()[1])
        # A server may be running with this very configuration: `validate` does not mind.
        refused(w, s, r"listen tcp 127\.0\.0\.1:%d: bind: address already in use" % s.port, by_validate=False)
    s.start().serves()  # nothing has to be mended by hand


@test("config-unreadable-key", slow=True)
def unreadable_key(w):
    s = w.server().start()
    bundle = s.cli("bundle", "show", "-output", "json")
    s.stop()
    path = s.data + "/keys.json"
    good = open(path, "rb").read()
    for bad in (b"garbage", b"", good[:len(good) // 2], good.replace(b'": "', b'": "AAAA', 1), b"\0" * len(good)):
        w.write("data/keys.json", bad, "wb")
        refused(w, s, r"(?i)key")
    w.write("data/keys.json", good, "wb")
    os.chmod(path, 0o666)
    for argv in (s.argv, [SERVER, "validate", "-config", s.conf]):
        status, out, err = run(argv, seconds=SOON)
        same("a file for everybody: " + err, status, 1)
        has("why", out + err, "is world-writable")
    os.unlink(path)
    os.mkdir(path)
    refused(w, s, r"keys\.json.*is a directory")
    os.rmdir(path)
    w.write("data/keys.json", good, "wb")
    s.start().serves()
    same("the bundle with the good key again", s.cli("bundle", "show", "-output", "json"), bundle)


@test("config-data-dir")
def data_dir(w):
    w.write("file", "x")
    refused(w, w.server("a", data=w.dir + "/file"), r"/file")
    s = w.server()
    s.sock = w.dir + "/" + "s" * 120
    w.write("server.conf", open(s.conf).read().replace(w.dir + "/api.sock", s.sock))
    refused(w, s, r"s{100}.*(invalid argument|too long|longer than \d+ characters)")
    for name, path in (("b", w.dir + "/file"), ("c", w.dir + "/file/api.sock")):
        s = w.server(name)
        w.write(name + ".conf", open(s.conf).read().replace(w.dir + "/api.sock", path))
        status, out, err = run([SERVER, "validate", "-config", s.conf])
        same("validate with the socket at %s: %s" % (path, err), status, 1)
        same("run", run(s.argv, seconds=SOON)[0], 1)
    s = w.server("d")
    w.write("d.conf", open(s.conf).read().replace(s.data + "/keys.json", w.dir + "/absent/keys.json"))
    status, out, err = run([SERVER, "validate", "-config", s.conf])
    same("validate with keys in a folder that nobody makes: " + err, status, 1)
    same("run", run(s.argv, seconds=SOON)[0], 1)


@test("config-ports", slow=True)
def ports(w):
    """Two listeners at one port, and an address that this machine does not have."""
    health = 'health_checks { listener_enabled = true bind_address = "%s" bind_port = "%d" }'
    endpoint = '  federation { bundle_endpoint { address = "127.0.0.1" port = %d } }'
    port = free_port()
    for name, more in (("a", dict(top=health % ("127.0.0.1", port))), ("c", dict(top=health % ("0.0.0.0", port))),
                       ("d", dict(server=endpoint % port)), ("e", dict(top=health % ("192.0.2.1", free_port()))),
                       ("f", dict(top=health % ("127.0.0.1", port + 1) + "\ntelemetry { Prometheus { host = \"127.0.0.1\" port = %d } }" % (port + 1)))):
        s = w.server(name, port=port, data="%s/data-%s" % (w.dir, name), **more)
        status, out, err = run([SERVER, "validate", "-config", s.conf])
        same("validate %s: %s" % (name, err), status, 1)
        has("why", err, "cannot listen on 192.0.2.1" if name == "e" else "must differ from")
        same("run " + name, run(s.argv, seconds=SOON)[0], 1)
    s = w.server("g", port=port, top=health % ("localhost", port) + "\ntelemetry { Prometheus { host = \"127.0.0.1\" port = %d } }" % port).start()
    status, out, err = run([SERVER, "validate", "-config", s.conf])  # while it runs
    same("validate: " + err, status, 0)
    has("a warning", out + err, "Metrics will not be available")


@test("config-two-processes")
def two_processes(w):
    s = w.server().start()
    create_entry(s, "web", "spiffe://example.org/node", OWN_UID)
    second = w.server("second", data=s.data)
    w.write("second.conf", open(second.conf).read().replace("api.sock", "second.sock"))
    status, out, err = run(second.argv, seconds=SOON)
    same("exit status of the second", status, 1)
    has("what it says", out + err, s.data)
    # With the very same configuration, too: the socket of the first stays.
    status, out, err = run(s.argv, seconds=SOON)
    same("exit status of the second", status, 1)
    s.serves()
    create_entry(s, "more", "spiffe://example.org/node", OWN_UID)
    s.kill()
    s.start().serves()
    same("entries", s.call("Entry.CountEntries"), {"count": 2})


@test("config-broken-state", slow=True)
def broken_state(w):
    s = w.server().start()
    create_entry(s, "web", "spiffe://example.org/node", OWN_UID)
    s.stop()
    found = [n for n in ("state.db", "datastore.sqlite3") if os.path.exists("%s/%s" % (s.data, n))]
    check(found, "the state is where it should be: %s" % os.listdir(s.data))
    path = "%s/%s" % (s.data, found[0])
    good = open(path, "rb").read()
    for bad, plain in ((b"garbage " * 1000, True), (b"\0" * 8192, True), (good[:100] + b"\xff" * 3996 + good[4096:], False)):
        w.write("data/" + found[0], bad, "wb")
        refused(w, s, re.escape(found[0]), by_validate=plain)  # it does not read the state as a start does: a server may be writing it
    w.write("data/" + found[0], good, "wb")
    s.start().serves()
    same("entries", s.call("Entry.CountEntries"), {"count": 1})


@test("config-other-trust-domain")
def other_trust_domain(w):
    s = w.server().start()
    create_entry(s, "web", "spiffe://example.org/node", OWN_UID)
    s.stop()
    good = open(s.conf).read()
    w.write("server.conf", good.replace('trust_domain = "example.org"', 'trust_domain = "other.org"'))
    before = tree(s.data)
    for argv in (s.argv, [SERVER, "validate", "-config", s.conf]):
        status, out, err = run(argv, seconds=SOON)
        same("exit status", status, 1)
        has("what it says", out + err, "example.org", "other.org")
        before = before if argv is s.argv else same("the data", tree(s.data), before)
    w.write("server.conf", good)
    s.start().serves()


@test("config-cluster-left-out", limit=90, slow=True)
def cluster_left_out(w):
    """Data of a cluster, and a configuration without its block."""
    c = Cluster(w, 2)
    for node in reversed(c.nodes):
        node.stop()
    node = c.nodes[0]
    good = open(node.conf).read()
    for text, status in ((good, 0), (re.sub(r"(?s)\ncluster \{.*?\n?\}", "", good), 1)):
        w.write(os.path.basename(node.conf), text)
        check(("cluster {" in text) != status, "the block is %s" % ("there", "gone")[status])
        found, out, err = run([SERVER, "validate", "-config", node.conf])
        same("validate: " + err, found, status)
        for argv in ([SERVER, "validate", "-config", node.conf], [SERVER, "run", "-config", node.conf]) if status else ():
            found, out, err = run(argv, seconds=SOON)
            same("exit status", found, 1)
            has("why", out + err, "the data directory belongs to a cluster of 2 members")


@test("config-sample")
def sample(w):
    """deploy/server.conf is a configuration, and one that starts."""
    status, out, err = run([SERVER, "validate", "-config", ROOT + "/deploy/server.conf"])
    same("validate", (status, out), (0, "SPIRE server configuration file is valid.\n"))
    same("what it says beside", err.splitlines(), ['KeyManager "disk": built in', 'NodeAttestor "join_token": built in'])
    text = open(ROOT + "/deploy/server.conf").read()
    s = w.server("sample")
    ports = {'"8081"': '"%d"' % s.port, '"8080"': '"%d"' % free_port(), "port = 9988": "port = %d" % free_port(), '"0.0.0.0"': '"127.0.0.1"',
             "/run/trefoil/": w.dir + "/", "/var/lib/trefoil": s.data}
    for old, new in ports.items():
        check(old in text, "the sample has " + old)
        text = text.replace(old, new)
    w.write("sample.conf", text)
    s.start().serves()
    w.write("sample.conf", text.replace("plugins {", 'plugins { BundlePublisher "aws_s3" { plugin_data { bucket = "b" } }'))
    same("validate judges what is in the plugins", run([SERVER, "validate", "-config", s.conf])[0], 1)


@test("config-naming")
def naming(w):
    """naming {}: nothing without the block, a word beside the answer, a refusal."""
    form = "spiffe://example.org"
    s = w.server(top='naming { mode = "warn" }').start()
    has("of the trust domain", s.log(),
        'level=warning msg="Name violates the naming policy" key=server.trust_domain')
    good = ("-spiffeID", form + "/ns/a/sa/b", "-parentID", form + "/node", "-selector", "k8s:ns:a", "-selector", "k8s:sa:b")
    bad = ("-spiffeID", form + "/service-a", "-parentID", form + "/node", "-selector", "k8s:sa:service-a")
    same("as it should be", s.cli("entry", "create", *good, code=None)[2], "")
    status, out, err = s.cli("entry", "create", *bad, code=None)
    same("as it is: made", (status, "Entry ID" in out), (0, True))
    has("and told", err, 'Warning: naming: path "/service-a" matches none of /ns/{namespace}/sa/{service-account}')
    s.stop()
    text = open(s.conf).read().replace('mode = "warn"', 'mode = "enforce"')
    w.write("server.conf", text)
    for argv in (s.argv, [SERVER, "validate", "-config", s.conf]):
        status, out, err = run(argv, seconds=SOON)
        same("exit status", status, 1)
        has("what it says", out + err, "naming: server.trust_domain: trust domain", "is not of the form {environment}.{organization}.{tld}")
    strict = w.server("strict", home="strict", top='naming { mode = "enforce" environments = ["prod"] }')
    w.write("strict.conf", open(strict.conf).read().replace('"example.org"', '"prod.example.org"'))
    strict.start()
    form = "spiffe://prod.example.org"
    status, out, err = strict.cli("entry", "create", "-spiffeID", form + "/service-a", "-parentID", form + "/node", "-selector", "a:b", code=None)
    same("exit status", status, 1)
    has("refused", out + err, 'InvalidArgument', 'failed to create entry: naming: path', '/service-a')


@test("config-no-jwt", limit=90, slow=True)
def no_jwt(w):
    """disable_jwt_svids, also on a server that has had JWT-SVIDs: none are given out, no keys are made, the rest works."""
    health = free_port()
    old = w.server("old", home="old").start()
    old.cli("jwt", "mint", "-spiffeID", "spiffe://example.org/a", "-audience", "x")
    old.stop()
    for home, keys in ("new", 0), ("old", 1):
        s = w.server(home, home=home, server="disable_jwt_svids = true",
                     top='health_checks { listener_enabled = true bind_port = "%d" }' % health).start()
        until("it is ready", lambda: (page(health, "/ready") or [0])[0] == 200, 20)
        same("JWT keys", len(s.call("Bundle.GetBundle").get("jwt_authorities", [])), keys)  # a token that is out there can be checked until it ends
        for words in ["jwt", "mint", "-spiffeID", "spiffe://example.org/a", "-audience", "x"], ["localauthority", "jwt", "show"], ["localauthority", "jwt", "prepare"]:
            status, _, err = s.cli(*words, code=None)
            same("exit status", status, 1)
            has("why", err, "JWT functionality is disabled")
        s.cli("x509", "mint", "-spiffeID", "spiffe://example.org/a")
        s.stop()


@test("config-agent-id-as-selector", limit=60, slow=True)
def agent_id_as_selector(w):
    """agent_spiffe_id_as_selector: an alias can mean one node, whatever attested it."""
    for on in True, False:
        s = w.server("on-%s" % on, home="on-%s" % on, server="experimental { agent_spiffe_id_as_selector = %s }" % str(on).lower()).start()
        who, id = w.attest(s, "agent")
        s.cli("entry", "create", "-node", "-spiffeID", "spiffe://example.org/here", "-selector", "spiffe_id:" + id)
        create_entry(s, "web", "spiffe://example.org/here", OWN_UID)
        entries = answer(s.link(who).call("Entry.GetAuthorizedEntries", [{}]), "GetAuthorizedEntries").get("entries", [])
        same("entries of the agent", [e["spiffe_id"]["path"] for e in entries], ["/web"] if on else [])
        s.stop()
