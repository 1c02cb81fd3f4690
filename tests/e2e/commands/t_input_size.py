# SPDX-License-Identifier: Apache-2.0
"""Huge, endless and wrong inputs, under limits on memory, CPU time and the size of written files."""
import gzip
import json
import os
import tarfile

from lib import AGENT, CONFIG, OUR_AGENT, SANITIZED, SERVER, TD, run, same, test

MIB = 1 << 20
FEDERATION = "federation create -trustDomain b.test -bundleEndpointURL https://127.0.0.1:1 -bundleEndpointProfile "

# In these tables, @ stands for the input.
CLIENTS = [
    "diff -set a -f @", "entry create -data @", "entry delete -file @",
    "bundle set -id spiffe://b.test -path @", "bundle set -id spiffe://b.test -format spiffe -path @",
    "federation create -data @", FEDERATION + "https_web -trustDomainBundlePath @", "snapshot restore @ -yes",
]
COMMANDS = [
    "snapshot inspect @", "snapshot inspect good.snap -identity @", "snapshot inspect good.snap -keys @",
    "snapshot restore @ -dataDir restored -as n1", "validate -config @", "login @",
    "import spire -check -config plain.conf -dump @", "entry count -server 127.0.0.1:1 -svid @ -key @ -bundle @",
]
SERVER_KEYS = [
    {"server": 'initial_entries = "@"'},
    {"plugins": 'UpstreamAuthority "disk" { plugin_data { cert_file_path = "@" key_file_path = "@" } }'},
    {"plugins": 'NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "@" } }'},
    {"plugins": 'NodeAttestor "x509pop" { plugin_data_file = "@" }'},
    {"plugins": 'NodeAttestor "k8s_psat" { plugin_data { clusters = { c = { service_account_allow_list = ["a:b"] '
                'kube_config_file = "@" } } } }'},
]
AGENT_KEYS = ['trust_bundle_path = "@"', 'trust_bundle_path = "@" trust_bundle_format = "spiffe"']


def server_config(w, name, **parts):
    values = dict(port=0, dir=w.dir + "/new", data=w.dir + "/new/data", server="", plugins="", top="")
    return w.write(name, CONFIG % {**values, **parts})


def agent_config(w, keys):
    return w.write("agent.conf", AGENT.replace("insecure_bootstrap = true", "") % dict(
        dir=w.dir + "/agent", td=TD, address="127.0.0.1", port=1, sock=w.dir + "/agent.sock", agent=keys,
        attestor="join_token", attestor_data="", plugins="", top=""))


def problem(w, argv, phrase, feed="true", cpu_s=20):
    """Runs a program on the output of `feed`. Returns a list, which is empty if it refused with the phrase."""
    limits = "" if SANITIZED else "ulimit -v %d; ulimit -t %d;" % (160 << 10, cpu_s)
    status, out, err = run(["sh", "-c", 'cd "$0"; ulimit -c 0; ulimit -f 8192; %s (%s) 2>/dev/null | "$@"'
                            % (limits, feed), w.dir, *argv], env={**os.environ, "HOME": w.dir})
    refused = status == 1 or (status == 0 and argv[1] == "validate")  # some files only draw a warning
    return [] if refused and phrase in out + err else ["%s: status %d: %s" % (argv[1:], status, (out + err)[-250:])]


def compressed(w, name, head, unit, mib):
    return w.write(name, gzip.compress(head) + gzip.compress(unit * (MIB // len(unit))) * mib, "wb")


def readers(w, s, path):
    for command in CLIENTS:
        yield [SERVER, *command.replace("@", path).split(), "-socketPath", s.sock]
    for command in COMMANDS:
        yield [SERVER, *command.replace("@", path).split()]
    for i, parts in enumerate(SERVER_KEYS):
        parts = {block: text.replace("@", path) for block, text in parts.items()}
        yield [SERVER, "validate", "-config", server_config(w, "keys%d.conf" % i, **parts)]
    for keys in AGENT_KEYS:
        yield [OUR_AGENT, "validate", "-config", agent_config(w, keys.replace("@", path))]
    yield [OUR_AGENT, "validate", "-config", path]
    yield [OUR_AGENT, "validate", "-config", w.write("empty.conf", "agent {} plugins {}"), "-joinTokenFile", path]


@test("input-size", limit=300, slow=True)
def size(w):
    """Each reader refuses each input, and names it."""
    s = w.server().start()
    s.cli("snapshot", "save", w.dir + "/good.snap")
    server_config(w, "plain.conf")
    sparse = w.write("sparse", "\0\1")
    os.truncate(sparse, 1 << 40)
    os.mkdir(w.dir + "/folder")
    inputs = [sparse, w.dir + "/folder"]
    if not SANITIZED:  # sanitizers do not work with a memory limit
        inputs += ["/dev/stdin", compressed(w, "log.gz", b"", b"level=info msg=" + b"x" * 200 + b"\n", 2000),
                   compressed(w, "numbers.json.gz", b'{"items": [', b"1,", 8)]
    feed = """printf '{"items": ['; yes '"%s",'""" % ("x" * 1000)
    problems = [p for path in inputs for argv in readers(w, s, path) for p in problem(w, argv, path, feed)]
    diff = [SERVER, "diff", "-socketPath", s.sock, "-set", "a", "-f"]
    problems += problem(w, diff + [sparse], "is larger than 1073741824 bytes")
    problems += problem(w, diff + ["/dev/zero"], "/dev/zero: the file is binary data")
    problems += problem(w, [SERVER, "logger", "verify", sparse], sparse)
    if not SANITIZED:
        problems += problem(w, diff + [compressed(w, "a.yaml.gz", b"", b"- a\n", 10)], "a.yaml.gz is too large")
        many = w.write("many.json", json.dumps({"federationRelationships": [{}] * 1500000}))
        problems += problem(w, [SERVER, "federation", "create", "-socketPath", s.sock, "-data", many], many)
        problems += problem(w, diff + [entries_file(w, *map(entry, range(180000)))], "too large for the available")
    same("the problems", "\n".join(problems), "")


@test("input-size-snapshots")
def snapshots(w):
    """What cannot become a snapshot is not copied to the temporary folder."""
    s = w.server().start()
    s.cli("apply", "-set", "a", "-f", entries_file(w, *(entry(i, hint="h" * 1000) for i in range(600))))
    s.cli("snapshot", "save", w.dir + "/good.snap")
    with open(w.dir + "/good.snap", "rb") as f:
        good = f.read()
    member = tarfile.TarInfo("state.snap")
    member.size = 200 * MIB
    inspect = [SERVER, "snapshot", "inspect"]
    for head, cause in ((b"", "not a snapshot file"), (member.tobuf(), "not a snapshot file"),
                        (good[:300000], "damaged"), (good, "damaged: unexpected data follows")):
        same(cause, problem(w, inspect + [compressed(w, "f.gz", head, b"text\n", 200)], "f.gz' is " + cause), [])
    same("a device", problem(w, inspect + ["/dev/zero"], "'/dev/zero' is not a snapshot file"), [])
    same("a pipe", problem(w, inspect + ["-"], "'/dev/stdin' is not a snapshot file", "yes"), [])
    same("a good file", run(inspect + [compressed(w, "f.gz", good, b" ", 0)])[0], 0)


def entry(i=0, **more):
    return {"spiffe_id": "spiffe://%s/w%d" % (TD, i), "parent_id": "spiffe://%s/node" % TD,
            "selectors": [{"type": "a", "value": "b"}], **more}


def entries_file(w, *entries):
    return w.write("entries.json", json.dumps({"entries": entries}))


@test("input-many-mistakes", slow=True)
def many_mistakes(w):
    """The CPU limit is about ten times what linear work needs, and far below what quadratic work needs."""
    s = w.server().start()
    n, problems = 200000, []
    for fields, phrase in (({"selectors": [{"value": "b"}] * n}, "%d mistakes" % n),
                           ({"selectors": [{"type": "a", "value": " b"}] * n, "spiffe_id": ""}, "%d more" % (n - 50)),
                           ({"dns_names": ["%d.." % i for i in range(n)]}, "%d mistakes" % n),
                           ({"dns_names": ["a b"] * n}, "%d mistakes" % (n - 1)),
                           ({"federates_with": ["A"] * n}, "%d mistakes" % n)):
        problems += problem(w, [SERVER, "diff", "-socketPath", s.sock, "-set", "a", "-f",
                                entries_file(w, entry(**fields))], phrase, cpu_s=4)
    clusters = 'NodeAttestor "k8s_psat" { plugin_data { clusters { %s } } }'
    for parts, phrase in (({"server": 'admin_ids=["a"]\n' * 60000}, "admin ID"),
                          ({"plugins": clusters % "".join("k%x{}" % i for i in range(130000))}, "k8s_psat"),
                          ({"top": 'backup "%s" { %s }' % ("a" * 500000, "k=1\n" * 10000)}, "unknown")):
        problems += problem(w, [SERVER, "validate", "-config", server_config(w, "a.conf", **parts)], phrase, cpu_s=4)
    same("the problems", "\n".join(problems), "")
