# SPDX-License-Identifier: Apache-2.0
"""tests/run remembers results, selects the tests of a change, and keeps its deadline. It runs on a tiny project."""
import os
import pathlib
import shutil
import sys

from lib import ROOT, check, has, run, same, test, tool

COPIED = """run base e2e/run e2e/lib/lib.py e2e/lib/loopguard.py e2e/lib/preloads.py golden/wire.py golden/schema.txt
            tools/runner.py tools/records.py tools/sources.py tools/affected.py tools/gate.py tools/tiers.py
            tools/disturb.py tools/coverage_map.py"""
TIERS = """
OWN = [Step("check", "echo check >> build/ran; ! grep bad page.txt", single=True, reads="page", awaits=WITH_RELEASE),
       RELEASE, end_to_end("e2e", E2E + " -own", "e2e", WITH_RELEASE)]
UNUSED = Step("unused", "true", single=True)
TIERS.update(own=Tier("", OWN), gate=Tier("", OWN))
"""
TEST = """from lib import *
@test(%r, slow=%r)
def body(w):
    with open("build/ran", "a") as f:
        f.write(__name__[2:] + " ")
    %s
"""


class Project:
    def __init__(self, world):
        self.root = pathlib.Path(world.dir)
        for name in COPIED.split():
            shutil.copy(ROOT + "/tests/" + name, self.write("tests/" + name, ""))
        for name in "deploy/deps", "tests/peer/tool", "tests/peer/stock", "build/release/trefoil":
            self.write(name, "#!/bin/sh\n").chmod(0o755)
        self.write("tests/tools/tiers.py", TIERS, "a")
        self.write("Makefile", "VERSION := 1\nall:\n")
        self.write("page.txt", "good")
        self.write("src/a.c", 'fail("the disk is full");\n')

    def write(self, name, text, mode="w"):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with open(path, mode) as f:
            f.write(text)
        return path

    def test(self, name, body="pass", slow=False):
        self.write("tests/e2e/feature/t_%s.py" % name, TEST % (name, slow, body))

    def expect(self, ran, *words, status=0, **env):
        """Runs tests/run, and checks which tests it has started."""
        trace = self.write("build/ran", "")
        done = run([str(self.root / "tests/run"), *words], env={"PATH": os.environ["PATH"], **env})
        same(done[1] + done[2], (done[0], sorted(trace.read_text().split())), (status, ran.split()))
        return done[1]


@test("runner-remembers", slow=True)
def remembers(w):
    p = Project(w)
    p.write("tests/e2e/lib/helper.py", "")
    p.write("page.txt", "bad")
    p.test("a", "import helper")
    p.test("b", "check(False, 'broken')")
    has("all results", p.expect("a b check", status=1), "FAIL check", "FAIL e2e/b", "2 passed, 2 failed")
    p.expect("b check", status=1)
    p.write("page.txt", "good")
    p.test("b", "check('FLAKE' not in os.environ, 'by chance')")
    p.expect("b check")
    has("the count", p.expect(""), "3 tests were not repeated", "4 passed, 0 failed")
    p.write("tests/e2e/lib/helper.py", "# changed")
    p.expect("a")
    p.write("src/a.c", "changed")
    p.expect("a b")
    p.expect("a b check", CI="true", FLAKE="1", status=1)
    p.expect("b")
    p.write("build/tests/records.json", "{")
    p.expect("a b check")
    p.expect("a b check", "-seed", "2")


@test("runner-edit-during-run", slow=True)
def edit_during_run(w):
    """Such a result belongs to neither version of the file."""
    p = Project(w)
    p.test("a", "pathlib.Path('src/a.c').write_text('new')")
    for ran in "a check", "a":
        p.write("src/a.c", "old")
        p.expect(ran)


@test("runner-disturbed", needs="root")
def disturbed(w):
    """Only the disturbed mode pauses a test's processes. It repeats what has passed, and lists the pauses."""
    p = Project(w)
    p.test("timed", """child = Process(w, "child", ["sleep", "3600"]).spawn()
    if "DISTURB" in os.environ:
        until("a pause", lambda: thread_states(child.pid) == {"t"}, 60)
        check(False, "too late")""")
    p.expect("check timed")
    has("the failure", p.expect("check timed", "-disturb", status=1), "FAIL e2e/timed: too late", " paused for ")


@test("runner-map", slow=True)
def outdated_map(w):
    p = Project(w)
    p.test("a")

    def faults(header, rows):
        p.write("tests/map.txt", "# when there were %s tests\n%s\n" % (header, rows))
        return tool("env", "-C", w.dir, sys.executable, "-B", "tests/tools/coverage_map.py")

    same("a current map", faults(1, "src/a.c: a |"), "")
    has("other files", faults(1, "src/b.c: a |"), "src/a.c: DEFAULT-TEST", "src/b.c, which no longer exists")
    has("another test", faults(1, "src/a.c: a | gone"), "the test gone")
    p.write("tests/e2e/feature/t_many.py", "from lib import *\nfor n in range(101):\n    test('new-%d' % n)(print)\n")
    has("many new tests", faults(1, "src/a.c: a |"), "regenerate it")


@test("runner-gate", needs="git")
def gate(w):
    p = Project(w)
    p.test("default")
    p.test("mapped", slow=True)
    p.test("quotes", "'the disk is full'", slow=True)
    p.test("unrelated", slow=True)
    p.write("tests/map.txt", "src/a.c: default | mapped deleted\n")
    p.write(".gitignore", "build\n")
    for words in "init", "add .", "-c user.name=test -c user.email=test@example.org commit -m Start":
        tool("git", "-C", w.dir, *words.split())
    has("the names", p.expect("default mapped", "-for", w.dir + "/src/a.c"), "e2e: default mapped")
    p.expect("", "-for", "none.c", status=2)
    p.write("src/a.c", 'fail("no space");\n')
    p.test("untracked", slow=True)
    p.write("tests/tools/gate.py", "SECONDS = 0\n", "a")
    has("without time", p.expect("check default", "gate"), "did not finish", "e2e-affected: untracked quotes mapped")
    p.write("tests/tools/gate.py", "SECONDS = 600\n", "a")
    check("did not finish" not in p.expect("mapped quotes untracked", "gate"), "tests are left")
    p.expect("", "gate", status=2, BASE="nonsense")
    p.test("hangs", "time.sleep(3600)", slow=True)
    p.write("tests/tools/gate.py", "SECONDS = 5\n", "a")
    has("a test that hangs", run([w.dir + "/tests/run", "gate"], env={"PATH": os.environ["PATH"]})[1],
        "e2e-affected: hangs")
