/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/explain/widening.h"

#include "base/string_list.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "config/oidc.h"

#include "entry.pb-c.h"
#include "exchange.pb-c.h"

#include <string.h>

enum { LISTED_MAX = 10 };

struct search {
	struct cli *cli;
	struct strings templates;
	struct strings written_ids, kept_paths, left_paths; /* sorted before use */
	const char *td;
};

/* SPIRE has no issuers. A caller who may not read them may not read entries either. */
static enum code read_templates(struct cli *cli, struct strings *out, struct err *err)
{
	const Pb__ExplainTokenRequest request = PB__EXPLAIN_TOKEN_REQUEST__INIT;
	const Pb__TokenExplanation *known;
	enum code rc =
		flags_are_spires() ? CODE_UNIMPLEMENTED : cli_call(cli, RPC(ExplainToken, &request, &known), err);

	*out = rc == CODE_OK ? (struct strings){ known->paths, known->n_paths } : (struct strings){ 0 };
	return rc == CODE_UNIMPLEMENTED || rc == CODE_PERMISSION_DENIED ? CODE_OK : rc;
}

static const char *template_of(const struct search *s, const char *path)
{
	for (size_t i = 0; i < s->templates.n; i++)
		if (issuer_template_covers(s->templates.items[i], path))
			return s->templates.items[i];
	return NULL;
}

static enum code note_write(struct search *s, const struct entry_write *write, struct err *err)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT;
	const Pb__Entry *before = write->before;
	struct arena *arena = s->cli->arena;

	if (write->after != NULL && write->after->spiffe_id != NULL)
		ARENA_PUSH(arena, s->kept_paths.items, s->kept_paths.n, write->after->spiffe_id->path);
	if (write->is_creation)
		return CODE_OK;
	request.id = write->id;
	if (before == NULL) {
		enum code rc = cli_call(s->cli, RPC(GetEntry, &request, &before), err);

		if (rc != CODE_OK) /* the write reports an entry that is missing or hidden */
			return rc == CODE_NOT_FOUND || rc == CODE_INVALID_ARGUMENT || rc == CODE_PERMISSION_DENIED
				       ? CODE_OK
				       : rc;
	}
	if (template_of(s, before->spiffe_id->path) == NULL)
		return CODE_OK;
	s->td = before->spiffe_id->trust_domain;
	ARENA_PUSH(arena, s->written_ids.items, s->written_ids.n, write->id);
	ARENA_PUSH(arena, s->left_paths.items, s->left_paths.n, before->spiffe_id->path);
	return CODE_OK;
}

static enum code keeps_an_entry(const struct search *s, const char *path, bool *out, struct err *err)
{
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__EntryMask only_id = PB__ENTRY_MASK__INIT;
	Pb__SPIFFEID id = PB__SPIFFEID__INIT;
	Pb__ListEntriesResponse *stored;

	*out = strings_sorted_have(s->kept_paths.items, s->kept_paths.n, path);
	if (*out)
		return CODE_OK;
	id.trust_domain = s->td;
	id.path = path;
	filter.by_spiffe_id = &id;
	request.filter = &filter;
	request.output_mask = &only_id;
	TRY(listing_read(s->cli, RPC(ListEntries, &request, &stored), err));
	for (size_t i = 0; i < stored->n_entries; i++)
		*out |= !strings_sorted_have(s->written_ids.items, s->written_ids.n, stored->entries[i]->id);
	return CODE_OK;
}

void widening_warn(const char *path, const char *template)
{
	terminal_say(
		"Warning: while %s has no entry, the issuer's path %s gives that ID to every token that fits, also "
		"to pull requests. To block an ID, keep an entry that matches no token.",
		printable(path), printable(template));
}

static bool only_creates(const struct entry_write *writes, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (!writes[i].is_creation)
			return false;
	return true;
}

enum code widening_find(struct cli *cli, const struct entry_write *writes, size_t n, const char **question,
			struct err *err)
{
	struct search s = { cli };
	size_t opened = 0;

	*question = NULL;
	if (!only_creates(writes, n))
		TRY(read_templates(cli, &s.templates, err));
	for (size_t i = 0; i < n && s.templates.n > 0; i++)
		TRY(note_write(&s, &writes[i], err));
	cli->lost = false; /* the calls were reads */
	if (s.left_paths.n == 0)
		return CODE_OK;
	s.written_ids.n = strings_sort_unique(s.written_ids.items, s.written_ids.n);
	s.kept_paths.n = strings_sort_unique(s.kept_paths.items, s.kept_paths.n);
	s.left_paths.n = strings_sort_unique(s.left_paths.items, s.left_paths.n);
	for (size_t i = 0; i < s.left_paths.n; i++) {
		const char *path = s.left_paths.items[i];
		bool is_kept;

		TRY(keeps_an_entry(&s, path, &is_kept, err));
		if (!is_kept && opened++ < LISTED_MAX)
			widening_warn(path, template_of(&s, path));
	}
	cli->lost = false; /* the calls were reads */
	if (opened > 0)
		*question = arena_printf(cli->arena, "This opens %zu SPIFFE %s to more tokens.", opened,
					 cli_plural(opened, "ID", "IDs"));
	return CODE_OK;
}

enum code widening_confirm(struct cli *cli, const struct entry_write *writes, size_t n, bool yes, struct err *err)
{
	const char *question;

	TRY(widening_find(cli, writes, n, &question, err));
	return question == NULL || yes ? CODE_OK : cli_confirm(cli, question, err);
}

enum code widening_is_possible(struct cli *cli, bool *out, struct err *err)
{
	struct strings templates;

	TRY(read_templates(cli, &templates, err));
	*out = templates.n > 0;
	return CODE_OK;
}
