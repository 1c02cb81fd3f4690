# SPDX-License-Identifier: Apache-2.0
"""Errors carry their reason, and the linter keeps code from reading their wording."""
import pathlib

from cluster import Cluster
from lib import ROOT, run, same, test, until

# The file, its code, and whether the linter must reject it.
PLANTED = [
    ("cli/a.c", 'strstr(err->text, "timeout")', True),
    ("cli/b.c", "strncmp(call->err->text,\n\tPREFIX, 4)", True),
    ("cli/c.c", "struct err last; strcasestr(last.text, table[i])", True),
    ("cli/d.c", 'strstr(copy, "no leader")', True),
    ("cli/e.c", "strcmp(report.out_of_service, STOPPING)", True),
    ("cli/f.h", 'has_prefix(status->message, "x")', True),
    ("cli/g.c", "strcmp(err->text, last->failure.text)", False),
    ("cli/h.c", '/* strstr(err->text, "no leader") */ strstr(url, "://")', False),
    ("base/foreign_text.c", 'strstr(err->text, "no leader")', False),
    ("cmd/ca/a.c", '"run `cluster remove %s`"', True),
    ("raft/membership/text.c", '"run `cluster remove %s`"', False),
    ("cmd/ca/b.c", '"run `entry edit -entryID %s -parentID %s`"', True),
    ("cmd/ca/c.c", 'printf("run `chown -R " NAME " %s`", path)', True),
    ("cmd/ca/d.c", 'printf("run `" NAME " reset " "-config %s`", path)', True),
    ("cmd/ca/e.c", 'printf("run `chmod o-w %s`", shell_word(arena, path))', False),
    ("raft/consensus/a.c", "core->raft.commit_index", True),
    ("raft/consensus/b.c", "struct raft *library = &core->raft; library->state", True),
    ("raft/consensus/c.c", "#include <raft.h>\nraft_state(&core->raft)", False),
    ("raft/consensus/libraft_private.h", "raft->tracer", False),
]


@test("reasons-linter")
def linter(w):
    for name, code, _ in PLANTED:
        path = pathlib.Path(w.dir, "src", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(code + ";\n")
    status, out, _ = run([ROOT + "/tests/tools/confined", w.dir + "/src"])
    same("the exit status and the rejected files", (status, {line.split(":")[0] for line in out.splitlines()}),
         (1, {"src/" + name for name, _, is_rejected in PLANTED if is_rejected}))


@test("reasons-in-trailers", limit=90, slow=True)
def trailers(w):
    c = Cluster(w)
    stopped = c.follower()
    link = next(node for node in c.nodes if node is not stopped).link()

    def reason(node):
        link.call("LocalAuthority.GetX509AuthorityState", [{}], [("trefoil-node", node)])
        return link.headers.get("trefoil-reason")

    same("the reason of an error that has none", reason("nobody"), "0")
    until("a call that succeeds has no reason", lambda: reason(stopped.name) is None, 30)
    stopped.stop()
    until("the member is unreachable", lambda: reason(stopped.name) == "-3", 30)
