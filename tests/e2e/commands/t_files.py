# SPDX-License-Identifier: Apache-2.0
"""What users write and what they read: files of entries, configurations, the log, texts on a terminal."""
import json

from cluster import *
from lib import *


def entry(n, **more):
    return dict({"spiffe_id": "spiffe://%s/w/%d" % (TD, n), "parent_id": "spiffe://%s/host" % TD,
                 "selectors": [{"type": "unix", "value": "uid:%d" % n}]}, **more)


@test("files-audit-at-any-level")
def audit_at_any_level(w):
    """Who may set the log's level does not hide anything by it."""
    s = w.server(server="  audit_log_enabled = true")
    w.write("server.conf", open(s.conf).read().replace('"DEBUG"', '"WARN"'))
    s.start()
    has("the log", s.log(), "Audit records are written regardless of log_level")
    s.cli("logger", "set", "-level", "panic")
    s.cli("entry", "create", "-admin", "-spiffeID", "spiffe://%s/adm" % TD, "-parentID", "spiffe://%s/host" % TD, "-selector", "a:b")
    s.cli("logger", "reset")
    lines = s.log().splitlines()
    for what, number, phrases in (("changes of the level", 2, ["Log level changed"]), ("records", 2, ["type=audit", "service=Logger"]),
                                  ("entries made", 1, ["type=audit", "method=BatchCreateEntry", "/adm"])):
        same(what, len([line for line in lines if all(p in line for p in phrases)]), number)
    has("the log", s.log(), "new_log_level=panic", "old_log_level=warning")


@test("files-level-on-record")
def level_on_record(w):
    """Also where there is no audit log."""
    s = w.server().start()
    s.cli("logger", "set", "-level", "error")
    has("the log", s.log(), 'msg="Log level changed"', "new_log_level=error old_log_level=debug", "caller_uid=%d" % os.getuid())


def make(w, s, n, name="many.json", **more):
    return w.write(name, json.dumps({"entries": [entry(i, **more) for i in range(n)]}))


def after_first_part(w, command):
    """Starts a command and returns when the server has done its first part. The command then blocks on a full pipe."""
    child = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0)
    w.children.append(child)
    return child, child.stdout.read(1)


@test("files-many-entries", limit=240, soak=True)
def many_entries(w):
    """More than one message holds; a kill in the middle, and again."""
    s = w.server().start()
    path = make(w, s, 12000, hint="h" * 300)  # more than 4 MiB on the wire, too
    command = [SERVER, "entry", "create", "-data", path, "-socketPath", s.sock]
    first, _ = after_first_part(w, command)
    first.kill()
    first.wait()
    there = s.call("Entry.CountEntries")["count"]
    check(0 < there < 12000, "it was killed in the middle: %d" % there)
    status, out, err = run(command, seconds=200)
    same("exit status", status, 1)  # as for one entry that is there already
    same("made now", out.count("Entry ID"), 12000 - there)
    same("named as there", (err.count("Failed to create the following entry (code: AlreadyExists"), err.count("/w/0\n")), (there, 1))
    has("standard error", err, "Error: failed to create one or more entries")
    same("entries", s.cli("entry", "count"), "12000 registration entries\n")

    ids = [e["id"] for e in json.loads(s.cli("entry", "show", "-output", "json"))["entries"]]
    w.write("update.json", json.dumps({"entries": [entry(i, entry_id=ids[i], hint="new") for i in range(12000)]}))
    results = json.loads(s.cli("entry", "update", "-data", w.dir + "/update.json", "-output", "json"))["results"]
    same("updated", [len(results), {r["entry"]["hint"] for r in results}], [12000, {"new"}])
    out = s.cli("entry", "delete", "-file", "-", stdin=json.dumps({"ids": ids}))
    has("standard output", out, "\n\n\nDeleted 12000 entries successfully")
    same("entries", s.cli("entry", "count"), "0 registration entries\n")


@test("files-progress", slow=True)
def progress(w):
    """On a terminal one sees how far it is; anywhere else the output is as ever."""
    s = w.server().start()
    main, sub = os.openpty()
    child = subprocess.Popen([SERVER, "entry", "create", "-data", make(w, s, 12000), "-socketPath", s.sock], stdout=subprocess.DEVNULL, stderr=sub)
    same("exit status", child.wait(), 0)
    os.close(sub)
    has("the terminal", os.read(main, 1 << 20).decode(), "\r5000 of 12000 entries", "\r10000 of 12000 entries")
    w.write("more.json", json.dumps({"entries": [entry(i) for i in range(12000, 18000)]}))
    same("without a terminal", run([SERVER, "entry", "create", "-data", w.dir + "/more.json", "-socketPath", s.sock])[::2], (0, ""))


@test("files-half-done", limit=60, slow=True)
def half_done(w):
    """The server goes in the middle: the text tells which entries it was about, and that the command can be given again."""
    s = w.server().start()
    command = [SERVER, "entry", "create", "-data", make(w, s, 6000), "-output", "json", "-socketPath", s.sock]
    child, begun = after_first_part(w, command)
    s.kill()
    out, err = child.communicate()
    same("exit status", child.returncode, 1)
    has("standard error", err.decode(), "Error: failed at entries 5001 ", " of 6000: ",
        "run the command again")
    same("results of the first part", len(json.loads(begun + out)["results"]), 5000)


@test("files-in-vain")
def in_vain(w):
    """Each note names its key and its entries. A lost value refuses the file, and other notes are warnings."""
    s = w.server().start()
    w.write("odd.json", json.dumps({"entries": [entry(1, expires_at=4102444800), entry(2, ttl=60), entry(3, x509SvidTtl=60, expires_at=1),
                                                entry(4, bogus=1), dict(entry(5), selectors=[{"type": "unix", "value": " uid:1"}])]}))
    status, out, err = s.cli("entry", "create", "-data", w.dir + "/odd.json", code=None)
    same("result", (status, out.count("Entry ID")), (1, 0))
    same("standard error", err.splitlines(), [
        'Mistake: unknown key "expires_at" (did you mean "entryExpiry"?): '
        'entries 1 (spiffe://example.org/w/1), 3 (spiffe://example.org/w/3)',
        'Mistake: unknown key "ttl" (did you mean "x509_svid_ttl"?): entry 2 (spiffe://example.org/w/2)',
        'Mistake: unknown key "x509SvidTtl" (did you mean "x509_svid_ttl"?): '
        'entry 3 (spiffe://example.org/w/3)',
        'Mistake: unknown key "bogus": entry 4 (spiffe://example.org/w/4)',
        'Warning: selector "unix: uid:1" has leading or trailing whitespace, which must match exactly: '
        'entry 5 (spiffe://example.org/w/5)',
        "Error: %s/odd.json has mistakes; nothing was changed" % w.dir])
    w.write("bare.json", json.dumps(entry(6)))
    status, out, err = s.cli("entry", "create", "-data", w.dir + "/bare.json", code=None)
    same("a bare entry", (status, out, err.splitlines()[0]),
         (1, "", 'Mistake: nothing to do: the file must have the form {"entries": [ ... ]}'))
    w.write("latin.json", json.dumps({"entries": [entry(7, hint="caf\xe9")]}, ensure_ascii=False).encode("latin-1"), "wb")
    status, out, err = s.cli("entry", "create", "-data", w.dir + "/latin.json", code=None)
    has("Latin-1", err, '"hint" contains invalid UTF-8')


@test("files-in-vain-federation")
def in_vain_federation(w):
    """The same for relationships."""
    s = w.server().start()
    one = {"trustDomain": "a.test", "bundleEndpointURL": "https://127.0.0.1:1/", "bundleEndpointProfile": "https_web", "bogus": 1, "trust_domain_bundle": "x"}
    w.write("f.json", json.dumps({"federationRelationships": [dict(one, trustDomain="b.test", bogus=1), one]}))
    status, out, err = s.cli("federation", "create", "-data", w.dir + "/f.json", code=None)
    same("result", (status, out.count("Trust domain ")), (1, 0))
    same("standard error", err.splitlines(),
         ['Mistake: unknown key "bogus": relationships 1 (b.test), 2 (a.test)',
          'Mistake: unknown key "trust_domain_bundle" (did you mean "trustDomainBundle"?): '
          'relationships 1 (b.test), 2 (a.test)',
          "Error: %s/f.json has mistakes; nothing was changed" % w.dir])
    w.write("bare.json", json.dumps(one))
    status, out, err = s.cli("federation", "create", "-data", w.dir + "/bare.json", code=None)
    same("a bare one", (status, err.splitlines()[0]),
         (1, 'Mistake: nothing to do: the file must have the form {"federationRelationships": [ ... ]}'))


@test("files-from-windows")
def from_windows(w):
    """Files with a byte-order mark, everywhere; UTF-16."""
    mark = b"\xef\xbb\xbf"
    s = w.server()
    text = open(s.conf, "rb").read()
    w.write("server.conf", mark + text, "wb")
    s.start()
    w.write("entries.json", mark + json.dumps({"entries": [entry(1)]}).encode(), "wb")
    has("entries", s.cli("entry", "create", "-data", w.dir + "/entries.json"), "/w/1")
    w.write("bundle.json", mark + s.cli("bundle", "show", "-format", "spiffe").encode(), "wb")
    w.write("bundle.pem", mark + s.cli("bundle", "show").encode(), "wb")
    for form in "spiffe", "pem":
        s.cli("bundle", "set", "-id", "spiffe://%s.org" % form, "-format", form, "-path", "%s/bundle.%s" % (w.dir, form.replace("spiffe", "json")))
    w.write("wide.conf", text.decode().encode("utf-16"), "wb")
    status, _, err = run([SERVER, "validate", "-config", w.dir + "/wide.conf"])
    same("UTF-16 is read: " + err, status, 0)


@test("files-terminal")
def terminal(w):
    """What an agent says of itself cannot write on an admin's terminal."""
    s = w.server().start()
    who, agent_id = w.attest(s, "a")
    link = s.link(who)
    for version, code in (("1.14.0-dev+\xe9", 0), ("1.13.3\n\nSPIFFE ID         : spiffe://example.org/spire/agent/x", 3), ("\x1b[31m", 3), ("\x9b31m", 3),
                          ("\u202e", 3)):
        same("PostStatus %r" % version, link.call("Agent.PostStatus", [{"agent_version": version}])[1], code)
    link.close()
    has("agent list", s.cli("agent", "list"), "1.14.0-dev+\xe9")
    hint = "a\n\x1b]0;title\x07\x9b\u202eb"
    w.write("e.json", json.dumps({"entries": [entry(1, hint=hint)]}))
    for out in s.cli("entry", "create", "-data", w.dir + "/e.json"), s.cli("entry", "show"):
        has("the entry", out, "Hint             : a\\n\\x1b]0;title\\a\\u009b\\u202eb\n")
    out = s.cli("entry", "show", "-output", "json")
    check(not re.search("[\x00-\x09\x0b-\x1f\x7f-\x9f\u202e]", out), "controls in JSON")
    same("JSON means the same", json.loads(out)["entries"][0]["hint"], hint)


@test("files-join-token")
def join_token(w):
    """The token of a cluster is not for those who list processes."""
    c = Cluster(w, 1)
    token = c.nodes[0].token()
    joiner = c.add("-join", token)
    with open("/proc/%d/cmdline" % joiner.pid) as f:
        shown = f.read()
    has("arguments", shown, "-join\0****")
    check(token not in shown, "the token is shown")


def check_hardening(program):
    elf = tool("readelf", "-hldnW", "--dyn-syms", program)
    has(program, elf, "GNU_RELRO", "__stack_chk_fail", "__memcpy_chk", "__snprintf_chk")
    check(re.search(r"FLAGS_1.*NOW.*PIE", elf) and "TEXTREL" not in elf, program + " lacks BIND_NOW or PIE")
    check(re.search(r"GNU_STACK.* RW ", elf) and " RWE " not in elf, program + " has writable code")
    check("SHSTK" not in elf, program + " promises shadow stacks, which base/stack.c does not switch")
    if "X86-64" not in elf:
        return
    with open(program, "rb") as f:
        probe = re.search(rb"\x48\x81\xec\x00\x10\x00\x00(\x80\x0c|\x48\x83\x0c|\x48\xc7\x04)\x24", f.read())
    check(probe, program + " does not touch each page of a large stack frame")  # sub $4096,%rsp; write to (%rsp)
    code = tool("objdump", "-d", "--no-show-raw-insn", "--disassemble=main", program)
    check("<main>:" in code and "endbr64" not in code, program + " marks branch targets, which Linux does not check")


@test("files-binary")
def binary(w):
    """What the compiler and the linker were asked for is in the binary; what it is linked with is listed."""
    if SANITIZED:
        raise Skip("the sanitizers have flags of their own")
    links = tool("readelf", "-dW", SERVER)
    listed = open(ROOT + "/THIRD-PARTY.md").read()
    for name in re.findall(r"NEEDED.*\[(lib[a-z]+)", links):
        has("THIRD-PARTY.md", listed, name)
    if "LLVM_PROFILE_FILE" in os.environ:  # the build for coverage is not hardened
        return
    check_hardening(SERVER)
    check_hardening(OUR_AGENT)
    with open(SERVER, "rb") as f:
        # Only at the start of a string: with a clone in /trefoil, "/run/trefoil" must not match.
        folder = rb"\0%s(\0|/src/|/build/)" % re.escape(ROOT.encode())
        check(not re.search(folder, f.read()), "the folder of the sources is in the binary")


@test("files-unit")
def unit(w):
    """The systemd unit: what it says is known to systemd, a start that fails is tried again without end, the host's own name can be looked up."""
    text = open(ROOT + "/deploy/trefoil.service").read()
    heads = {part.split("]")[0]: part.splitlines() for part in text.split("\n[")[1:]}
    has("[Unit]", heads["Unit"], "StartLimitIntervalSec=0")
    has("[Service]", heads["Service"], "Restart=always", "LimitCORE=0")
    families = next(line for line in heads["Service"] if line.startswith("RestrictAddressFamilies="))
    same("address families", sorted(re.split("[ =]", families)[1:]), ["AF_INET", "AF_INET6", "AF_NETLINK", "AF_UNIX"])
    if shutil.which("systemd-analyze"):
        path = w.write("trefoil.service", text.replace("/usr/local/bin/trefoil", SERVER))
        same("systemd-analyze verify", run(["systemd-analyze", "verify", path]), (0, "", ""))


@test("files-openssl-configuration", limit=30, slow=True)
def openssl_configuration(w):
    """One that activates another provider, and so not the default one, is named as what is wrong."""
    path = w.write("openssl.cnf", "openssl_conf = o\n[o]\nproviders = p\n[p]\nbase = b\n[b]\nactivate = 1\n")
    s = w.server(env={"OPENSSL_CONF": path}).spawn()
    same("exit status", s.exit_code(), 1)
    has("the log", s.log(), "level=fatal", "OpenSSL does not provide SHA-256", "OPENSSL_CONF")
    s.env = {}
    s.start().serves()
