/* SPDX-License-Identifier: Apache-2.0 */
/* An import is a restore (raft/offline.h) whose records come from SPIRE's rows. So each agent may adopt one later SVID, which forgives a dump that
 * was taken before the last renewals. */
#include "takeover/import.h"

#include "base/file.h"
#include "base/gotime.h"
#include "raft/node.h"
#include "raft/offline.h"
#include "store/view.h"
#include "takeover/publish.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define MARK "/node/imported" /* "DIGEST from FILE at TIME" */
#define STOP_IT                                                                                                        \
	"stop it and all other servers of the trust domain first, or the import would miss later agent renewals. You " \
	"can run -check while they are running"
enum { PROGRESS_EVERY = 2000 };

/* Also one that hangs, or whose socket this user may not open. */
static bool may_listen(const char *path)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	bool may;

	snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
	may = connect(fd, (const struct sockaddr *)&address, sizeof address) == 0 || errno == EAGAIN || (errno == EACCES && access(path, F_OK) == 0);
	close(fd);
	return may;
}

enum code import_check_stopped(const struct config *config, struct err *err)
{
	if (may_listen(config->socket_path))
		return err_set(err, CODE_FAILED_PRECONDITION, "a server is listening at \"%s\": " STOP_IT,
			       config->socket_path);
	if (config->datastore_path != NULL && spire_is_in_use(config->datastore_path))
		return err_set(err, CODE_FAILED_PRECONDITION, "a server has \"%s\" open: " STOP_IT, config->datastore_path);
	return CODE_OK;
}

bool import_was_done(const char *data_dir)
{
	OWN_STRUCT(arena) arena = arena_new();

	return access(arena_printf(arena, "%s" MARK, data_dir), F_OK) == 0;
}

enum code import_check_room(const struct import *import, struct arena *arena, const char **when, struct err *err)
{
	const char *dir = import->config->data_dir, *digest = arena_printf(arena, "%s ", import->survey.digest), *found, *mark;

	*when = NULL;
	TRY(node_look_for_data(dir, arena, &found, err));
	if (found == NULL)
		return CODE_OK;
	if (file_read_line(arena_printf(arena, "%s" MARK, dir), arena, &mark, NULL) != CODE_OK || strncmp(mark, digest, strlen(digest)) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" already contains server data (%s). If the data is left over from a trial or a "
			       "rollback, move it aside: (cd '%s' && mv node raft state.* $(mktemp -d former-XXXX))",
			       dir, found, strchr(dir, '\'') == NULL ? dir : "DATA_DIR");
	*when = mark + strlen(digest);
	return CODE_OK;
}

/* --- the records --- */

struct passing {
	const struct import *import;
	Pb__SnapshotHead head;
	const struct record_sink *to;
	uint64_t done;
};

static enum code pass(void *ctx, enum snapshot_kind kind, void *message, struct arena *arena, struct err *err)
{
	struct passing *p = ctx;
	const struct survey *survey = &p->import->survey;

	if (kind == SNAPSHOT_TOKEN && ((const Pb__JoinToken *)message)->expires_at <= survey->now_s)
		return CODE_OK;
	if ((kind == SNAPSHOT_ENTRY || kind == SNAPSHOT_AGENT) && ++p->done % PROGRESS_EVERY == 0)
		p->import->progress(p->done, survey->entries + survey->agents);
	return p->to->put(p->to->ctx, kind, message, arena, err);
}

static enum code pass_journal(struct passing *p, const char *node, const Pb__Journal *journal, struct arena *arena, struct err *err)
{
	Pb__SnapshotJournal record = PB__SNAPSHOT_JOURNAL__INIT;

	record.node = node;
	record.journal = (Pb__Journal *)journal;
	if (journal == NULL || journal->n_x509 + journal->n_jwt == 0)
		return CODE_OK;
	return pass(p, SNAPSHOT_JOURNAL, &record, arena, err);
}

static enum code read_records(const struct record_source *source, const struct record_sink *to, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct passing *p = source->ctx;
	struct spire_left_out left;

	p->to = to;
	TRY(pass(p, SNAPSHOT_HEAD, &p->head, arena, err));
	TRY(pass_journal(p, p->head.node_id, p->import->succession.journal, arena, err));
	TRY(pass_journal(p, JOURNAL_OF_SPIRE, &p->import->succession.others, arena, err));
	return spire_read(p->import->spire, p->head.trust_domain, &(struct record_sink){ pass, p }, &left, err);
}

static enum code write_mark(const struct import *import, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	char time[GO_TIME_MAX];
	const char *text = arena_printf(arena, "%s from %s at %s\n", import->survey.digest, import->name, go_time_rfc3339(import->survey.now_s, time));

	return file_replace(arena_printf(arena, "%s" MARK, import->config->data_dir), (struct span){ (const uint8_t *)text, strlen(text) }, NULL, err);
}

enum code import_carry_out(const struct import *import, struct err *err)
{
	const struct config *config = import->config;
	struct passing p = { .import = import, .head = PB__SNAPSHOT_HEAD__INIT };
	OWN_STRUCT(node) node = NULL;

	TRY(node_make(config->data_dir, "", &node, err));
	if (import->succession.keys != NULL)
		TRY(keys_install(config, import->succession.keys, err));
	TRY(write_mark(import, err));
	p.head.trust_domain = config->trust_domain;
	p.head.stamp_ms = import->survey.now_s * 1000;
	p.head.node_id = node_id(node);
	p.head.node = config->cluster.enabled ? config->cluster.name : "";
	TRY(offline_fill(config->data_dir, node, &p.head, &(struct record_source){ import->name, read_records, &p }, err));
	published_forget(config);
	return CODE_OK;
}
