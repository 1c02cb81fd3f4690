# SPDX-License-Identifier: Apache-2.0
"""Scripts: a missing answer is no consent, and a failure has the same exit code in each output format."""
import json
import os
import shlex

from apply_files import ID, apply, bundle_of, relationship, related, stored
from history import recording
from lib import SERVER, create_entry, has, run, same, test


def state(s):
    return stored(s), related(s), s.cli("bundle", "list", "-output", "json")


def refuses(s, words, *phrases, binary=SERVER):
    before = state(s)
    status, _, err = s.cli(*words, code=None, binary=binary, any_ca=False)
    same("the exit code and the state after " + shlex.join(words), (status, state(s)), (1, before))
    has(shlex.join(words), err, *phrases)


@test("consent-without-terminal")
def without_terminal(w):
    s, other = recording(w.server().start()), w.server("other", home="other").start()
    s.cli("snapshot", "save", w.dir + "/own.snap")
    other.cli("snapshot", "save", w.dir + "/other.snap")
    own_ca = w.write("own.json", bundle_of(s))
    partner = ("-trustDomain", "b.test", "-bundleEndpointURL", "https://127.0.0.1:1/", "-bundleEndpointProfile",
               "https_web", "-trustDomainBundlePath", own_ca)
    create_entry(s, "first", ID + "/node", "a:b")
    for words in (["history", "undo", "-since", "1"],
                  ["federation", "create", *partner], ["federation", "update", *partner],
                  ["bundle", "set", "-id", "c.test", "-path", own_ca],
                  ["apply", "-set", "a", "-f", w.write("d.yaml", relationship("d.test", bundle=bundle_of(s)))],
                  ["snapshot", "restore", w.dir + "/own.snap"], ["snapshot", "restore", w.dir + "/other.snap"]):
        for output in [], ["-output", "json"]:
            refuses(s, words + output, "not a terminal", "pass -yes")
        s.cli(*words, "-yes")


@test("consent-slips")
def slips(w):
    s = w.server().start()
    web = create_entry(s, "web", ID + "/node", "a:b")
    ids = w.write("ids.json", json.dumps({"ids": [web]}))
    refuses(s, ["entry", "delete", "-file", ids, "-entryID", "other"], "not both")
    env = {**os.environ, "TREFOIL_SOCKET": s.sock}
    for flag in "-server", "-socketPath", "-instance":
        status, _, err = run([SERVER, "entry", "delete", "/web", flag, ""], env=env)
        same("an empty " + flag, (status, list(stored(s))), (1, [web]))
        has("an empty " + flag, err, flag + " is empty")
    for flag in "-sql", "-to":
        status, _, err = run([SERVER, "export", "spire", "-config", s.conf, flag, ""])
        has("an empty " + flag, "%d %s" % (status, err), "1 ", flag + " is empty; check")

    spire = w.dir + "/spire-server"
    os.symlink(SERVER, spire)
    create = "entry", "create", "-parentID", ID + "/node", "-spiffeID", ID + "/new", "-selector", "a:b"
    for words, phrase in (([*create, "-admin", "false"], "write -admin=false"),
                          ([*create, "-downstream", "no"], "write -downstream=false"),
                          ([*create, "c:d"], "drop a value of -selector"),
                          ([*create, "-admin", "true", "-selector", "c:d"], "drop a value of -selector"),
                          ([*create, "-hint", "two", "words", "-entryExpiry", "5"], "drop a value of -entryExpiry"),
                          ([*create, "-hint", "a", "\u2013selector", "c:d"], "drop a value of -selector"),
                          (["agent", "purge", "-expiredFor", "1h", "now", "-dryRun"], "drop a value of -dryRun")):
        refuses(s, words, phrase, binary=spire)
    status, _, err = s.cli(*create, "-hint", "two", "words", "-admin", code=None, binary=spire)
    same("a line that grants less", (status, sum(e.get("admin", False) for e in stored(s).values())), (0, 0))
    has("its warning", err, 'ignoring the unexpected argument "words"')


@test("consent-exit-codes")
def exit_codes(w):
    s = w.server().start()
    apply(s, w.write("b.yaml", relationship("b.test")))
    s.cli("bundle", "set", "-id", "c.test", "-format", "spiffe", stdin='{"keys": []}')
    fields = "-parentID", ID + "/node", "-spiffeID", ID + "/web", "-selector", "a:b"
    s.cli("entry", "create", *fields, "-federatesWith", "c.test")
    endpoint = "-bundleEndpointURL", "https://127.0.0.1:1/", "-bundleEndpointProfile", "https_web"
    os.symlink(SERVER, w.dir + "/spire-server")
    for words in (["entry", "create", *fields], ["entry", "create", *fields, "-dns", "a..b"],
                  ["entry", "update", "-entryID", "missing", *fields], ["entry", "delete", "-entryID", "missing"],
                  ["entry", "delete", "-file", w.write("ids.json", '{"ids": ["missing"]}')],
                  ["bundle", "set", "-id", ID, "-format", "spiffe", "-path", w.write("own.json", bundle_of(s))],
                  ["bundle", "delete", "-id", "spiffe://c.test"],
                  ["federation", "create", "-trustDomain", "b.test", *endpoint],
                  ["federation", "update", "-trustDomain", "missing.test", *endpoint],
                  ["federation", "delete", "-id", "missing.test"]):
        s.cli(*words, code=1)
        of_spire = s.cli(*words, "-output", "json", binary=w.dir + "/spire-server")
        status, out, err = s.cli(*words, "-output", "json", code=None)
        same(shlex.join(words), (status, out), (1, of_spire))
        has(shlex.join(words), err, "Error: failed to")
