# SPDX-License-Identifier: Apache-2.0
"""`make layers` rejects each kind of forbidden include, and a call into a higher layer."""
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
    (src / "store/upward.c").write_text("void planted(void)\n{\n\trotation_run(NULL);\n}\n")
    status, _, err = run([ROOT + "/tests/tools/layers", str(src)])
    found = dict(line.split(": ", 1) for line in err.splitlines())
    same("exit status and findings", (status, len(found)), (1, len(FORBIDDEN) + 2))
    for n, (directory, header, why) in enumerate(FORBIDDEN):
        has("the finding", found["src/%s/planted%d.c" % (directory, n)], header, why)
    has("the finding", found["src/store/upward.c"], "may not call rotation_run", "src/authority/rotation/task.c")
    has("the finding", found["src/unlisted/planted.c"], "missing from src/layers")
