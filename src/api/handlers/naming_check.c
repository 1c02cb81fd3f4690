/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/naming_check.h"

#include "base/log.h"
#include "config/naming.h"
#include "grpc/metadata.h"
#include "proto/entry_fields.h"
#include "server/server.h"
#include "store/entry_set.h"

#include <string.h>

static enum code judge(struct call *call, const char *finding, struct err *err)
{
	if (finding == NULL)
		return CODE_OK;
	if (call->server->config->naming.mode == NAMING_ENFORCE)
		return err_set(err, CODE_INVALID_ARGUMENT, "naming: %s", finding);
	log_warn("Name violates the naming policy", KV("subsystem_name", "api"), KV("reason", finding));
	for (const struct header *at = call->trailers; at != NULL; at = at->next)
		if (strcmp(at->name, TRAILER_NAMING) == 0)
			return CODE_OK;
	call_trailer(call, TRAILER_NAMING, finding);
	return CODE_OK;
}

static bool carries(const void *ctx, const char *type, const char *value)
{
	const Pb__Entry *entry = ctx;

	for (size_t i = 0; i < entry->n_selectors; i++)
		if (strcmp(entry->selectors[i]->type, type) == 0 && strcmp(entry->selectors[i]->value, value) == 0)
			return true;
	return false;
}

const char *policy_finding(const struct config *config, const Pb__Entry *entry, uint32_t set, struct arena *arena)
{
	const struct naming_entry named = {
		.path = mask_has(set, ENTRY_SPIFFE_ID) ? entry->spiffe_id->path : NULL,
		.parent_path = mask_has(set, ENTRY_PARENT_ID) ? entry->parent_id->path : NULL,
		.downstream = entry->downstream,
		.has_selectors = mask_has(set, ENTRY_SELECTORS),
		.carries = carries,
		.ctx = entry,
	};

	if (entry_is_for_drill(entry) && named.has_selectors)
		return NULL;
	return naming_check_entry(&config->naming, &named, arena);
}

enum code policy_entry(struct call *call, const Pb__Entry *entry, uint32_t set, struct err *err)
{
	return judge(call, policy_finding(call->server->config, entry, set, call->arena), err);
}

enum code policy_federation(struct call *call, const char *td, struct err *err)
{
	const struct server *server = call->server;

	return judge(call, naming_check_federation(&server->config->naming, server->td, td, call->arena), err);
}
