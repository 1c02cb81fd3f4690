# SPDX-License-Identifier: Apache-2.0
"""`snapshot restore -dry-run` predicts what the restore reports. tests/unit/test_snapshot_diff.c has more cases."""
import json
import time

from lib import TD, create_entry, has, same, test, until

PARENT = "spiffe://%s/node" % TD


def counts(plan, kind):
    names = {"created": "create", "updated": "change", "deleted": "delete"}
    return {name: sum(item["kind"] == kind for item in plan[action]) for name, action in names.items()}


@test("restore-preview-equals-result")
def preview_equals_result(world):
    server, path = world.server().start(), world.dir + "/state.snap"
    bundle = server.cli("bundle", "show")
    server.cli("bundle", "set", "-id", "old.org", stdin=bundle)
    token = server.cli("token", "generate", "-spiffeID", PARENT).split()[1]
    child = create_entry(server, "child", "spiffe://%s/spire/agent/join_token/%s" % (TD, token), "a:b")
    replaced = create_entry(server, "web", PARENT, "a:b", "c:d")
    server.cli("snapshot", "save", path)
    saved = time.time()
    server.call("Entry.BatchDeleteEntry", {"ids": [child, replaced]})
    create_entry(server, "web", PARENT, "c:d", "a:b")
    until("new entries get a later creation time", lambda: time.time() > saved + 1, 5)

    def restore(*flags):
        status, out, err = server.cli("snapshot", "restore", path, "-yes", *flags, code=None)
        same("exit status, with " + err, status, 0)
        return out, err

    predicted = restore("-missing-only", "-dry-run")
    same("-missing-only", restore("-missing-only"), predicted)
    has("the records", predicted[0], "create entry " + child, "In all: create 1, change 0, delete 0")
    has("the similar entry", predicted[1], "Not created: entry %s: similar entry already exists" % replaced)
    same("the parent", server.call("Entry.GetEntry", {"id": child})["parent_id"]["path"].split("/")[-1], token)

    server.cli("bundle", "delete", "-id", "old.org")
    server.cli("bundle", "set", "-id", "new.org", stdin=bundle)
    server.cli("federation", "create", "-trustDomain", "new.org", "-bundleEndpointURL", "https://127.0.0.1:1",
               "-bundleEndpointProfile", "https_web")
    has("the preview", restore("-dry-run")[0],
        "change entry %s spiffe://%s/child (only the creation time)" % (child, TD),
        "Entries: create 1, change 1, delete 1\nIn all: create 2, change 1, delete 3")
    plan = json.loads(restore("-dry-run", "-output", "json")[0])
    same("the mark in JSON", [item.get("only_creation_time") for item in plan["change"]], [True])
    result = json.loads(restore("-output", "json")[0])
    same("entries", {name: result[name] for name in ("created", "updated", "deleted")}, counts(plan, "entry"))
    same("bundles", result["bundle_changes"], counts(plan, "bundle"))
    same("relationships", result["relationship_changes"], counts(plan, "relationship"))

    server.cli("bundle", "delete", "-id", "old.org")
    has("the result as text", restore()[0], "0 created, 0 reverted, 0 deleted, 3 unchanged",
        "Federated bundles: 1 (1 created, 0 reverted, 0 deleted)\n", "Relationships    : 0\n")
    same("afterwards", restore("-dry-run")[0], "In all: create 0, change 0, delete 0\n")
