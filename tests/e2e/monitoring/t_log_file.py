# SPDX-License-Identifier: Apache-2.0
"""The log file and its audit chain: every edit fails verification, no untouched log does, and failures are reported."""
import contextlib
import glob
import gzip
import hashlib
import json
import os
import re
import resource
import shutil
import signal

from cluster import Cluster
from lib import OUR_AGENT, SERVER, answer, check, has, run, same, test, until
from log_pipe import LogPipe
from node_health import problems
from workload_attestors import token
from workloads import create, entry, joined

CHAIN = "  audit_log_enabled = true\n  audit_log_chain = true\n"
LINKS = re.compile(r'(?:,"chain":"| chain=)(\w{64})-(\w{64})"?')


def verify(*args):
    status, out, err = run([SERVER, "logger", "verify", "-output", "json", *args])
    return status, json.loads(out) if out else None, err


def passes(what, *args):
    status, result, err = verify(*args)
    same("%s: %s" % (what, err), status, 0)
    return result


def read(path):
    with open(path) as f:
        return f.read()


def strip(line):
    return LINKS.sub("", line)


def reseal(line, previous):
    """The record with a valid hash after `previous`, as somebody who knows the format can compute it."""
    own = hashlib.sha256((previous + hashlib.sha256(strip(line)[:-1].encode()).hexdigest()).encode()).hexdigest()
    return line.replace("-".join(LINKS.search(line).groups()), previous + "-" + own)


def logging_to(w, path, more=CHAIN, **options):
    return w.server(server='  log_file = "%s"\n%s' % (path, more), **options)


@test("log-audit-edits", slow=True)
def edits(w):
    """Each kind of edit fails, in both formats. An edit of the log's end needs a hash from elsewhere."""
    for form in "text", "json":
        path = "%s/%s.audit" % (w.dir, form)
        s = logging_to(w, path, CHAIN + '  log_format = "%s"' % form, name=form, home=form).start()
        for n in range(4):
            create(s, entry("e%d" % n))
        s.cli("logger", "set", "-level", "debug")
        s.cli("logger", "reset")
        s.stop()
        r = [line for line in read(path).splitlines(True) if LINKS.search(line)]
        link = [LINKS.search(line)[2] for line in r]
        forged = r[1].replace("/e1", "/evil")
        respelled = (" %s\n" % json.dumps(json.loads(strip(forged))) if form == "json" else
                     strip(forged).replace("API ", "API  ").replace("type=audit", 'type="audit"'))
        data, zeros = ["-dataDir", s.data], "0" * 64
        whole = passes("the untouched log", "-strict", "-after", zeros, "-contains", link[2], *data, path)
        same("records", whole["records"], 6)
        table = [
            ("the chain is stripped from all but the last", [strip(x) for x in r[:-1]] + r[-1:], [], ":1: "),
            ("the chain is stripped from the first", [strip(r[0])] + r[1:], [], "no chain field"),
            ("the chain is stripped from the last", r[:-1] + [strip(r[-1])], [], "no chain field"),
            ("the first is deleted", r[1:], [], "the beginning of the file is missing"),
            ("the first is deleted, with -after", r[1:], ["-after", zeros], "does not follow the expected link"),
            ("the first has another message", [r[0].replace("API accessed", "Hello")] + r[1:], [], "was modified"),
            ("the last has another message", r[:-1] + [r[-1].replace("API accessed", "Hello")], [], "was modified"),
            ("the level change is edited", r[:4] + [r[4].replace("debug", "error")] + r[5:], [], ":5: "),
            ("the level change is deleted", r[:4] + r[5:], [], "does not follow"),
            ("one is recomputed", [r[0], reseal(forged, link[0])] + r[2:], [], ":3: "),
            ("one is repeated", r[:2] + r[1:], [], ":3: "),
            ("the log is repeated", r + r, [], "a new chain begins here"),
            ("the first is moved to the end", r[1:] + r[:1], [], "a new chain begins here"),
            ("one without a chain is appended", r + [strip(forged)], [], ":7: "),
            ("a lookalike is inserted", r[:2] + [strip(forged).replace("API ", "API  ")] + r[2:], [], ":3: "),
            ("one is inserted in another spelling", r[:2] + [respelled] + r[2:], [], ":3: "),
            ("one is inserted behind other text", r[:2] + ["{}" + respelled] + r[2:], [], ":3: "),
            ("text follows the chain", r[:-1] + [r[-1][:-1] + " admin=true\n"], [], ":6: "),
            ("text precedes the records", ["Dec 26 n1 trefoil[7]: " + x for x in r], [], "journalctl -o cat"),
            ("the last is cut short", r[:-1] + [r[-1][:-20]], [], ":6: "),
            ("the last is deleted", r[:-1], data, "the last record that the server wrote is missing"),
            ("the last is deleted, with -contains", r[:-1], ["-contains", link[-1]], "truncated or rewritten"),
            ("a valid one is appended", r + [reseal(forged, link[-1])], data, "continues after the last record"),
            ("one without a chain is put first", [strip(forged)] + r, ["-strict"], "the log has gaps"),
        ]
        for what, lines, flags, why in table:
            status, _, err = verify(*flags, w.write("edited.log", "".join(lines)))
            same("%s: %s" % (form, what), status, 1)
            has("%s: %s" % (form, what), err, why)
        passes("a part, with -after", "-strict", "-after", link[1], w.write("part.log", "".join(r[2:])))
    while len(r) < 66000:  # more than the verifier remembers
        r.append(reseal('{"msg":"x","chain":"%s-%s"}\n' % (zeros, zeros), r[-1][-67:-3]))
    has("many valid ones are appended", verify(*data, w.write("edited.log", "".join(r)))[2], "continues after the last")


@test("log-audit-untouched", slow=True)
def untouched(w):
    """One log verifies after everything that can happen to its server, and in the forms in which people copy it."""
    path = w.dir + "/audit.log"

    def serve(settings, name, end="stop"):
        s = logging_to(w, path, settings).start()
        create(s, entry(name))
        s.cli("logger", "set", "-level", "debug")
        s.cli("logger", "reset")
        if end == "kill":  # a kill in the middle of a record leaves a gap: see log-audit-killed-in-a-write
            until("the last record is written", lambda: '"method":"ResetLogLevel"' in read(path), 10)
        getattr(s, end)()
        return s

    serve("  audit_log_enabled = true", "unchained")
    serve(CHAIN, "first")
    serve(CHAIN + '  log_format = "json"', "killed", "kill")
    for step, settings in enumerate(["  audit_log_enabled = true", "", CHAIN]):
        s = serve(settings, "step%d" % step)
        passes("after step %d" % step, "-dataDir", s.data, path)
    shutil.rmtree(s.data)
    with open(path, "a") as f:
        f.write('time="2026-01-01T00:00:00Z" level=info msg="A line that a crash has cu')
    serve(CHAIN, "new-data-dir")
    result = passes("with a new data directory", "-dataDir", s.data, path)
    same("gaps", [gap["text"].endswith("the chain was off") for gap in result["gaps"]], [True, True])
    text = read(path).encode()
    for what, data in [("gzip", gzip.compress(text)), ("CRLF", b"\xef\xbb\xbf" + text.replace(b"\n", b"\r\n")),
                       ("no final newline", text.rstrip()), ("NULs", text.replace(b"\ntime=", b"\n\0\0\0time="))]:
        same(what, passes(what, w.write("copy.log", data, "wb"))["records"], result["records"])
    has("a cut gzip file", verify(w.write("cut.gz", gzip.compress(text)[:-30], "wb"))[2], "is truncated")
    has("text after gzip", verify(w.write("more.gz", gzip.compress(text) + text, "wb"))[2], "other data follows")
    has("all but the new data directory's records are deleted",
        verify(w.write("end.log", text[text.index(b"has cu"):], "wb"))[2], "the beginning of the file is missing")


@test("log-audit-journal")
def journal(w):
    """journald splits a line after 48 KiB, which include the priority, and removes spaces from the end of each part."""
    zeros, size = "0" * 64, 48 << 10
    for spaces in 0, 1, 5:
        value = 'time="t" level=info msg="API accessed" hint="'.ljust(size - 3 - spaces, "x") + " " * spaces
        value += "y" * size
        line = "<6>" + reseal('%s" type=audit chain=%s-%s\n' % (value, zeros, zeros), zeros)
        text = "".join(line[at:at + size].rstrip() + "\n" for at in range(0, len(line), size))[3:]
        same("records", passes("%d spaces" % spaces, w.write("journal.log", text))["records"], 1)
        same("an edit", verify(w.write("journal.log", text.replace("y", "z", 1)))[0], 1)


@test("log-audit-killed-in-a-write")
def killed_in_a_write(w):
    """SIGKILL arrives while the write of a record is blocked. A single server's status reports the blocked write."""
    pipe = LogPipe(w, "server")
    s = w.server(server=pipe.setting + CHAIN).start()
    s.cli("logger", "set", "-level", "error")
    create(s, entry("written"))
    until("the record is written", lambda: "/written" in pipe.read(), 10)
    pipe.fill()
    create(s, entry("blocked"))
    until("status reports it", lambda: "log_stalled" in s.cli("status", "-output", "json"), 20)
    s.kill()
    passes("before the restart", "-dataDir", s.data, w.write("audit.log", pipe.read()))
    create(s.start(), entry("after"))
    s.stop()
    result = passes("after the restart", "-dataDir", s.data, w.write("audit.log", pipe.read()))
    same("gaps", [gap["text"] for gap in result["gaps"]],
         ["the server was killed before it had written the previous record"])


@test("log-write-fails", slow=True)
def write_fails(w):
    """The log cannot grow, and later cannot be created again. The node serves on, reports both, and recovers."""
    path = w.dir + "/audit.log"
    with open(path, "w") as f:
        f.truncate(200 << 20)  # a limit on file sizes then affects only the log
    node = Cluster(w, 1, server='  log_file = "%s"\n%s' % (path, CHAIN), metrics=True).nodes[0]

    def tail(name=path):
        with open(name) as f:
            f.seek(200 << 20)
            return f.read()

    def reported(why):
        until("status reports it", lambda: ("log_failing", node.name) in problems(node), 20)
        has("status", node.cli("cluster", "status"), why)
        same("the metric", node.gauges("trefoil_log_failing"), [1])

    def recovered(name):
        attempts = iter(range(1000))

        def works():
            create(node, entry("%s%d" % (name, next(attempts))))
            return node.gauges("trefoil_log_failing") == [0]
        until("the log works again", works, 20)
        until("status is clean", lambda: ("log_failing", node.name) not in problems(node), 20)

    create(node, entry("before"))
    until("the record is written", lambda: "/before" in tail(), 10)
    resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (os.path.getsize(path) + 10, -1))
    for n in range(10):
        create(node, entry("lost%d" % n))
    reported("file too large")
    until("the loss is counted", lambda: 10 in node.gauges("trefoil_log_dropped_total"), 10)
    has("standard error", node.log(), "cannot write the log: write %s: file too large" % path)
    resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (-1, -1))
    recovered("after")
    has("the next record", next(line for line in tail().splitlines() if "/after0" in line), " records_lost=10 ")

    os.rename(path, path + ".1")
    os.mkdir(path)
    os.kill(node.pid, signal.SIGUSR2)
    reported("is a directory")
    until("standard error has it", lambda: "cannot write the log: open %s: is a directory" % path in node.log(), 10)
    create(node, entry("in-the-old-file"))
    os.rmdir(path)
    recovered("reopened")
    node.stop()
    result = passes("both files", "-dataDir", node.data, w.write("old.log", tail(path + ".1")), path)
    same("lost records", result["lost_records"], 10)
    passes("the new file alone", path)


@test("log-file-deleted")
def file_deleted(w):
    """A log file that is deleted without a signal is created again."""
    path = w.dir + "/own.log"
    s = logging_to(w, path).start()
    os.unlink(path)
    until("the file is back", lambda: s.cli("entry", "count") and os.path.exists(path), 20)


@test("log-closed-streams")
def closed_streams(w):
    """No other descriptor takes the place of a closed standard stream, where it would receive the log."""
    s = w.server().start()
    a = w.agent(s, binary=OUR_AGENT)
    a.argv = ["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh"] + a.argv + ["-allowDump"]
    a.start(token(s))
    same("the streams", [os.readlink("/proc/%d/fd/%d" % (a.pid, fd)) for fd in range(3)], ["/dev/null"] * 3)
    same("the exit status", a.stop(), 0)


@test("log-rotation", slow=True)
def rotation(w):
    """Rotation under load loses no record, keeps max_files, and deletes nothing else."""
    path = w.dir + "/server.log"
    others = [w.write(name, "") for name in ("server-notes.log", "server-2020-01-01T00-00-00.000.log.gz")]
    old = w.write("server-2020-01-01T00-00-00.000.log", "")

    def files():
        return sorted(glob.glob(w.dir + "/server-2*.log")) + [path]

    s = logging_to(w, path, CHAIN + "log_file_rotation { max_size_mb = 1 max_files = 0 max_age_days = 30 }",
                   name="rotating").start()
    for batch in range(8):
        with contextlib.closing(s.link()) as link:
            entries = [entry("%d-%d-%s" % (batch, n, "x" * 1500)) for n in range(200)]
            answer(link.call("Entry.BatchCreateEntry", [{"entries": entries}]))
    s.stop()
    check(len(files()) >= 4 and old not in files(), "the files are %s" % files())
    check(all(os.path.getsize(name) <= 1 << 20 for name in files()), "a file exceeds max_size_mb")
    same("records", passes("all files", "-strict", "-dataDir", s.data, *files())["records"], 1600)
    same("a file is left out", verify(files()[0], *files()[2:])[0], 1)

    newest = w.write("server-2999-01-01T00-00-00.000.log", "")  # as after a clock that was ahead
    s = logging_to(w, path, CHAIN + "log_file_rotation { max_files = 2 }", name="rotating").start()
    os.chmod(path, 0o600)
    os.kill(s.pid, signal.SIGUSR2)
    wanted = [newest, newest.replace(".000.", ".001."), path]
    until("SIGUSR2 rotates the file", lambda: files() == wanted, 10)
    check(all(map(os.path.exists, others)), "another file was deleted")
    create(s, entry("last"))
    s.stop()
    same("the new file's mode", os.stat(path).st_mode & 0o777, 0o600)
    check(passes("the remaining files", "-dataDir", s.data, *files())["begins_elsewhere"], "the chain is complete")

    agent = joined(w, s.start(), agent='log_file = "%s/agent-own"\nlog_file_rotation {}' % w.dir)
    os.kill(agent.pid, signal.SIGUSR2)
    until("the agent rotates its file", lambda: glob.glob(w.dir + "/agent-own-2*"), 10)

    for block, why in [("log_file_rotation {}", "log_file_rotation requires log_file"),
                       ('log_file = "%s"\nlog_file_rotation { max_files = -1 }' % path, "max_files must not be")]:
        status, _, err = run([SERVER, "validate", "-config", w.server("bad", server=block).conf])
        same(why, (status, why in err), (1, True))
