# SPDX-License-Identifier: Apache-2.0
"""No command prints other people's control characters, in any format."""
import json
import os
import re
import tarfile

from apply_files import ID, PARTNER, bundle_of, entries_file, entry
from lib import OUR_AGENT, OWN_UID, SERVER, check, has, run, same, test
from terminal import Terminal

TEXT = "MARK\x1b]0;t\x07\r\x08\x7f\x9b31m\u202e\u2066\u061c"
CONTROL = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")
PLAIN, JSON, TABLE = [[]], [[], ["-output", "json"]], [[], ["-output", "json"], ["-output", "table"]]


def set_key_id(server, key_id):
    bundle = json.loads(bundle_of(server))
    bundle["keys"][-1]["kid"] = key_id
    server.cli("bundle", "set", "-id", "spiffe://" + PARTNER, "-format", "spiffe", stdin=json.dumps(bundle))


@test("control-characters", slow=True)
def control_characters(w):
    s = w.server(server='log_format = "json" audit_log_enabled = true').start()
    stored = TEXT + "\nFORGED"
    set_key_id(s, stored)
    key = s.call("Bundle.GetBundle")["jwt_authorities"][0]
    s.call("Bundle.AppendBundle", {"jwt_authorities": [{**key, "key_id": stored}]})
    entries = entries_file(w, "a.json", [entry("web", [OWN_UID], hint=stored, federates_with=["spiffe://" + PARTNER]),
                                         entry("odd", ["unix:user:" + stored])])
    change = json.loads(s.cli("apply", "-f", entries, "-set", "a", "-output", "json"))["history_change"]
    token = s.cli("token", "generate", "-spiffeID", ID + "/node").split()[1]
    agent = w.agent(s, binary=OUR_AGENT).start(token)
    values = dict(text=TEXT, entries=entries, change=change, id=ID, named=w.write(TEXT + ".json", "{"),
                  invalid=entries_file(w, "b.json", [entry("a", dns_names=[stored], **{stored: 1})]))
    server, api, offline = (SERVER, "-socketPath", s.sock), (OUR_AGENT, "-socketPath", agent.sock), (SERVER,)
    rows = [
        (server, "bundle list -format spiffe", JSON), (server, "bundle show -format spiffe", JSON),
        (server, "ca list", JSON), (server, "ca rotate -dry-run -foreign", JSON),
        (server, "entry show", TABLE), (server, "export entries", PLAIN), (server, "explain -spiffeID {id}/odd", JSON),
        (server, "entry create -data {entries}", JSON), (server, "entry create -data {invalid}", JSON),
        (server, "entry create -data {named}", JSON), (server, "entry delete -entryID {text}", JSON),
        (server, "diff -set b -f {entries}", JSON), (server, "diff -set b -f {invalid}", JSON),
        (server, "diff -set b -f {named}", JSON), (server, "history show {change}", JSON),
        (server, "history undo {change} -dry-run", JSON), (server, "role show -name {text}", JSON),
        (server, "settings set {text}=1", JSON), (server, "status -{text}", PLAIN),
        (server, "snapshot restore {named}", JSON), (offline, "snapshot inspect {named}", JSON),
        (offline, "logger verify {named}.1", JSON), (offline, "validate -config {named}", JSON),
        (offline, "run -config {named}", PLAIN), (offline, "cluster recover -dataDir {named} -dry-run", JSON),
        (api, "api fetch x509", JSON), (api, "api fetch jwt -audience a", JSON),
        ((OUR_AGENT,), "validate -config {named}", PLAIN), ((OUR_AGENT,), "run -config {named}", PLAIN),
    ]
    failures = []
    for (program, *flags), line, forms in rows:
        words = [word.format(**values) for word in line.split()]
        shown = "".join("".join(run([program, *words, *flags, *form])[1:]) for form in forms)
        if "MARK" not in shown or CONTROL.search(shown) or "\nFORGED" in shown:
            failures.append("%s: %r" % (line, shown[:400]))
    check(not failures, "\n".join(failures))
    on_terminal = Terminal(s, "bundle", "list", "-format", "spiffe").lasting_text()
    for what, shown in ("the log", s.log()), ("a terminal", on_terminal):
        has(what, shown, "MARK")
        same("control characters in " + what, CONTROL.findall(shown.replace("\r\n", "\n")), [])
    has("invalid UTF-8", run([SERVER, "validate", "-config", w.dir + "/a\udc9b\udce2\udc80b"])[2], r"a\x9b\xe2\x80b")

    # Eleven bytes are repeated, so the output's buffers end at each position inside a character.
    long_text = "\u202e\xe9\x9b\U0001f600" * 10000
    set_key_id(s, long_text)
    shown = s.cli("bundle", "list", "-id", "spiffe://" + PARTNER, "-format", "spiffe")
    check(not CONTROL.search(shown) and json.loads(shown)["keys"][-1]["kid"] == long_text, "a long key ID differs")


@test("control-characters-support-bundle")
def support_bundle(w):
    """The newlines of indented JSON stay, also after a character that is not ASCII."""
    s = w.server(home="donn\xe9es").start()
    for path in w.dir, os.path.dirname(s.sock), s.sock:  # the bundle names a socket that all users can open
        os.chmod(path, 0o777 if path == s.sock else 0o755)
    s.cli("doctor", "-supportBundle", w.dir + "/support.tar.gz", code=None)
    with tarfile.open(w.dir + "/support.tar.gz") as archive:
        documents = [json.load(archive.extractfile(file)) for file in archive if file.name.endswith(".json")]
    has("the JSON files", str(documents), "donn\xe9es")
