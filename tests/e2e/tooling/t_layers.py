# SPDX-License-Identifier: Apache-2.0
"""`make layers` rejects each kind of forbidden include."""
import os
import pathlib
import shutil

from lib import ROOT, has, run, same, test

FORBIDDEN = [
    ("agent/sync", "store/view.h", "belongs to the server"),
    ("agent", "server/server.h", "belongs to the server"),
    ("agent/cache", "command.pb-c.h", "belongs to the server"),
    ("grpc", "raft/replica.h", "belongs to the server"),
    ("api", "agent/cache/cache.h", "belongs to the agent"),
    ("store", "raft/replica.h", "is in a higher layer"),
    ("agent/serve", "../../store/view.h", "by its path from src"),
]


@test("layers-forbidden-includes", slow=True)
def forbidden_includes(w):
    src = pathlib.Path(w.dir, "src")
    shutil.copytree(ROOT + "/src", src)
    for n, (directory, header, _) in enumerate(FORBIDDEN):
        (src / directory / ("planted%d.c" % n)).write_text('#include "%s"\n' % header)
    os.mkdir(src / "unlisted")
    (src / "unlisted/planted.c").write_text("")
    status, _, err = run([ROOT + "/tests/tools/layers", str(src)])
    found = dict(line.split(": ", 1) for line in err.splitlines())
    same("exit status and findings", (status, len(found)), (1, len(FORBIDDEN) + 1))
    for n, (directory, header, why) in enumerate(FORBIDDEN):
        has("the finding", found["src/%s/planted%d.c" % (directory, n)], header, why)
    has("the finding", found["src/unlisted/planted.c"], "missing from src/layers")
