/* SPDX-License-Identifier: Apache-2.0 */
/* SPIRE forgives nothing: an agent whose last renewal its datastore lacks deletes its SVID. So the rows are those of the state, of the log
 * behind it, and of what this node has renewed without a leader, as the last one of a cluster does while the others stop. */
#include "takeover/export.h"

#include "availability/renewals.h"
#include "base/clock.h"
#include "cli/client.h"
#include "raft/offline.h"
#include "store/codec.h"
#include "store/role.h"
#include "store/view_history.h"

#include <string.h>
#include <unistd.h>

#define BY_TOKEN "/spire/agent/join_token/"
enum { KNOCK_MS = 2000 };

struct exporting {
	const struct config *config;
	bool without_keys;
	struct spire *to;
	struct arena *arena;
	struct export_report *out;
	struct view *view;
	struct renewals *renewals; /* NULL: none */
	int64_t now_s;
};

static enum code put_bundle(uint64_t seq __attribute__((unused)), const char *td, struct span blob, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Bundle *bundle = message_unpack(&pb__bundle__descriptor, blob, arena);
	struct exporting *e = ctx;

	if (bundle == NULL)
		return err_set(err, CODE_DATA_LOSS, "the bundle of %s in \"%s\" is corrupt", td, e->config->data_dir);
	e->out->bundles += strcmp(td, e->config->trust_domain) != 0;
	return spire_put_bundle(e->to, bundle, err);
}

static enum code put_relationship(uint64_t seq __attribute__((unused)), const Pb__FederationRelationship *relationship, void *ctx,
				  struct err *err)
{
	struct exporting *e = ctx;

	e->out->relationships++;
	return spire_put_relationship(e->to, relationship, err);
}

/* An entry below an agent that is yet to come has its token in the clear. */
static enum code put_token_of(struct exporting *e, const char *parent_path, struct err *err)
{
	const char *token = strncmp(parent_path, BY_TOKEN, strlen(BY_TOKEN)) == 0 ? parent_path + strlen(BY_TOKEN) : NULL;
	int64_t expires_at;
	bool is_new;

	if (token == NULL || view_token(e->view, token, &expires_at, NULL) != CODE_OK || expires_at <= e->now_s)
		return CODE_OK;
	TRY(spire_put_token(e->to, token, expires_at, &is_new, err));
	e->out->tokens += is_new;
	return CODE_OK;
}

static enum code put_entry(const struct entry_row *row, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Entry *entry = message_unpack(&pb__entry__descriptor, row->blob, arena);
	struct exporting *e = ctx;
	uint32_t lost;

	if (entry == NULL || entry->parent_id == NULL)
		return err_set(err, CODE_DATA_LOSS, "entry %s in \"%s\" is corrupt", row->id, e->config->data_dir);
	e->out->entries++;
	TRY(spire_put_entry(e->to, entry, &lost, err));
	e->out->lost_attributes += lost != 0;
	e->out->lost_fields |= lost;
	e->out->with_attributes += entry->additional_attributes != NULL;
	return put_token_of(e, entry->parent_id->path, err);
}

static enum code put_agent(const struct agent_record *stored, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct agent_record agent = *stored;
	struct exporting *e = ctx;
	Pb__Selector **selectors;
	size_t n;

	if (e->renewals != NULL)
		renewals_overlay(e->renewals, &agent, arena);
	TRY(view_agent_selectors(e->view, agent.id, arena, &selectors, &n, err));
	e->out->agents++;
	return spire_put_agent(e->to, &agent, selectors, n, err);
}

static enum code put_rows(struct exporting *e, const char *node, struct err *err)
{
	const char *journal = arena_printf(e->arena, "%s/" RENEWALS_FILE, e->config->data_dir);
	const struct agent_filter all = AGENT_FILTER_ALL;
	uint64_t tokens;

	if (access(journal, F_OK) == 0)
		TRY(renewals_open(journal, node, &e->renewals, err));
	TRY(view_bundles(e->view, 0, 0, put_bundle, e, err));
	TRY(view_relationships(e->view, 0, 0, e->arena, put_relationship, e, err));
	TRY(view_entries(e->view, &(struct entry_filter){ 0 }, 0, 0, put_entry, e, err));
	TRY(view_agents(e->view, &all, 0, 0, put_agent, e, err));
	TRY(view_token_count(e->view, e->now_s, &tokens, err));
	e->out->lost_tokens = tokens - e->out->tokens;
	return CODE_OK;
}

/* SPIRE has neither roles nor a history. */
static enum code count_lost(struct exporting *e, struct err *err)
{
	Pb__Role **roles;
	int64_t oldest_ms;
	size_t n;

	TRY(view_roles(e->view, e->arena, &roles, &n, err));
	TRY(view_history_oldest(e->view, &oldest_ms, err));
	e->out->lost_roles = n;
	e->out->lost_history = oldest_ms != INT64_MAX;
	return CODE_OK;
}

/* Their journals go along: a SPIRE server on such a host finds the keys there, and so has a CA that agents know. */
static enum code put_other_members(struct exporting *e, const char *node, struct err *err)
{
	Pb__Member **members;
	size_t n;

	TRY(view_members(e->view, e->arena, &members, &n, err));
	for (size_t i = 0; i < n; i++) {
		const struct client_options options = { .tcp = members[i]->api_address, .connect_timeout_ms = KNOCK_MS };
		OWN_STRUCT(client) client = NULL;
		struct err silent = { 0 };
		Pb__Journal *journal;

		if (members[i]->removed || strcmp(members[i]->node_id, node) == 0)
			continue;
		if (client_open(&options, &client, &silent) == CODE_OK)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "member %s is still running at %s, and agents can renew there; stop all nodes "
				       "one at a time, then export on the node that stopped last",
				       members[i]->name, members[i]->api_address);
		if (view_journal(e->view, members[i]->node_id, e->arena, &journal, NULL) == CODE_OK)
			TRY(spire_put_journal(e->to, journal, err));
	}
	return CODE_OK;
}

/* An external KeyManager has keys under SPIRE's names only for the node that ran the import, and that node has become
 * member 1. Returns the advice to export elsewhere, which is empty if no other node would help. */
static const char *advise_other_node(struct exporting *e, const char *node)
{
	Pb__Member **members;
	size_t n;

	if (!e->config->key_manager->external)
		return "export on a node with KeyManager \"disk\", or ";
	if (view_members(e->view, e->arena, &members, &n, NULL) != CODE_OK)
		return "";
	for (size_t i = 0; i < n; i++)
		if (members[i]->id == 1 && !members[i]->removed && strcmp(members[i]->node_id, node) != 0)
			return arena_printf(
				e->arena,
				"SPIRE can use only the keys of the node that ran the import; if that was %s, "
				"the first member, start the nodes again, stop %s last and export there; or ",
				members[i]->name, members[i]->name);
	return "";
}

static enum code put_authorities(struct exporting *e, const char *node, struct keys *keys, bool *changed, struct err *err)
{
	Pb__Journal none = PB__JOURNAL__INIT, *journal = &none;
	enum code rc = view_journal(e->view, node, e->arena, &journal, err);
	Pb__Bundle *bundle;

	TRY(rc == CODE_NOT_FOUND ? CODE_OK : rc);
	if (view_bundle(e->view, e->config->trust_domain, e->arena, &bundle, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "\"%s\" contains no state for trust domain %s",
				e->config->data_dir, e->config->trust_domain);
	TRY(keys_read(e->config, NULL, e->arena, keys, err));
	TRY(keys_gather(e->config, node, journal, keys, changed, err));
	e->out->place = keys->place;
	e->out->signers = signers_of(journal, &keys->spires, bundle);
	if (e->out->signers.ca != NULL)
		return spire_put_journal(e->to, journal, err);
	if (e->config->upstream != NULL || e->without_keys)
		return CODE_OK;
	return err_set(
		err, CODE_FAILED_PRECONDITION,
		"%s has no usable CA key for this node, so SPIRE would create a new CA that agents do not trust; "
		"%spass -without-keys and give all agents the new trust bundle",
		keys->place, advise_other_node(e, node));
}

static enum code put_all(void *ctx, struct view *view, const char *node, struct err *err)
{
	struct exporting *e = ctx;
	OWN_KEYS keys = { 0 };
	bool changed;

	e->view = view;
	e->out->revision = view_revision(view);
	TRY(put_other_members(e, node, err));
	TRY(put_authorities(e, node, &keys, &changed, err));
	TRY(put_rows(e, node, err));
	TRY(count_lost(e, err));
	TRY(spire_commit(e->to, err));
	if (!changed && !keys.spires.encrypted)
		return CODE_OK;
	e->out->decrypted = keys.cipher.path != NULL;
	return keys_install_for_spire(e->config, &keys, err);
}

enum code export_carry_out(const struct config *config, bool without_keys, struct spire *to, struct arena *arena, struct export_report *out,
			   struct err *err)
{
	struct exporting e = { .config = config, .without_keys = without_keys, .to = to, .arena = arena, .out = out, .now_s = clock_wall_s() };
	enum code rc;

	*out = (struct export_report){ 0 };
	rc = offline_read(config->data_dir, put_all, &e, err);
	renewals_close(e.renewals);
	return rc;
}
