/* SPDX-License-Identifier: Apache-2.0 */
/* `ca list`: the authorities as a table, and as JSON. */
#include "base/gotime.h"
#include "cli/table.h"
#include "cmd/ca/authorities.h"
#include "cmd/commands.h"

#include <string.h>

enum { SHORT_ID = 8 };

void authority_put_json(struct buf *out, const Pb__Authority *a)
{
	json_write_object(out, J_STR("node", a->node), J_STR("kind", authority_kind_name(a)),
			  J_STR("state", authority_state_name(a)), J_STR("authority_id", a->id),
			  J_NUM("issued_at", a->issued_at), J_NUM("expires_at", a->expires_at),
			  J_BOOL("tainted", a->tainted), J_STR("upstream_authority_id", a->upstream_id),
			  J_NUM("may_sign_at", a->may_sign_at), J_BOOL("being_replaced", a->replace));
}

void authorities_put_json(struct buf *out, const Pb__Authorities *all)
{
	json_write(out, J_BEGIN_OBJECT(NULL), J_NUM("now", all->now), J_BEGIN_ARRAY("authorities"));
	for (size_t i = 0; i < all->n_authorities; i++)
		authority_put_json(out, all->authorities[i]);
	json_write(out, J_END_ARRAY, J_BEGIN_ARRAY("unanswered"));
	for (size_t i = 0; i < all->n_nodes; i++)
		if (all->nodes[i]->error[0] != '\0')
			json_write_object(out, J_STR("node", all->nodes[i]->name),
					  J_STR("error", all->nodes[i]->error));
	json_write(out, J_END_ARRAY, J_NUM("rotation_began_at", all->rotation_began_at),
		   J_BOOL("truncated", all->truncated), J_END_OBJECT);
}

static void add_note(struct buf *notes, const char *text, const char *detail)
{
	buf_printf(notes, "%s%s%s", notes->len > 0 ? ", " : "", text, detail);
}

static void add_row(struct text_table *table, const Pb__Authorities *all, const Pb__Authority *a)
{
	bool expired = a->expires_at != 0 && a->expires_at <= all->now;
	char when[GO_TIME_MAX], upstream[SHORT_ID + 1];
	OWN_BUF notes = { 0 };

	if (a->tainted)
		add_note(&notes, "tainted", "");
	if (expired)
		add_note(&notes, "expired", "");
	if (a->replace && all->rotation_began_at != 0)
		add_note(&notes, "being replaced", "");
	if (a->may_sign_at != 0)
		add_note(&notes, "may sign at ", go_time_rfc3339(a->may_sign_at, when));
	snprintf(upstream, sizeof upstream, "%s", a->upstream_id);
	if (upstream[0] != '\0')
		add_note(&notes, "issued by ", upstream);
	table_cell(table, a->node);
	table_cell(table, authority_kind_name(a));
	table_cell(table, authority_state_name(a));
	if (a->state == PB__AUTHORITY__STATE__ACTIVE)
		table_style(table, expired ? STYLE_BAD : STYLE_GOOD);
	table_cell(table, a->id);
	table_cell(table, a->expires_at != 0 ? go_time_rfc3339(a->expires_at, when) : "");
	table_cell(table, buf_text(&notes));
}

static void print_notes(const Pb__Authorities *all, const char *only_node)
{
	char when[GO_TIME_MAX];

	for (size_t i = 0; i < all->n_nodes; i++) {
		const Pb__AuthorityNode *node = all->nodes[i];

		if (node->error[0] != '\0' && (only_node == NULL || strcmp(node->name, only_node) == 0))
			terminal_say("Warning: %s did not answer (%s), so its rows show its last known state",
				     node->name[0] != '\0' ? printable(node->name) : "the server",
				     printable(node->error));
	}
	if (all->truncated)
		terminal_say("Note: the trust bundle has more authorities than this list shows. To see all of them, "
			     "run `" NAME " bundle show -format spiffe`");
	if (all->rotation_began_at != 0)
		terminal_say("Note: the rotation that began at %s is not finished. If `" NAME
			     " ca rotate` is no longer running, run it again",
			     go_time_rfc3339(all->rotation_began_at, when));
}

void authorities_print_table(const Pb__Authorities *all, const char *kind, const char *node)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("NODE", "KIND", "STATE", "AUTHORITY ID", "EXPIRES", "NOTES");

	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];

		if ((kind == NULL || strcmp(authority_kind_name(a), kind) == 0) &&
		    (node == NULL || strcmp(a->node, node) == 0))
			add_row(table, all, a);
	}
	table_print(table, stdout);
	print_notes(all, node);
}

struct list_options {
	struct cli_flags cli;
};

static enum code run(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	const Pb__Authorities *all;
	OWN_BUF json = { 0 };

	TRY(authorities_collect(cli, &all, err));
	if (!cli_json(cli)) {
		authorities_print_table(all, NULL, NULL);
		return CODE_OK;
	}
	authorities_put_json(&json, all);
	print_document(stdout, J_FROM(&json));
	return CODE_OK;
}

static const struct flag flags[] = { CLI_FLAGS(struct list_options), FLAG_END };

const struct cli_command cmd_ca_list = { { "ca list", flags, .only_reads = true }, sizeof(struct list_options), run };
