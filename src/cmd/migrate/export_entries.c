/* SPDX-License-Identifier: Apache-2.0 */
/* `export entries`: prints entries as a -data file or as YAML, which `apply` reads. The output has a stable order and
 * no defaults, so that it suits version control. It also works with SPIRE. */
#include "base/gotext.h"
#include "base/json_writer.h"
#include "cli/cli.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/find.h"
#include "cmd/input/entry_json.h"
#include "cmd/migrate/entry_yaml.h"
#include "store/codec.h"
#include "store/entry_set.h"
#include "store/snapshot_token.h"
#include "store/store.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct export_options {
	struct cli_flags cli;
	const char *set, *path;
	bool unmanaged, yaml;
};

static const char any_set[] = ""; /* by its address, it differs from an empty -set, such as an unset shell variable */

/* "pretty" means JSON, because scripts pass -output to every command. */
static enum code set_yaml(void *field, const char *text, struct arena *arena, struct err *err)
{
	*(bool *)field = strcasecmp(text, "yaml") == 0;
	if (*(bool *)field || cli_set_output(&(enum output){ OUTPUT_UNSET }, text, arena, NULL) == CODE_OK)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT, "use json or yaml");
}

static const struct flag export_flags[] = {
	CLI_SOCKET_FLAG(struct export_options),
	FLAG_VALUE(struct export_options, yaml, "output", set_yaml, "Output format: json (the default) or yaml"),
	FLAG_STRING(struct export_options, set, "set", any_set, "Export only the entries of this set"),
	FLAG_BOOL(struct export_options, unmanaged, "unmanaged", "Export only the entries that belong to no set"),
	FLAG_STRING(struct export_options, path, "path", "",
		    "Export only the entries whose SPIFFE ID has this path or a path below it"),
	FLAG_END,
};

struct selection {
	Pb__Entry **entries;
	size_t n, generated;
};

/* /ns/a does not match /ns/ab. */
static bool is_within(const char *path, const char *prefix)
{
	size_t len = strlen(prefix);

	return len == 0 ||
	       (strncmp(path, prefix, len) == 0 && (prefix[len - 1] == '/' || path[len] == '/' || path[len] == '\0'));
}

static bool is_selected(const struct export_options *o, const Pb__Entry *entry, struct arena *scratch)
{
	return entry->spiffe_id != NULL && entry->parent_id != NULL && is_within(entry->spiffe_id->path, o->path) &&
	       (o->set == any_set || set_entry_name(o->set, entry->id) != NULL) &&
	       (!o->unmanaged || set_of_id(entry->id, scratch) == NULL);
}

static enum code select_entries(struct cli *cli, const struct export_options *o, struct rpc rpc, struct selection *out,
				struct err *err)
{
	Pb__ListEntriesResponse *page;
	struct list_reader list = { cli, rpc_with(rpc, rpc.request, &page), "Reading from the server" };
	enum code rc;

	*out = (struct selection){ 0 };
	while (listing_next(&list, err)) {
		const Pb__Entry *entry = page->entries[list.index];

		if (!is_selected(o, entry, list.scratch))
			continue;
		if (entry_is_generated(entry))
			out->generated++;
		else
			listing_keep(&list, message_copy(entry_normalized(entry, list.scratch), cli->arena));
	}
	rc = listing_end(&list);
	out->entries = (Pb__Entry **)list.kept;
	out->n = list.n_kept;
	return rc;
}

static enum code fetch_entries(struct cli *cli, const struct export_options *o, struct selection *out, struct err *err)
{
	Pb__FindEntriesRequest set = PB__FIND_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesRequest all = PB__LIST_ENTRIES_REQUEST__INIT;
	enum code rc = CODE_OK;

	if (o->set != any_set) {
		find_add_entry_query(&set, cli->arena)->id_prefix = set_entry_id(o->set, "", cli->arena);
		rc = select_entries(cli, o, RPC(FindEntries, &set, NULL), out, err);
	}
	if (o->set == any_set || find_is_refused(rc))
		rc = select_entries(cli, o, RPC(ListEntries, &all, NULL), out, err);
	return rc == CODE_OK ? rc : err_wrap(err, rc, "cannot list the entries");
}

static int by_spiffe_id(const void *left, const void *right)
{
	const Pb__Entry *a = *(Pb__Entry *const *)left, *b = *(Pb__Entry *const *)right;
	int order = strcmp(a->spiffe_id->path, b->spiffe_id->path);

	return order != 0 ? order : strcmp(a->id, b->id);
}

/* With -set, names have no prefix, so that the file also fits a set of another name. */
static const char *exported_name(const struct export_options *o, const char *id, struct arena *arena)
{
	const char *name = o->set != any_set ? set_entry_name(o->set, id) : id;

	return set_of_id(name, arena) == NULL ? name : id;
}

static void print_entry_json(const struct export_options *o, Pb__Entry *entry, bool is_last)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF compact = { 0 }, lines = { 0 };

	entry_json_write(&compact, entry, exported_name(o, entry->id, arena), arena);
	json_indent(&lines, buf_span(&compact), "  ");
	for (const char *line = buf_text(&lines), *end; *line != '\0'; line = end + (*end == '\n')) {
		end = strchrnul(line, '\n');
		printf("    %.*s%s\n", (int)(end - line), line, line[0] == '}' && !is_last ? "," : "");
	}
}

static void print_json_file(const struct export_options *o, struct selection found, struct arena *arena)
{
	printf("{\n  %s: [%s", json_text(arena, J_STR(NULL, entries_json_shape.fields->name)), found.n > 0 ? "\n" : "");
	for (size_t i = 0; i < found.n; i++)
		print_entry_json(o, found.entries[i], i + 1 == found.n);
	printf("%s]\n}\n", found.n > 0 ? "  " : "");
}

/* A UUID becomes the path's last segment and the UUID's last group, which keeps the name unique and stable. */
static const char *readable_name(const struct export_options *o, const Pb__Entry *entry, struct arena *arena)
{
	const char *id = entry->id, *slash = strrchr(entry->spiffe_id->path, '/');

	if (slash == NULL || strlen(id) != 36 || strspn(id, "0123456789abcdef-") != 36 || id[23] != '-')
		return exported_name(o, id, arena);
	return arena_printf(arena, "%.50s%s", arena_strndup(arena, slash + 1, strcspn(slash + 1, ".")), id + 23);
}

/* A caller with a role gets the hash of an unused join token. */
static void warn_of_placeholders(Pb__Entry *const *entries, size_t n)
{
	size_t hidden = 0;

	for (size_t i = 0; i < n; i++) {
		OWN_STRUCT(arena) arena = arena_new();

		hidden += snapshot_hides_token(message_pack_arena(entries[i], arena));
	}
	if (hidden > 0)
		terminal_say("Warning: %zu %s the hash of a join token ('sha256-'), which matches no agent. Only an "
			     "administrator can export an unused token",
			     hidden, cli_plural(hidden, "entry has", "entries have"));
}

static enum code check_options(const struct export_options *o, struct arena *arena, struct err *err)
{
	if (o->set != any_set && o->unmanaged)
		return err_set(err, CODE_INVALID_ARGUMENT, "-set and -unmanaged cannot be combined");
	if (o->path[0] != '\0' && o->path[0] != '/')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "invalid -path %s: give the path of a SPIFFE ID, such as /ns/payments",
			       go_quoted(arena, o->path));
	return o->set != any_set ? set_check_name(o->set, err) : CODE_OK;
}

static enum code export_entries(struct cli *cli, const void *options, struct err *err)
{
	const struct export_options *o = options;
	struct selection found = { 0 };

	TRY(check_options(o, cli->arena, err));
	TRY(BUSY("Reading the entries", fetch_entries(cli, o, &found, err)));
	if (found.n > 0)
		qsort(found.entries, found.n, sizeof *found.entries, by_spiffe_id);
	for (size_t i = 0; i < found.n; i++)
		selectors_sort(found.entries[i]->selectors, found.entries[i]->n_selectors);
	for (size_t i = 0; o->yaml && i < found.n; i++)
		TRY(entry_yaml_print(found.entries[i], readable_name(o, found.entries[i], cli->arena), err));
	if (!o->yaml || found.n == 0) /* JSON is also YAML */
		print_json_file(o, found, cli->arena);
	if (fflush(stdout) != 0 || ferror(stdout))
		return err_errno(err, CODE_INTERNAL, errno, "write", "standard output");
	if (found.generated > 0)
		terminal_say("Left out %zu %s that the registrar or a join token created", found.generated,
			     cli_plural(found.generated, "entry", "entries"));
	warn_of_placeholders(found.entries, found.n);
	if (found.n == 0)
		terminal_say("Warning: no entry matches, so the exported list is empty");
	return CODE_OK;
}

const struct cli_command cmd_export_entries = { { "export entries", export_flags, "[PATH]", .argument = "path",
						  .only_reads = true },
						sizeof(struct export_options),
						export_entries };
