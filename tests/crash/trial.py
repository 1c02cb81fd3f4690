# SPDX-License-Identifier: Apache-2.0
"""One life of a server with a fault at one point (points.c), and the judgement of it: it has ended by itself or answered with an error, it starts again from
what is there, and what was acknowledged is there once."""
import collections, json, os, re, shutil, signal, subprocess, time, uuid

import cluster, lib
from cluster import entries
from lib import SANITIZED, TD, Fail, check, same, until

LIBRARY = os.path.join(lib.ROOT, "build/tests/points%s.so" % ("" if SANITIZED else "-memory"))
SMALL = {"TREFOIL_SET": "log.segment=262144,log.trailing=8,state.checkpoint=16"}  # a few changes fill a segment, move the state to its file, cut the log
WAIT = 20  # seconds for a start, or its end


def preloaded():
    if not SANITIZED:
        return LIBRARY
    runtime = subprocess.run(["cc", "-print-file-name=libasan.so"], capture_output=True, text=True, check=True).stdout.strip()
    return "%s:%s" % (os.path.realpath(runtime), LIBRARY)  # the sanitizer's has to be the first


class Trial(lib.World):
    """point: "CALL NAME NUMBER HOW"; None: nothing fails, and all points are noted."""

    def __init__(self, point=None):
        super().__init__()
        self.point, self.begins_at = point, 0
        self.trace, self.fired = self.dir + "/trace", self.dir + "/fired"
        self.acknowledged, self.asked, self.tried = {}, set(), None  # paths: ids; all paths that were asked for; who has the fault

    # --- what another life has left
    def leave(self, folder):
        shutil.copytree(self.dir, folder, ignore=lambda _, names: [n for n in names if n.endswith(".sock")])
        with open(folder + "/asked", "w") as f:
            json.dump([self.acknowledged, sorted(self.asked)], f)
        return folder

    def take(self, folder):
        shutil.copytree(folder, self.dir, dirs_exist_ok=True)
        with open(folder + "/asked") as f:
            self.acknowledged, asked = json.load(f)
        self.asked = set(asked)

    def points(self):
        """-> [(what, the how manieth time)] since from_here. SQLite's own statements are parts of others."""
        if not os.path.exists(self.trace):
            return []
        seen, out, at = collections.Counter(), [], 0
        with open(self.trace) as f:
            for line in f:
                what = line.strip()
                seen[what] += 1
                if at >= self.begins_at and "sqlite_master" not in what:
                    out.append((what, seen[what]))
                at += len(line)
        return out

    # --- servers
    def server(self):
        return super().server(env=SMALL)

    def node(self, name):
        return cluster.Node(self, name, env=SMALL)

    def faults(self, folder):
        env = {"LD_PRELOAD": preloaded(), "CRASH_DIR": folder, "CRASH_FIRED": self.fired}
        return dict(env, **({"CRASH_POINT": self.point} if self.point else {"CRASH_TRACE": self.trace}))

    def wait(self, condition):
        """Whether it came true."""
        end = time.monotonic() + WAIT * lib.SLOW
        while not condition() and time.monotonic() < end:
            time.sleep(0.02)
        return condition()

    def begin(self, server, *flags):
        """It starts with the fault, and serves or ends."""
        usual, self.tried = server.env, server
        server.env = dict(usual, **self.faults(server.data))
        server.spawn(*flags)
        server.env = usual
        check(self.wait(lambda: server.listens() or not server.alive()), lambda: "it neither serves nor ends\n" + server.log()[-3000:])

    def from_here(self):
        """What was done up to now is another scenario's."""
        if os.path.exists(self.trace):
            self.begins_at = os.path.getsize(self.trace)

    # --- what is asked of it
    def call(self, server, method, request):
        """-> its results; None: an error, or no answer"""
        try:
            link = server.link(timeout=20)
            answers, code, _, _ = link.call(method, [request])
            link.close()
            return answers[0]["results"] if code == 0 else None
        except (OSError, ValueError, IndexError):
            return None

    def create(self, server, n, size=10):
        for _ in range(n):
            path = "/w/%s" % uuid.uuid4()
            self.asked.add(path)
            done = self.call(server, "Entry.BatchCreateEntry", {"entries": [{
                "spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": "/node"},
                "selectors": [{"type": "a", "value": "b" * size}]}]})
            if done and done[0]["status"].get("code", 0) == 0:
                self.acknowledged[path] = [done[0]["entry"]["id"], ""]
            elif not server.alive():
                break

    def change(self, server):
        """One entry gets a hint, another one goes."""
        if len(self.acknowledged) < 2:
            return
        first, second = sorted(self.acknowledged)[:2]
        kept = self.acknowledged.pop(first)
        done = self.call(server, "Entry.BatchUpdateEntry", {"entries": [{"id": kept[0], "hint": "h"}], "input_mask": {"hint": True}})
        if done and done[0]["status"].get("code", 0) == 0:
            self.acknowledged[first] = [kept[0], "h"]
        gone = self.acknowledged.pop(second)
        done = self.call(server, "Entry.BatchDeleteEntry", {"ids": [gone[0]]})
        if done and done[0]["status"].get("code", 0) == 0:
            self.asked.discard(second)

    def ask(self, server, *words):
        """A command of the CLI -> what it prints; "": it failed, and says why"""
        status, out, err = server.cli(*words, code=None)
        check(status == 0 or err.strip(), lambda: "%s: exit status %d without a word" % (" ".join(words), status))
        return out if status == 0 else ""

    def command(self, server, *words):
        """A command that works on the server's files, with the fault; then once more, if it has not done its work."""
        done = lib.run([lib.SERVER, *words], env=dict(os.environ, **SMALL, **self.faults(server.data)))
        self.judge_end(*done)
        if done[0] != 0:
            again = lib.run([lib.SERVER, *words], env=dict(os.environ, **SMALL))
            done_already = "already" in again[2]  # the fault came after that; the next start shows it
            check(again[0] == 0 or done_already, lambda: "%s, done again: exit status %d\n%s\nthe first time: %d\n%s" % (" ".join(words[:2]), again[0], again[2], done[0], done[2]))

    # --- the judgement
    def has_fired(self):
        """-> None: it has not; else what was done after it with a file that could not be synced"""
        if not os.path.exists(self.fired):
            return None
        with open(self.fired) as f:
            lines = f.read().splitlines()
        if "fired anew" in lines:  # what came before was the end of the old file
            lines = lines[lines.index("fired anew"):]
        return [line for line in lines if not line.startswith("fired ")] if lines else None

    def fired_in_helper(self):
        """The server outlives its key process."""
        with open(self.fired) as f:
            return "fired in-helper" in f.read()

    def judge_end(self, status, out, err):
        """It ended well, or as the fault says, or by an error that it has told."""
        text = out + err
        report = re.search(r"ERROR: \w+Sanitizer|runtime error:", text)
        check(not report, lambda: "a sanitizer's report\n" + text[report.start():][:4000])
        how = self.point.split()[3] if self.point and self.has_fired() is not None else ""
        if how in ("kill", "half") and not self.fired_in_helper():
            return same("exit status after the kill", status, -signal.SIGKILL)
        went_on = self.has_fired()
        check(status != 0 or not went_on, lambda: "a file whose sync had failed was used on: %s\n%s" % (went_on, text[-1500:]))
        if status < 0:
            of_a_thread = "ld-linux" in (self.point or "")  # libuv says nothing if it gets none for its pool
            check(status == -signal.SIGABRT and ("memory" in text or of_a_thread) and self.point.startswith("memory "), lambda: "it ended by signal %d\n%s" % (-status, text[-3000:]))
        elif status > 0:
            check(how, lambda: "it ended with %d, and nothing had failed\n%s" % (status, text[-3000:]))
            check(re.search(r"level=(fatal|error)|[Ee]rror|cannot|failed|failure", text), lambda: "it ended with %d and does not say why\n%s" % (status, text[-3000:]))

    def end(self, server, *flags, beside=()):
        """The tried life ends; the next one has no fault."""
        if self.tried is server:
            if server.alive():
                server.stop()
            self.judge_end(server.child.returncode, server.log(), "")
        mark = server.mark() if os.path.exists(server.path) else 0
        server.spawn(*flags)
        check(self.wait(lambda: server.listens() or not server.alive()) and server.alive(), lambda: "the next start: %s\n%s" % (server.child.poll(), server.log(mark)[-3000:]))
        for node in [server, *beside]:
            self.judge_entries(node)
        until("it takes a change", lambda: self.takes_a_change(server), WAIT)
        check(server.stop() == 0, lambda: "the next life ends with %s\n%s" % (server.child.returncode, server.log(mark)[-5000:]))

    def takes_a_change(self, server):
        before = len(self.acknowledged)
        self.create(server, 1)
        return len(self.acknowledged) > before

    def judge_entries(self, node):
        found, last = {}, []

        def complete():
            found.clear()
            try:
                found.update(entries(node))
            except (OSError, Fail, ValueError, IndexError) as e:
                last[:] = [str(e)]
                return False
            return all(path in found for path in self.acknowledged)
        if not self.wait(complete):
            raise Fail("%s: acknowledged, and not there: %s %s" % (node.name, sorted(set(self.acknowledged) - set(found))[:5], last))
        for path, there in found.items():
            check(path in self.asked, lambda: "%s is there, and was deleted or never asked for" % path)
            same("%s: entries of %s" % (node.name, path), len(there), 1)
            want = self.acknowledged.get(path)
            check(want is None or list(there[0]) == want, lambda: "%s: %s is %s, not %s" % (node.name, path, there[0], want))

