/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/watch.h"

#include "authority/slots.h"
#include "backup/storage.h"
#include "base/sum.h"

#include <string.h>

static uint64_t add_text(uint64_t sum, const char *text)
{
	return sum_add(sum, text, strlen(text) + 1);
}

/* A journal lists the oldest authority first. */
static uint64_t add_journal(uint64_t sum, const Pb__Journal *journal, bool own)
{
	for (size_t i = 0; i < journal->n_x509; i++)
		if (own ? (int)journal->x509[i]->status != SLOT_OLD : i + 1 == journal->n_x509)
			sum = add_text(sum, journal->x509[i]->authority_id);
	for (size_t i = 0; i < journal->n_jwt; i++)
		if (own ? (int)journal->jwt[i]->status != SLOT_OLD : i + 1 == journal->n_jwt)
			sum = add_text(sum, journal->jwt[i]->authority_id);
	return sum;
}

static uint64_t add_tainted(uint64_t sum, const Pb__Bundle *bundle)
{
	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		if (bundle->x509_authorities[i]->tainted)
			sum = sum_add(sum, bundle->x509_authorities[i]->asn1.data,
				      bundle->x509_authorities[i]->asn1.len);
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		if (bundle->jwt_authorities[i]->tainted)
			sum = add_text(sum, bundle->jwt_authorities[i]->key_id);
	return sum;
}

static enum code add_node(struct view *view, const char *node, bool own, uint64_t *sum, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Journal *journal;
	enum code rc = view_journal(view, node, arena, &journal, err);

	if (rc == CODE_OK)
		*sum = add_journal(*sum, journal, own);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

enum code backup_watch(const struct server *server, struct reader *reader, struct timing_facts *facts, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Member **members;
	Pb__Bundle *bundle;
	enum code rc;
	size_t n;

	facts->authorities = facts->rank = facts->members = 0;
	TRY(view_open(reader, &view, err));
	TRY(add_node(view, server->node, true, &facts->authorities, err));
	TRY(view_members(view, arena, &members, &n, err));
	for (size_t i = 0; i < n; i++) {
		if (members[i]->removed)
			continue;
		if (strcmp(members[i]->node_id, server->node) == 0)
			facts->rank = facts->members;
		else
			TRY(add_node(view, members[i]->node_id, false, &facts->authorities, err));
		facts->members++;
	}
	rc = view_bundle(view, server->td, arena, &bundle, err);
	if (rc == CODE_OK)
		facts->authorities = add_tainted(facts->authorities, bundle);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

enum code backup_settings_sum(const struct server *server, struct reader *reader, const struct config_backup *block,
			      uint64_t *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	const char *cluster_id;
	uint64_t epoch, sum;

	TRY(view_open(reader, &view, err));
	TRY(view_cluster(view, arena, &cluster_id, &epoch, err));
	sum = add_text(add_text(sum_add(0, &epoch, sizeof epoch), cluster_id), server->node);
	sum = add_text(sum, storage_location(block, "", arena));
	sum = add_text(sum, block->include_keys ? server->config->key_manager->name : "");
	for (size_t i = 0; i < block->recipients.n; i++)
		sum = add_text(sum, block->recipients.items[i]);
	*out = sum;
	return CODE_OK;
}
