/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/holders.h"

#include "authorities.pb-c.h"
#include "base/duration_text.h"
#include "base/json_writer.h"
#include "base/string_list.h"
#include "cmd/caller_roles.h"

#include <stdlib.h>
#include <string.h>

enum code holders_fetch(struct cli *cli, const Pb__HoldersRequest *request, size_t max, Pb__Holders **out,
			struct err *err)
{
	Pb__HoldersRequest next = *request;
	Pb__Holder **items = NULL;
	Pb__Holders *page;
	size_t n = 0;

	*out = NULL;
	do {
		TRY(cli_call_in(cli, cli->arena, RPC(Holders, &next, &page), err));
		if (page->coverage == NULL)
			return err_set(err, CODE_INTERNAL, "the server's response is incomplete");
		*out = *out ?: page;
		if (page->coverage->n_silent > (*out)->coverage->n_silent)
			(*out)->coverage = page->coverage;
		for (size_t i = 0; i < page->n_holders; i++)
			if (page->holders[i]->holding != NULL)
				ARENA_PUSH(cli->arena, items, n, page->holders[i]);
		next.page = page->next_page;
	} while (next.page != 0 && n < max);
	(*out)->holders = items;
	(*out)->n_holders = n;
	(*out)->next_page = next.page;
	return CODE_OK;
}

const char *holders_gaps(const Pb__Coverage *coverage, const Pb__Holders *holders, struct arena *arena)
{
	OWN_BUF text = { 0 };

	if (coverage->n_silent > 0)
		buf_printf(&text, " These members did not answer: %s.",
			   strings_join(arena, coverage->silent, coverage->n_silent, ", "));
	if (coverage->overflowed)
		buf_puts(&text,
			 " A member's table, or one holder's share of it, has been full, so holders are missing.");
	if (holders != NULL && holders->n_absent_agents > 0)
		buf_printf(&text, " Agents that report no workloads, because they are offline or SPIRE's: %s.",
			   strings_join(arena, holders->absent_agents, holders->n_absent_agents, ", "));
	return arena_strdup(arena, buf_text(&text) + (text.len > 0));
}

const char *holders_time(int64_t unix_s, const Pb__Coverage *coverage, struct arena *arena)
{
	const char *duration = duration_rounded(llabs(unix_s - coverage->now), arena);

	return unix_s == 0              ? ""
	       : unix_s > coverage->now ? arena_printf(arena, "in %s", duration)
					: arena_printf(arena, "%s ago", duration);
}

const char *holding_serial_text(const Pb__Holding *holding, struct arena *arena)
{
	return holding->serial.len > 0 ? arena_hex(arena, holding->serial.data, holding->serial.len) : "";
}

/* A serial number begins like the ID of its CA (ca/serial.h). */
const char *holding_authority(const Pb__Holding *holding, const Pb__Authorities *all, struct arena *arena)
{
	const char *prefix = arena_printf(arena, "%.4s", holding_serial_text(holding, arena)), *found = NULL;

	for (size_t i = 0; all != NULL && i < all->n_authorities; i++)
		if (!all->authorities[i]->jwt && strncmp(all->authorities[i]->id, prefix, 4) == 0)
			found = found == NULL ? all->authorities[i]->id : prefix;
	return found ?: prefix;
}

const Pb__Authorities *holders_authorities(struct cli *cli)
{
	const Pb__ListAuthoritiesRequest request = PB__LIST_AUTHORITIES_REQUEST__INIT;
	const Pb__Authorities *all;
	const struct roles *roles;
	struct err ignored;

	return caller_roles_fetch(cli, &roles, &ignored) == CODE_OK && caller_may(roles, PERMIT_CLUSTER_READ) &&
			       cli_call(cli, RPC(ListAuthorities, &request, &all), &ignored) == CODE_OK
		       ? all
		       : NULL;
}

static void put_list(struct buf *out, const char *name, const char *const *items, size_t n)
{
	json_write(out, J_BEGIN_ARRAY(name));
	for (size_t i = 0; i < n; i++)
		json_write(out, J_STR(NULL, items[i]));
	json_write(out, J_END_ARRAY);
}

static void put_coverage(struct buf *out, const Pb__Coverage *coverage)
{
	json_write(out, J_NUM("watching_since", coverage->since), J_BOOL("overflowed", coverage->overflowed));
	put_list(out, "silent_members", coverage->silent, coverage->n_silent);
}

void holders_put_json(struct buf *out, const Pb__Holders *holders, const Pb__Authorities *all, struct arena *arena)
{
	json_write(out, J_BEGIN_ARRAY("holders"));
	for (size_t i = 0; i < holders->n_holders; i++) {
		const Pb__Holder *h = holders->holders[i];

		json_write_object(out, J_STR("spiffe_id", h->spiffe_id), J_STR("entry_id", h->entry_id),
				  J_STR("via", h->via), J_STR("id", h->id), J_STR("name", h->name),
				  J_STR("state", h->state), J_STR("serial", holding_serial_text(h->holding, arena)),
				  J_STR("ca", holding_authority(h->holding, all, arena)),
				  J_NUM("expires_at", h->holding->expires_at),
				  J_NUM("fetched_at", h->holding->fetched_at),
				  J_IF(h->counts_workloads, J_NUM("workloads", h->holding->workloads)),
				  J_STR("problem", h->holding->problem));
	}
	json_write(out, J_END_ARRAY);
	put_list(out, "absent_agents", holders->absent_agents, holders->n_absent_agents);
	put_coverage(out, holders->coverage);
}

void usage_put_json(struct buf *out, const Pb__Usage *usage)
{
	json_write(out, J_BEGIN_ARRAY("entries"));
	for (size_t i = 0; i < usage->n_entries; i++) {
		const Pb__EntryUsage *e = usage->entries[i];

		json_write_object(out, J_STR("entry_id", e->entry_id), J_STR("path", e->path), J_STR("state", e->state),
				  J_NUM("workloads", e->workloads), J_NUM("fetched_at", e->fetched_at),
				  J_STR("problem", e->problem));
	}
	json_write(out, J_END_ARRAY);
	if (usage->coverage != NULL)
		put_coverage(out, usage->coverage);
}
