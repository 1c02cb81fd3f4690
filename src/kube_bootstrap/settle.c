/* SPDX-License-Identifier: Apache-2.0 */
/* Between two runs, while nobody else has the data directory. The mark says that no other pod holds the cluster's state any more; what this
 * one holds is found out here: a member's state goes on by itself, a copy that was meant for a member is worth nothing. */
#include "kube_bootstrap/pod_inside.h"

#include "base/file.h"
#include "base/log.h"
#include "base/reason.h"
#include "raft/node.h"
#include "raft/offline.h"

#include <errno.h>
#include <unistd.h>

#define LAST "last" /* data_dir/node/last: the mark */

enum code settle_mark(const char *data_dir, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	return file_replace(arena_printf(arena, "%s/node/" LAST, data_dir), (struct span){ 0 }, NULL, err);
}

static enum code begin_anew(const char *data_dir, const char *why, struct arena *arena, struct err *err)
{
	const char *path;

	TRY(offline_set_aside(data_dir, arena, &path, err));
	log_warn("Moved the old data directory aside; starting with an empty one", KV("subsystem_name", "raft"),
		 KV("reason", why), KV("path", path));
	return CODE_OK;
}

static enum code go_on_alone(const char *data_dir, struct arena *arena, struct err *err)
{
	struct restore_report report;
	uint64_t epoch, revision;

	TRY(offline_recover(data_dir, arena, &report, &epoch, &revision, err));
	log_warn("The other members have lost their data or were scaled down; recovered the cluster from this node's "
		 "data",
		 KV("subsystem_name", "raft"), KV_NUM("epoch", (int64_t)epoch),
		 KV_NUM("entries", (int64_t)report.entries));
	return CODE_OK;
}

enum code pod_settle(const char *data_dir, struct err *err)
{
	static const char why[] = "this node is not a voter, and the other members have lost their data";
	OWN_STRUCT(arena) arena = arena_new();
	const char *mark = arena_printf(arena, "%s/node/" LAST, data_dir);
	struct offline_about about;

	if (access(mark, F_OK) != 0)
		return CODE_OK;
	TRY(offline_look(data_dir, arena, &about, err));
	if (!about.votes) {
		TRY(node_retire(arena_printf(arena, "%s/node", data_dir), why, err));
		return err_because(err, CODE_ABORTED, REASON_RETIRED, "%s", why);
	}
	if (!about.alone)
		TRY(go_on_alone(data_dir, arena, err));
	return unlink(mark) == 0 ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "unlink", mark);
}

enum code pod_discard_retired(const char *data_dir, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct node *node;
	struct err why = { 0 };
	enum code rc = node_open(data_dir, &node, &why);

	if (rc != CODE_OK && why.reason == REASON_RETIRED)
		return begin_anew(data_dir, why.text, arena, err);
	if (rc != CODE_OK) {
		if (err != NULL)
			*err = why;
		return rc;
	}
	node_close(node);
	return CODE_OK;
}
