/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/explain/deletion_warnings.h"

#include "base/gotime.h"
#include "base/string_list.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "cmd/holders.h"
#include "proto/holding_key.h"
#include "store/codec.h"
#include "store/entry_set.h"

#include "entry.pb-c.h"

#include <string.h>
#include <sys/param.h>

enum { NAMED_MAX = 10, ENTRIES_MAX = 1000, HOLDERS_MAX = 5000 };

/* NULL: the holder does not use the identity. */
static const char *use_of(const Pb__Holder *holder, const Pb__Coverage *coverage, struct arena *arena)
{
	const Pb__Holding *holding = holder->holding;

	if (holding->workloads > 0)
		return arena_printf(arena, "is in use by %u %s on", holding->workloads,
				    cli_plural(holding->workloads, "workload", "workloads"));
	if (strcmp(holder->state, USAGE_IN_USE) == 0)
		return arena_printf(arena, "was fetched %s by %s", holders_time(holding->fetched_at, coverage, arena),
				    strcmp(holder->via, "agent") == 0 ? "a workload on" : holder->via);
	return strcmp(holder->state, "unknown") == 0 ? "may be in use on" : NULL;
}

static void print_holders(const Pb__Holders *all, bool is_partial, struct arena *arena)
{
	const char *gaps = holders_gaps(all->coverage, all, arena);
	char time[GO_TIME_MAX];
	int64_t last_s = 0;
	size_t n = 0;

	fflush(stdout);
	for (size_t i = 0; i < all->n_holders; i++) {
		const Pb__Holder *holder = all->holders[i];
		const char *use = use_of(holder, all->coverage, arena);

		if (strcmp(holder->state, HOLDER_REVOKED) != 0)
			last_s = MAX(last_s, holder->holding->expires_at);
		if (use != NULL && n++ < NAMED_MAX)
			terminal_say("Warning: %s %s %s", printable(holder->spiffe_id), printable(use),
				     printable(holder->name));
	}
	if (n > NAMED_MAX || (is_partial && all->n_holders > 0))
		terminal_say("Warning: further workloads may be affected; `" NAME " holders` lists all");
	if (last_s > all->coverage->now)
		terminal_say("Note: the issued SVIDs stay valid until %s (%s)", go_time_rfc3339(last_s, time),
			     holders_time(last_s, all->coverage, arena));
	if (gaps[0] != '\0')
		terminal_say("Note: the affected workloads are not all known. %s", printable(gaps));
}

static void warn(struct cli *cli, const Pb__HoldersRequest *request, bool is_partial)
{
	Pb__Holders *all;

	if (!flags_are_spires() && holders_fetch(cli, request, HOLDERS_MAX, &all, &(struct err){ 0 }) == CODE_OK)
		print_holders(all, is_partial || all->next_page != 0, cli->arena);
	cli->lost = false; /* the calls were reads */
}

void deletion_warn_entries(struct cli *cli, const char **entry_ids, size_t n)
{
	Pb__HoldersRequest request = PB__HOLDERS_REQUEST__INIT;

	request.entry_ids = entry_ids;
	request.n_entry_ids = MIN(n, ENTRIES_MAX);
	request.with_dependents = true;
	if (n > 0)
		warn(cli, &request, n > ENTRIES_MAX);
}

void deletion_warn_agent(struct cli *cli, const char *agent_id)
{
	Pb__HoldersRequest request = PB__HOLDERS_REQUEST__INIT;

	request.agent_id = agent_id;
	warn(cli, &request, false);
}

/* Adds the paths of the first entries of that parent. Returns the ID that a join token's alias gives it, or NULL. */
static Pb__SPIFFEID *add_children(struct cli *cli, Pb__SPIFFEID *parent, struct strings *paths)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	const Pb__ListEntriesResponse *page;
	struct list_reader list = { cli, RPC(ListEntries, &request, &page) };
	Pb__SPIFFEID *alias = NULL;
	struct err ignored = { 0 };

	filter.by_parent_id = parent;
	request.filter = &filter;
	while (paths->n <= NAMED_MAX && listing_next(&list, &ignored)) {
		const Pb__Entry *entry = page->entries[list.index];

		if (entry->spiffe_id != NULL && entry_is_token_alias(entry))
			alias = message_copy(entry->spiffe_id, cli->arena);
		else if (entry->spiffe_id != NULL)
			ARENA_PUSH(cli->arena, paths->items, paths->n,
				   arena_strdup(cli->arena, entry->spiffe_id->path));
	}
	(void)!listing_end(&list);
	return alias;
}

const char *deletion_remaining_entries(struct cli *cli, Pb__SPIFFEID *agent)
{
	struct strings paths = { 0 };
	Pb__SPIFFEID *alias = flags_are_spires() ? NULL : add_children(cli, agent, &paths);

	if (alias != NULL)
		add_children(cli, alias, &paths);
	cli->lost = false; /* the calls were reads */
	if (paths.n == 0)
		return NULL;
	return arena_printf(cli->arena, "these entries remain: %s%s. Delete them only if no agent has or will get %s",
			    strings_join(cli->arena, paths.items, MIN(paths.n, NAMED_MAX), ", "),
			    paths.n > NAMED_MAX ? " and more" : "",
			    alias != NULL ? arena_printf(cli->arena, "the ID %s", alias->path) : "this ID");
}
