/* SPDX-License-Identifier: Apache-2.0 */
/* The end of a failover drill: checks that every target has every acknowledged write, and deletes the test data. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "base/string_list.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "store/entry_set.h"

#include "agent.pb-c.h"
#include "entry.pb-c.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { DELETE_AT_ONCE = 200 };

struct found {
	uint8_t *there[DRILL_TARGETS_MAX]; /* for each writer, one byte for each of its writes */
	uint64_t n;
	const char **ids; /* the entries to delete, as the first node that answers lists them */
	size_t n_ids, cap_ids;
	bool has_ids;
};

static void note_entry(struct drill *drill, struct found *found, const Pb__Entry *entry, bool with_ids)
{
	unsigned writer;
	uint64_t n;

	if (with_ids) {
		if (found->n_ids == found->cap_ids)
			found->ids =
				xrealloc(found->ids, (found->cap_ids = 2 * found->cap_ids + 256) * sizeof *found->ids);
		found->ids[found->n_ids++] = arena_strdup(drill->arena, entry->id);
	}
	if (sscanf(entry->spiffe_id->path, "/drill/%*8[0-9a-f]/%u/%" SCNu64, &writer, &n) == 2 && writer < drill->n &&
	    n < found->n)
		found->there[writer][n] = 1;
}

struct target {
	struct drill *drill;
	size_t at;
};

static enum code fetch_from_target(struct list_reader *list, struct arena *arena, struct err *err)
{
	const struct target *target = list->ctx;

	return drill_call(target->drill, target->at, list->rpc, arena, err);
}

static enum code list_probe(struct drill *drill, size_t at, struct found *found, bool with_ids, struct err *err)
{
	Pb__SPIFFEID parent = PB__SPIFFEID__INIT;
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	const Pb__ListEntriesResponse *page;
	struct list_reader list = { &(struct cli){ .arena = drill->arena }, RPC(ListEntries, &request, &page),
				    .fetch = fetch_from_target, .ctx = &(struct target){ drill, at } };

	parent.trust_domain = drill->report.td;
	parent.path = arena_printf(drill->arena, "/drill/%s", drill->run);
	filter.by_parent_id = &parent;
	request.filter = &filter;
	while (listing_next(&list, err))
		note_entry(drill, found, page->entries[list.index], with_ids);
	return listing_end(&list);
}

/* Waits until the node has applied the revision. */
static enum code catch_up(struct drill *drill, size_t at, uint64_t revision, struct err *err)
{
	Pb__ClusterWaitRequest request = PB__CLUSTER_WAIT_REQUEST__INIT;

	request.revision = revision;
	return drill_call(drill, at, RPC(Wait, &request, NULL), drill->arena, err);
}

static void compare(struct drill *drill, struct found *found)
{
	const char **unchecked = arena_alloc(drill->arena, drill->n * sizeof *unchecked);
	size_t n_unchecked = 0;
	uint64_t revision = 0;
	struct err err = { 0 };

	for (size_t i = 0; i < drill->n; i++) {
		Pb__ClusterStatus *status;

		if (drill_status_of(drill, i, &status, &err) == CODE_OK && status->revision > revision)
			revision = status->revision;
	}
	for (size_t i = 0; i < drill->n; i++) {
		for (size_t w = 0; w < drill->n; w++) {
			assert(found->there[w] != NULL);
			memset(found->there[w], 0, found->n);
		}
		if (!found->has_ids)
			found->n_ids = 0;
		if (catch_up(drill, i, revision, &err) != CODE_OK ||
		    list_probe(drill, i, found, !found->has_ids, &err) != CODE_OK) {
			unchecked[n_unchecked++] =
				arena_printf(drill->arena, "%s (%s)", drill->targets[i].address, err.text);
			continue;
		}
		found->has_ids = true;
		for (size_t w = 0; w < drill->n; w++) {
			const uint8_t *there = found->there[w];

			assert(there != NULL);
			for (uint64_t n = 0; n < found->n; n++)
				drill->report.missing +=
					drill_load_acknowledged(drill->load, (unsigned)w, n) && !there[n];
		}
	}
	drill->report.n_unchecked = n_unchecked;
	drill->report.unchecked = strings_join(drill->arena, unchecked, n_unchecked, ", ");
	if (drill->report.missing > 0 && clock_wall_ms() >= drill->expiry_ms) { /* this process was suspended */
		drill->report.missing = 0;
		drill->report.n_unchecked = drill->n;
		drill->report.unchecked = "all nodes, because the test entries have expired";
	}
	drill->report.n_checked = drill->n - drill->report.n_unchecked;
}

static enum code delete_entries(struct drill *drill, const struct found *found, struct err *err)
{
	if (!found->has_ids)
		return err_set(err, CODE_UNAVAILABLE, "no node listed them");
	for (size_t at = 0; at < found->n_ids; at += DELETE_AT_ONCE) {
		Pb__BatchDeleteEntryRequest request = PB__BATCH_DELETE_ENTRY_REQUEST__INIT;
		const Pb__BatchDeleteEntryResponse *reply;

		request.ids = found->ids + at;
		request.n_ids = found->n_ids - at < DELETE_AT_ONCE ? found->n_ids - at : DELETE_AT_ONCE;
		TRY(drill_call_any(drill, RPC(BatchDeleteEntry, &request, &reply), err));
		for (size_t i = 0; i < reply->n_results; i++) {
			const Pb__Status *status = reply->results[i]->status;

			if (status != NULL && status->code != CODE_OK && status->code != CODE_NOT_FOUND)
				return err_set(err, CODE_INTERNAL, "%s", status->message);
		}
	}
	return CODE_OK;
}

static void warn_of_leftovers(const char *what, const struct err *err)
{
	terminal_say("Warning: could not delete %s: %s; the cluster deletes a drill's objects when they expire", what,
		     printable(err->text));
}

static void delete_entry_of(struct drill *drill, const struct probe_agent *agent)
{
	const char *id = probe_agent_entry(agent);
	struct err err = { 0 };

	if (id[0] != '\0' &&
	    delete_entries(drill, &(struct found){ .ids = &id, .n_ids = 1, .has_ids = true }, &err) != CODE_OK)
		warn_of_leftovers("a test entry", &err);
}

void drill_delete_agents(struct drill *drill)
{
	struct err err = { 0 };

	for (size_t i = 0; i < drill->n; i++) {
		struct probe_agent *agent = drill->targets[i].agent;
		Pb__SPIFFEID id = PB__SPIFFEID__INIT;
		Pb__DeleteAgentRequest request = PB__DELETE_AGENT_REQUEST__INIT;
		enum code rc;

		if (agent == NULL)
			continue;
		delete_entry_of(drill, agent);
		id.trust_domain = drill->report.td;
		id.path = probe_agent_path(agent);
		request.id = &id;
		rc = drill_call_any(drill, RPC(DeleteAgent, &request, NULL), &err);
		if (rc != CODE_OK && agent_is_for_drill(id.path))
			warn_of_leftovers("a test agent", &err);
		else if (rc != CODE_OK) /* it has joined at a member of the previous release */
			terminal_say("Warning: could not delete a test agent: %s; "
				     "run `" NAME " agent evict -spiffeID spiffe://%s%s`",
				     printable(err.text), drill->report.td, id.path);
		probe_agent_free(agent);
	}
}

void drill_verify_and_delete_entries(struct drill *drill)
{
	struct found found = { 0 };
	struct err err = { 0 };

	drill_load_result(drill->load, &drill->report.load);
	found.n = drill->report.load.writes + drill->report.load.given_up + 1;
	for (size_t w = 0; w < drill->n; w++)
		found.there[w] = xcalloc(found.n, 1);
	compare(drill, &found);
	if (delete_entries(drill, &found, &err) != CODE_OK)
		warn_of_leftovers("all test entries", &err);
	for (size_t w = 0; w < drill->n; w++)
		free(found.there[w]);
	free(found.ids);
}
