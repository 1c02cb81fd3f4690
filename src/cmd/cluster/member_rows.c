/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/cluster/member_rows.h"

#include "api/status/cluster_decode.h"
#include "base/arena.h"
#include "cli/table.h"

#include <inttypes.h>

enum column { MEMBER, ROLE, STATE, PEER_ADDRESS, API_ADDRESS, APPLIED, LAG, CONTACT, SOFTWARE, ZONE, COLUMNS };

static const char *const headers[COLUMNS] = { "NAME",     "ROLE", "STATE",    "PEER ADDRESS", "API ADDRESS",
					      ">APPLIED", ">LAG", ">CONTACT", "VERSION",      "ZONE" };

/* A narrow terminal loses these columns, in this order. */
static const enum column optional[] = { APPLIED, API_ADDRESS, CONTACT, PEER_ADDRESS };

struct row {
	const char *cells[COLUMNS];
	enum terminal_style state_style;
};

static enum terminal_style style_of(const Pb__ClusterMember *member)
{
	enum cluster_state state = member_state_of(member);

	if (member->slow || state == STATE_LAGGING)
		return STYLE_WARNING;
	return state == STATE_UP ? STYLE_GOOD : state == STATE_REMOVED ? STYLE_PLAIN : STYLE_BAD;
}

static struct row row_of(const Pb__ClusterMember *member, struct arena *arena)
{
	struct row row = { {
		[MEMBER] = member->name,
		[ROLE] = member->role,
		[STATE] = member->slow ? "slow" : member->state,
		[PEER_ADDRESS] = member->peer_address,
		[API_ADDRESS] = member->api_address,
		[APPLIED] = arena_printf(arena, "%" PRIu64, member->applied),
		[LAG] = arena_printf(arena, "%" PRIu64, member->lag),
		[CONTACT] = member->last_contact_ms < 0
				    ? "never"
				    : arena_printf(arena, "%" PRId64 " ms", member->last_contact_ms),
		[SOFTWARE] = member->version,
		[ZONE] = member->zone[0] != '\0' ? member->zone : "-",
	} };

	if (member_state_of(member) == STATE_REMOVED)
		row.cells[ROLE] = row.cells[APPLIED] = row.cells[LAG] = row.cells[CONTACT] = "-";
	row.state_style = style_of(member);
	return row;
}

static struct text_table *make_table(const struct row *rows, size_t n, const bool *hidden)
{
	const char *shown[COLUMNS + 1] = { 0 };
	struct text_table *table;
	size_t n_shown = 0;

	for (enum column column = 0; column < COLUMNS; column++)
		if (!hidden[column])
			shown[n_shown++] = headers[column];
	table = table_new(shown);
	for (size_t i = 0; i < n; i++)
		for (enum column column = 0; column < COLUMNS; column++) {
			if (hidden[column])
				continue;
			table_cell(table, rows[i].cells[column]);
			if (column == STATE)
				table_style(table, rows[i].state_style);
		}
	return table;
}

static void print_rows(FILE *out, const struct row *rows, size_t n, bool with_zones)
{
	bool hidden[COLUMNS] = { [ZONE] = !with_zones };
	int width = terminal_width(out); /* 0: a pipe, which gets all columns */

	for (size_t dropped = 0;; hidden[optional[dropped++]] = true) {
		OWN_STRUCT(text_table) table = make_table(rows, n, hidden);

		if (width == 0 || table_width(table) <= width || dropped == sizeof optional / sizeof *optional) {
			table_print(table, out);
			return;
		}
	}
}

void member_rows_print(FILE *out, const Pb__ClusterMember *const *members, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct row *rows = arena_alloc(arena, n * sizeof *rows);
	bool with_zones = false;

	for (size_t i = 0; i < n; i++) {
		rows[i] = row_of(members[i], arena);
		with_zones |= members[i]->zone[0] != '\0' && member_state_of(members[i]) != STATE_REMOVED;
	}
	print_rows(out, rows, n, with_zones);
}
