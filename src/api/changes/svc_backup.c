/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.SnapshotBackup: this node takes a backup now. The caller chooses only the block, so neither the destination
 * nor the recipients of the keys. */
#include "api/handlers/svc.h"
#include "availability/availability.h"
#include "backup/schedule.h"
#include "base/clock.h"
#include "cluster.pb-c.h"
#include "grpc/metadata.h"

enum { RESPONSE_MS = 1000 };

/* Ends before the call does, so that the caller learns which blocks have succeeded and which have not finished. */
static int64_t wait_deadline_ms(const struct call *call)
{
	int64_t margin_ms = (call->deadline_ms - clock_mono_ms()) / 4;

	if (call->deadline_ms == INT64_MAX)
		return INT64_MAX;
	return call->deadline_ms - (margin_ms < RESPONSE_MS ? margin_ms : RESPONSE_MS);
}

static Pb__BackupResult *finish(struct call *call, const struct config_backup *block, struct backup_request *request,
				int64_t deadline_ms)
{
	Pb__BackupResult *result = arena_alloc(call->arena, sizeof *result);
	struct backup_status *status = arena_alloc(call->arena, sizeof *status);
	struct err why = { 0 };

	pb__backup_result__init(result);
	result->name = block->name;
	if (backup_request_finish(request, deadline_ms, status, &why) != CODE_OK) {
		result->error = arena_strdup(call->arena, why.text);
		return result;
	}
	result->location = status->location;
	result->taken_at = status->taken_at_s;
	result->revision = status->revision;
	result->length = status->sum.len;
	result->sha256 = (ProtobufCBinaryData){ ARCHIVE_DIGEST, status->sum.digest };
	result->has_keys = status->has_keys;
	result->upstream = status->upstream;
	result->usable_until = status->usable_until_s;
	result->warning = status->warning;
	return result;
}

/* The schedule skips a node that is out of service. A request does not, because this node may be the last one. */
static void warn_if_out_of_service(struct call *call)
{
	struct err why = { 0 };

	if (availability_now(call->server->availability) != NODE_OUT)
		return;
	availability_refuse(call->server, &why);
	call_trailer(call, TRAILER_WARNING,
		     arena_printf(call->arena, "the backup may lack recent changes, because %s", why.text));
}

enum code cluster_snapshot_backup(struct call *call, const void *request, void *reply)
{
	const Pb__SnapshotBackupRequest *in = request;
	Pb__SnapshotBackedUp *out = reply;
	const struct config *config = call->server->config;
	const struct config_backup *blocks = config->backups;
	int64_t deadline_ms = wait_deadline_ms(call);
	struct backup_request **requests;
	size_t n = config->n_backups;

	CALL_AUDIT_ADD(call, KV("name", in->name));
	if (n == 0 || in->name[0] != '\0') {
		TRY(config_backup_find(config, in->name, &blocks, call->err));
		n = 1;
	}
	warn_if_out_of_service(call);
	out->node = config->cluster.enabled ? config->cluster.name : "";
	out->key_manager = config->key_manager->name;
	out->results = arena_alloc(call->arena, n * sizeof(void *));
	out->n_results = n;
	/* All blocks start at once, so that a hung destination does not hold up the others. */
	requests = arena_alloc(call->arena, n * sizeof(void *));
	for (size_t i = 0; i < n; i++)
		requests[i] = backups_request(call->server->backups, &blocks[i]);
	for (size_t i = 0; i < n; i++)
		out->results[i] = finish(call, &blocks[i], requests[i], deadline_ms);
	return CODE_OK;
}
