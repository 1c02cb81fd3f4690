# SPDX-License-Identifier: Apache-2.0
"""Records of the audit log that hold on to each other: what is changed, missing or put in is found."""
import json, shutil, time

import workloads
from lib import *

RECORD = '"API accessed"'
RECORD_WAIT_S = 0.5  # the longest time that a response waits for its record: LAG_MS in src/base/log_queue.c


def verify(path, *flags):
    status, out, err = run([SERVER, "logger", "verify", *flags, "-output", "json", path])
    return status, json.loads(out) if out else None, err


def make(s, name):
    """One call, and so one record. The CLI would also read the entry's parents."""
    workloads.create(s, workloads.entry(name))


@test("audit-chain", limit=180)
def chain(w):
    """Over a stop and a kill the log is whole; with any record changed, gone, moved or put in it is not, and the place is named."""
    for form in "text", "json":
        s = w.server(form, home=form, server='  audit_log_enabled = true\n  audit_log_chain = true\n  log_format = "%s"' % form)
        for end in s.stop, s.kill, s.stop:
            s.start()
            for n in range(2):
                began, before = time.monotonic(), s.log().count(RECORD)
                make(s, "e%d" % before)
                if time.monotonic() - began >= RECORD_WAIT_S:
                    until("the late record is written", lambda: s.log().count(RECORD) > before, 10)
            end()
        data = ("-dataDir", s.data)
        status, told, err = verify(s.path, *data)
        same("the whole log: " + err, (status, told["broken"], told["begins_elsewhere"], told["before_the_chain"]), (0, [], False, 0))
        lines = s.log().splitlines(True)
        at = [n for n, line in enumerate(lines) if RECORD in line]
        same("records", (told["records"], len(at)), (6, 6))
        revisions = [int(re.search(r'state_revision"?[=:]"?(\d+)', lines[n])[1]) for n in at]
        same("each change has its revision", sorted(set(revisions)), revisions)

        def judged(what, changed, *flags):
            status, told, err = verify(w.write("changed.log", "".join(changed)), *flags)
            return status, told and [b["line"] - 1 for b in told["broken"]], err
        second, last = at[1], at[-1]
        for n in at:
            changed = lines[n].replace("spiffe://%s/e" % TD, "spiffe://%s/f" % TD)
            check(changed != lines[n], "nothing was changed")
            found = judged("changed", lines[:n] + [changed] + lines[n + 1:])
            same("record %d changed" % n, found[:2], (1, [n]))
        same("one is gone", judged("gone", lines[:second] + lines[second + 1:])[:2], (1, [at[2] - 1]))
        same("two have changed places", judged("moved", lines[:second] + [lines[at[2]]] + lines[second + 1:at[2]] + [lines[second]] + lines[at[2] + 1:])[0], 1)
        bare = re.sub(r'(,"chain":"[\w-]+"| chain=[\w-]+)', "", lines[second])
        same("one was put in", judged("put in", lines[:last] + [bare] + lines[last:])[:2], (1, [last]))
        same("the end is gone", judged("end", lines[:last])[:2], (0, []))
        status, _, err = judged("end", lines[:last], *data)
        same("the end is gone, and the data directory is there", status, 1)
        has("why", err, "the last record that the server wrote is missing")
        same("other lines do not count", judged("others", [lines[n] for n in at])[:2], (0, []))
        rest = verify(w.write("rest.log", "".join(lines[second:])), *data)[:2]
        same("a log that was rotated", (rest[0], rest[1]["begins_elsewhere"], rest[1]["records"]), (0, True, 5))
    shutil.copy(s.path, w.dir + "/copy.log")
    status, out, _ = run([SERVER, "logger", "verify", w.dir + "/copy.log"])
    has("as text", out, "Records          : 6\n", "Last link        : ")
    same("exit status", status, 0)


@test("audit-chain-off")
def off(w):
    """Without the option the records are SPIRE's, and there is nothing to verify."""
    s = w.server(server="  audit_log_enabled = true").start()
    make(s, "e")
    s.stop()
    check(RECORD in s.log() and "chain=" not in s.log() and "state_revision" not in s.log(), "the record has other fields")
    status, _, err = verify(s.path)
    same("exit status", status, 1)
    has("why", err, "audit_log_chain")
