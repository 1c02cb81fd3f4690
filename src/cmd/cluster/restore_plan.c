/* SPDX-License-Identifier: Apache-2.0 */
/* A plan can have millions of changes, so they are printed and sent while they are read. */
#include "cmd/cluster/restore_plan.h"

#include "cli/listing.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/agent_names.h"
#include "cmd/batch_message.h"
#include "cmd/changes/plan.h"
#include "store/codec.h"

#include "agent.pb-c.h"
#include "bundle.pb-c.h"
#include "entry.pb-c.h"
#include "trustdomain.pb-c.h"

#include <string.h>

enum { BATCH = 200, BATCH_BYTES = 1 << 20 };

#define CREATE(method, name) { &pb__batch_create_##name##_request__descriptor, RPC_METHOD(method) }
static const struct creation {
	const ProtobufCMessageDescriptor *request;
	struct rpc rpc;
} creations[] = {
	[SNAPSHOT_ENTRY] = CREATE(BatchCreateEntry, entry),
	[SNAPSHOT_BUNDLE] = CREATE(BatchCreateFederatedBundle, federated_bundle),
	[SNAPSHOT_RELATIONSHIP] = CREATE(BatchCreateFederationRelationship, federation_relationship),
};

static const char *const actions[] = { "create", "change", "delete" };
static const char *const kinds[] = {
	[SNAPSHOT_BUNDLE] = "bundle", [SNAPSHOT_RELATIONSHIP] = "relationship", [SNAPSHOT_ENTRY] = "entry"
};

/* --- comparing --- */

static enum code call_in(struct cli *cli, struct arena *arena, struct rpc rpc, struct err *err)
{
	enum code rc = cli_call_in(cli, arena, rpc, err);

	cli->lost = false; /* the caller tracks this for the restore itself */
	return rc;
}

/* A follower takes a snapshot of its own replica, which may lack recent writes. An administrator's read is
 * linearizable, so the replica has those writes afterwards. */
static enum code await_recent_writes(struct cli *cli, struct err *err)
{
	Pb__CountBundlesRequest request = PB__COUNT_BUNDLES_REQUEST__INIT;
	Pb__CountBundlesResponse *reply;
	enum code rc = call_in(cli, cli->arena, RPC(CountBundles, &request, &reply), err);

	return rc == CODE_PERMISSION_DENIED ? CODE_OK : rc;
}

struct entry_lookup {
	struct cli *cli;
	bool failed;
};

static const Pb__Entry *stored_entry(void *ctx, const char *id, struct arena *arena)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT;
	struct entry_lookup *lookup = ctx;
	struct err err = { 0 };
	Pb__Entry *entry;
	enum code rc;

	if (lookup->failed)
		return NULL;
	request.id = id;
	rc = call_in(lookup->cli, arena, RPC(GetEntry, &request, &entry), &err);
	lookup->failed = rc != CODE_OK && rc != CODE_NOT_FOUND;
	if (lookup->failed)
		terminal_say("Warning: the list may be wrong for entries that name an unused join token: %s", err.text);
	return rc == CODE_OK ? entry : NULL;
}

static bool has_node(const struct snapshot_authorities *state, const char *node_id)
{
	for (size_t i = 0; i < state->n_members; i++)
		if (strcmp(state->members[i]->node_id, node_id) == 0)
			return true;
	return strcmp(state->head->node_id, node_id) == 0;
}

/* A recovery keeps the cluster ID. An offline restore changes it, but raises the epoch and remembers the former
 * members. A single server has no cluster ID. */
static bool descends_from(const struct snapshot_authorities *now, const struct snapshot_authorities *file)
{
	bool single = file->head->cluster_id[0] == '\0', shares_node = has_node(now, file->head->node_id);

	if (!single && strcmp(file->head->cluster_id, now->head->cluster_id) == 0)
		return true;
	for (size_t i = 0; i < file->n_members; i++)
		shares_node |= has_node(now, file->members[i]->node_id);
	return shares_node && (single || file->head->epoch < now->head->epoch);
}

enum code restore_plan(struct cli *cli, const struct snapshot_file *file, struct snapshot_diff **out,
		       bool *other_cluster, struct err *err)
{
	struct entry_lookup lookup = { cli };
	struct snapshot_diff_input input = { NULL, file->path, file->about.head->trust_domain, stored_entry, &lookup };
	struct snapshot_authorities now;
	struct snapshot_about current;

	TRY(await_recent_writes(cli, err));
	TRY(snapshot_fetch_unnamed(cli, &input.current, &current, err));
	if (strcmp(input.trust_domain, current.head->trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the snapshot belongs to trust domain '%s', but this cluster serves '%s'",
			       printable(input.trust_domain), printable(current.head->trust_domain));
	TRY(validity_read(input.current, cli->arena, &now, err));
	*other_cluster = !descends_from(&now, &file->authorities);
	return snapshot_diff(&input, cli->arena, out, err);
}

static void not_created(struct snapshot_diff *plan, const struct snapshot_change *change, const char *why)
{
	terminal_say("Not created: %s %s: %s", kinds[change->kind], printable(change->name), printable(why));
	snapshot_diff_remove(plan, change);
}

static enum code remove_similar(void *plan, const struct snapshot_change *change,
				struct err *err __attribute__((unused)))
{
	if (change->has_similar)
		not_created(plan, change, "similar entry already exists");
	return CODE_OK;
}

enum code restore_plan_keep_missing(struct snapshot_diff *plan, struct err *err)
{
	snapshot_diff_keep_creations(plan);
	return snapshot_diff_each(plan, remove_similar, plan, err);
}

/* --- printing --- */

/* NULL: the record is not an entry. */
static const Pb__Entry *entry_of(const struct snapshot_change *change, struct arena *arena)
{
	return change->kind == SNAPSHOT_ENTRY ? snapshot_message(change->kind, change->bytes, arena) : NULL;
}

static const char *spiffe_id_of(const Pb__Entry *entry, struct arena *arena)
{
	return entry != NULL && entry->spiffe_id != NULL ? spiffe_id_text(entry->spiffe_id, arena) : NULL;
}

struct text_printer {
	FILE *out;
	size_t all[SNAPSHOT_ACTIONS], entries[SNAPSHOT_ACTIONS], privileged;
};

static enum code print_line(void *ctx, const struct snapshot_change *change, struct err *err __attribute__((unused)))
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Entry *entry = entry_of(change, arena);
	const char *id = spiffe_id_of(entry, arena);
	struct text_printer *p = ctx;

	p->privileged += entry != NULL && change->action != SNAPSHOT_DELETE && (entry->admin || entry->downstream);
	p->all[change->action]++;
	p->entries[change->action] += change->kind == SNAPSHOT_ENTRY;
	fprintf(p->out, "%s %s %s%s%s%s%s\n", actions[change->action], kinds[change->kind], printable(change->name),
		id != NULL ? " " : "", id != NULL ? printable(id) : "", plan_entry_rights(entry, arena),
		change->only_creation_time ? " (only the creation time)" : "");
	return CODE_OK;
}

static void print_counts(FILE *out, const char *label, const size_t n[SNAPSHOT_ACTIONS])
{
	fprintf(out, "%s: create %zu, change %zu, delete %zu\n", label, n[SNAPSHOT_CREATE], n[SNAPSHOT_CHANGE],
		n[SNAPSHOT_DELETE]);
}

static enum code print_text(FILE *out, const struct snapshot_diff *plan, struct err *err)
{
	struct text_printer p = { out };

	TRY(snapshot_diff_each(plan, print_line, &p, err));
	if (memcmp(p.all, p.entries, sizeof p.all) != 0)
		print_counts(out, "Entries", p.entries); /* the result of a restore counts them separately */
	print_counts(out, "In all", p.all);
	if (p.privileged > 0)
		terminal_say("Warning: the list grants admin or downstream rights in %zu of its steps", p.privileged);
	return CODE_OK;
}

struct json_printer {
	FILE *out;
	enum snapshot_action action;
	struct buf text;
};

/* Keeps the last character, from which the JSON writer knows whether a comma is needed. */
static void flush_json(struct json_printer *p)
{
	fwrite(p->text.data, 1, p->text.len - 1, p->out);
	buf_consume(&p->text, p->text.len - 1);
}

static enum code print_element(void *ctx, const struct snapshot_change *change, struct err *err __attribute__((unused)))
{
	OWN_STRUCT(arena) arena = arena_new();
	struct json_printer *p = ctx;
	const Pb__Entry *entry;

	if (change->action != p->action)
		return CODE_OK;
	entry = entry_of(change, arena);
	json_write(&p->text, J_BEGIN_OBJECT(NULL), J_STR("kind", kinds[change->kind]), J_STR("id", change->name),
		   J_OPT("spiffe_id", spiffe_id_of(entry, arena)),
		   J_IF(change->only_creation_time, J_BOOL("only_creation_time", true)));
	if (entry != NULL)
		json_write(&p->text, J_IF(entry->admin, J_BOOL("admin", true)),
			   J_IF(entry->downstream, J_BOOL("downstream", true)),
			   J_IF(entry->store_svid, J_BOOL("store_svid", true)),
			   J_IF(entry->n_federates_with > 0,
				J_STRINGS("federates_with", entry->federates_with, entry->n_federates_with)));
	json_write(&p->text, J_END_OBJECT);
	flush_json(p);
	return CODE_OK;
}

static enum code print_lists(FILE *out, const struct snapshot_diff *plan, bool other_cluster, struct err *err)
{
	struct json_printer p = { out };
	enum code rc = CODE_OK;

	json_write(&p.text, J_BEGIN_OBJECT(NULL));
	for (; p.action < SNAPSHOT_ACTIONS && rc == CODE_OK; p.action++) {
		json_write(&p.text, J_BEGIN_ARRAY(actions[p.action]));
		rc = snapshot_diff_each(plan, print_element, &p, err);
		json_write(&p.text, J_END_ARRAY);
	}
	json_write(&p.text, J_IF(other_cluster, J_BOOL("other_cluster", true)), J_END_OBJECT);
	if (rc == CODE_OK)
		fprintf(out, "%s\n", buf_text(&p.text));
	buf_done(&p.text);
	return rc;
}

enum code restore_plan_print(FILE *out, const struct snapshot_diff *plan, bool json, bool other_cluster,
			     struct err *err)
{
	return json ? print_lists(out, plan, other_cluster, err) : print_text(out, plan, err);
}

/* --- warnings --- */

/* The remedy is not `federation refresh`: with https_spiffe, the outdated keys would verify the endpoint. */
#define BUNDLE_SET "`" NAME " bundle set -id TRUST_DOMAIN -path FILE`"

bool restore_warn_bundles(const struct partners *partners, bool missing_only)
{
	OWN_BUF kept = { 0 }, outdated = { 0 };

	for (size_t i = 0; i < partners->n; i++) {
		const struct partner *p = &partners->items[i];
		struct span now = p->bundle[PARTNER_NOW], saved = p->bundle[PARTNER_IN_FILE];
		bool differs = now.len != saved.len || (now.len > 0 && memcmp(now.data, saved.data, now.len) != 0);
		bool stays = now.len > 0 && (missing_only || partners_keep_bundle(partners, p->trust_domain));
		/* The server has not refreshed the bundle since the relationship was deleted. */
		bool resumes = p->related[PARTNER_IN_FILE] && !p->related[PARTNER_NOW] && !p->configured[PARTNER_NOW];

		if (differs && stays && !missing_only)
			buf_printf(&kept, "%s%s", kept.len > 0 ? ", " : "", printable(p->trust_domain));
		if ((differs && !stays && saved.len > 0) || (resumes && now.len > 0))
			buf_printf(&outdated, "%s%s", outdated.len > 0 ? ", " : "", printable(p->trust_domain));
	}
	if (kept.len > 0)
		terminal_say("Note: the restore keeps these federated bundles, because the server may have fetched "
			     "them since the snapshot: %s. To replace one, use " BUNDLE_SET ".",
			     buf_text(&kept));
	if (outdated.len > 0)
		terminal_say("Warning: after the restore, these federated bundles may be outdated and contain revoked "
			     "keys: %s. After the restore, get a current bundle from each of these trust domains, and "
			     "store it with " BUNDLE_SET,
			     buf_text(&outdated));
	return outdated.len > 0;
}

struct aliases {
	struct arena *arena;
	const Pb__Entry **items;
	size_t n;
};

static enum code note_alias(void *ctx, const struct snapshot_change *change, struct err *err __attribute__((unused)))
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Entry *entry = change->action == SNAPSHOT_DELETE ? entry_of(change, arena) : NULL;
	struct aliases *aliases = ctx;

	if (entry != NULL && agent_name_in_alias(entry) != NULL)
		ARENA_PUSH(aliases->arena, aliases->items, aliases->n, entry_of(change, aliases->arena));
	return CODE_OK;
}

void restore_warn_agent_names(struct cli *cli, const struct snapshot_diff *plan)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsResponse *page;
	struct list_reader list = { cli, RPC(ListAgents, &request, &page) };
	struct aliases aliases = { cli->arena };
	struct err ignored = { 0 };

	if (snapshot_diff_each(plan, note_alias, &aliases, &ignored) != CODE_OK || aliases.n == 0)
		return;
	while (listing_next(&list, &ignored)) {
		const char *id = spiffe_id_text(page->agents[list.index]->id, list.scratch);

		for (size_t i = 0; i < aliases.n; i++)
			if (strcmp(aliases.items[i]->selectors[0]->value, id) == 0)
				terminal_say(
					"Warning: the restore keeps the agent %s, but deletes its name. To give the "
					"name back, run this afterward:\n  " NAME
					" entry create -spiffeID %s -parentID %s -selector spiffe_id:%s",
					printable(agent_name_in_alias(aliases.items[i])),
					printable(aliases.items[i]->spiffe_id->path), printable(id), printable(id));
	}
	(void)!listing_end(&list);
}

void restore_warn_other_cluster(const struct snapshot_file *file)
{
	const char *id = file->about.head->cluster_id;

	terminal_say("Warning: this snapshot is from another %s%s. A restore into a running cluster copies only "
		     "entries, federation relationships and federated bundles. It does not restore keys, CAs or "
		     "agents, so the snapshot's agents get no access to this cluster.\n"
		     "To recover a lost cluster with its keys and agents, restore offline instead, on a machine where "
		     "no server runs: `" NAME " init -restore BACKUP -identity KEY`. See \"Restore from a "
		     "backup\" in docs/incidents/disaster-recovery.md",
		     id[0] != '\0' ? "cluster, " : "server", printable(id));
}

/* --- creating the missing records --- */

/* The records of one call: several entries, or one record of another kind. */
struct batch {
	struct cli *cli;
	struct snapshot_diff *plan;
	size_t refused;
	struct arena *arena; /* holds the changes, the request and the reply */
	size_t n, bytes;
	struct snapshot_change *changes;
};

static void batch_begin(struct batch *b)
{
	b->arena = arena_new();
	b->n = b->bytes = 0;
	b->changes = arena_alloc(b->arena, BATCH * sizeof *b->changes);
}

static enum code batch_send(struct batch *b, struct err *err)
{
	const struct creation *call = &creations[b->changes[0].kind];
	const void **items = arena_alloc(b->arena, b->n * sizeof *items);
	ProtobufCMessage *reply;

	for (size_t i = 0; i < b->n; i++)
		items[i] = snapshot_message(b->changes[i].kind, b->changes[i].bytes, b->arena);
	TRY(call_in(b->cli, b->arena, rpc_with(call->rpc, batch_request(call->request, items, b->n, b->arena), &reply),
		    err));
	for (size_t i = 0; i < b->n; i++) {
		const Pb__Status *status = batch_status(reply, i);

		if (status != NULL && status->code == CODE_OK)
			continue;
		not_created(b->plan, &b->changes[i],
			    status != NULL ? status->message : "the server returned no result");
		b->refused += status == NULL || status->code != CODE_ALREADY_EXISTS;
	}
	arena_free(b->arena);
	batch_begin(b);
	return CODE_OK;
}

/* A snapshot has its bundles before the relationships and entries that need them, and its entries last. */
static enum code batch_add(void *ctx, const struct snapshot_change *change, struct err *err)
{
	struct batch *b = ctx;
	struct snapshot_change *copy;

	if (b->n > 0 && change->kind != SNAPSHOT_ENTRY)
		TRY(batch_send(b, err));
	copy = &b->changes[b->n++];
	*copy = *change;
	copy->name = arena_strdup(b->arena, change->name);
	copy->bytes.data = arena_memdup(b->arena, change->bytes.data, change->bytes.len);
	b->bytes += change->bytes.len;
	return change->kind != SNAPSHOT_ENTRY || b->n == BATCH || b->bytes >= BATCH_BYTES ? batch_send(b, err)
											  : CODE_OK;
}

enum code restore_plan_create(struct cli *cli, struct snapshot_diff *plan, size_t *refused, struct err *err)
{
	struct batch b = { cli, plan };
	enum code rc;

	batch_begin(&b);
	rc = snapshot_diff_each(plan, batch_add, &b, err);
	if (rc == CODE_OK && b.n > 0)
		rc = batch_send(&b, err);
	arena_free(b.arena);
	*refused = b.refused;
	return rc;
}
