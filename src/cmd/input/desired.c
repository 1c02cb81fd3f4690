/* SPDX-License-Identifier: Apache-2.0 */
/* Parses each input file, passes its documents to the readers of the formats, and finds duplicates. */
#include "cmd/input/desired.h"

#include "base/io_source.h"
#include "base/json_file.h"
#include "base/text_hint.h"
#include "base/utf8.h"
#include "base/yaml.h"
#include "cmd/input/reader.h"
#include "store/codec.h"
#include "store/entry_set.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CONFLICT_MARKER "<<<<<<< "

enum { SCRATCH_MAX = 1 << 20 };

/* --- files --- */

/* Appends a likely cause of an error in this line, which the parser's message does not name. */
static void explain_line(struct reader *r, size_t line, struct buf *cause)
{
	const char *text = (const char *)r->text.data, *at = text;

	for (; line > 1 && strchr(at, '\n') != NULL; line--)
		at = strchr(at, '\n') + 1;
	at = arena_strndup(r->scratch, at, strcspn(at, "\n"));
	if (strncmp(text, CONFLICT_MARKER, strlen(CONFLICT_MARKER)) == 0 || strstr(text, "\n" CONFLICT_MARKER) != NULL)
		buf_puts(cause, "the file has an unresolved merge conflict (<<<<<<<)");
	else if (strstr(at, "{{") != NULL)
		buf_puts(cause, "the file seems to be a template; render it first, as with `helm template`");
	else if (r->is_yaml && at[strspn(at, " ")] == '\t')
		buf_puts(cause, "indent with spaces, not with tabs");
	else if (r->is_yaml)
		text_explain_first(at, cause);
}

static void read_document(struct reader *r, const struct json *document)
{
	OWN_BUF cause = { 0 };

	if (reader_kube_document(r, document) || reader_spire_document(r, document))
		return;
	if (r->out->mistakes.n < DESIRED_MESSAGES_MAX) /* each explanation scans the file */
		explain_line(r, reader_place(r, document).line, &cause);
	reader_mistake(r, document,
		       "unknown format: expected {\"entries\": [...]}, {\"federationRelationships\": [...]}, or a "
		       "resource of the kind ClusterStaticEntry or ClusterFederatedTrustDomain%s%s",
		       cause.len > 0 ? "; " : "", buf_text(&cause));
}

static void renew_scratch(struct reader *r)
{
	if (arena_used(r->scratch) < SCRATCH_MAX)
		return;
	arena_free(r->scratch);
	r->scratch = arena_new();
}

static enum code read_json_entry(void *ctx, const struct json *item, const struct json *list __attribute__((unused)),
				 struct err *err __attribute__((unused)))
{
	reader_spire_entry(ctx, item);
	renew_scratch(ctx);
	return CODE_OK;
}

static void read_json(struct reader *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span unread = r->text;
	const struct io_reader source = io_from_span(&unread);
	size_t offset = 0, line;
	const struct json_items items = { "entries", &r->scratch, read_json_entry, r, &offset };
	const struct json *document;
	OWN_BUF cause = { 0 }, origin = { 0 };
	struct err err;

	if (json_walk(&source, &items, arena, &document, &err) == CODE_OK) {
		read_document(r, document);
		return;
	}
	line = json_file_explain(r->text, offset, &err, &cause);
	explain_line(r, line, &origin);
	reader_note(r, &r->out->mistakes, (struct desired_place){ r->file, line }, "invalid JSON: %s%s%s", err.text,
		    origin.len + cause.len > 0 ? "; " : "", buf_text(origin.len > 0 ? &origin : &cause));
}

static void read_yaml_document(void *ctx, const struct json *document)
{
	if (document->kind != JSON_NULL || document->len > 0) /* else it has only comments */
		read_document(ctx, document);
	renew_scratch(ctx);
}

/* YAML has no closing bracket, so a file that is cut off is often still valid. The only sign is a missing line break,
 * even if the last line is a comment or has a complete value: more lines may have followed. */
static void check_yaml_end(struct reader *r)
{
	const char *text = (const char *)r->text.data, *end = text + r->text.len;
	const char *line_break = memrchr(text, '\n', r->text.len), *last = line_break != NULL ? line_break + 1 : text;
	struct desired_place place = { r->file, 1 };

	if (last == end)
		return;
	for (const char *at = text; at < end; at++)
		place.line += *at == '\n';
	reader_note(r, r->input->prune ? &r->out->mistakes : &r->out->warnings, place,
		    "the last line has no line break, so the file may be cut off; if it is complete, add a line break");
}

static void read_yaml(struct reader *r)
{
	struct desired_place place = { r->file, 0 };
	OWN_BUF cause = { 0 };
	struct err err;

	if (yaml_each_document((const char *)r->text.data, r->text.len, read_yaml_document, r, &place.line, &err) ==
	    CODE_OK) {
		check_yaml_end(r);
		return;
	}
	explain_line(r, place.line, &cause);
	reader_note(r, &r->out->mistakes, place, "invalid YAML: %s%s%s", err.text, cause.len > 0 ? "; " : "",
		    buf_text(&cause));
}

static void read_file(struct reader *r, const char *path)
{
	const char *start = (const char *)r->text.data + strspn((const char *)r->text.data, " \t\n");
	const char *format = text_foreign_format(r->text);
	bool named_json = fnmatch("*.json", path, FNM_CASEFOLD) == 0;
	bool named_yaml = fnmatch("*.yaml", path, FNM_CASEFOLD) == 0 || fnmatch("*.yml", path, FNM_CASEFOLD) == 0;

	r->is_yaml = named_yaml || (!named_json && start[0] != '{');
	r->is_utf8 = utf8_valid((const char *)r->text.data, r->text.len);
	r->known_offset = 0;
	r->known_line = 1;
	/* A failed `generate > file` leaves an empty file. */
	if (start == (const char *)r->text.data + r->text.len)
		reader_mistake(r, NULL, "the file is empty; to define no entries, write {\"entries\": []}");
	else if (format != NULL)
		reader_mistake(r, NULL, "the file is %s", format);
	else if (r->is_yaml)
		read_yaml(r);
	else
		read_json(r);
}

/* --- duplicates --- */

static int compare_places(struct desired_place a, struct desired_place b)
{
	int order = strcmp(a.file, b.file);

	return order != 0 ? order : (a.line > b.line) - (a.line < b.line);
}

/* 0 if the server calls the two entries similar. */
static int compare_identities(const Pb__Entry *a, const Pb__Entry *b)
{
	int order = strcmp(a->spiffe_id->path, b->spiffe_id->path);

	if (order == 0)
		order = strcmp(a->parent_id->path, b->parent_id->path);
	if (order == 0)
		order = strcmp(a->spiffe_id->trust_domain, b->spiffe_id->trust_domain);
	for (size_t i = 0; order == 0 && i < a->n_selectors && i < b->n_selectors; i++)
		order = selector_compare(a->selectors[i], b->selectors[i]);
	return order != 0 ? order : (a->n_selectors > b->n_selectors) - (a->n_selectors < b->n_selectors);
}

static int by_identity(const void *x, const void *y)
{
	const struct desired_entry *a = x, *b = y;
	int order = compare_identities(a->entry, b->entry);

	return order != 0 ? order : compare_places(a->place, b->place);
}

static int by_id(const void *x, const void *y)
{
	const struct desired_entry *a = x, *b = y;
	int order = strcmp(a->name, b->name);

	return order != 0 ? order : compare_places(a->place, b->place);
}

static int by_trust_domain(const void *x, const void *y)
{
	const struct desired_relationship *a = x, *b = y;
	int order = strcmp(a->relationship->trust_domain, b->relationship->trust_domain);

	return order != 0 ? order : compare_places(a->place, b->place);
}

static void sort_entries(struct reader *r)
{
	struct desired_entry *entries = r->out->entries;
	size_t n = r->out->n_entries;

	qsort(entries, n, sizeof *entries, by_identity);
	for (const struct desired_entry *at = entries + 1; at < entries + n; at++)
		if (compare_identities(at[-1].entry, at->entry) == 0)
			reader_note(r, &r->out->mistakes, at->place,
				    "this entry has the same SPIFFE ID, parent and selectors as the entry at %s:%zu",
				    at[-1].place.file, at[-1].place.line);
	qsort(entries, n, sizeof *entries, by_id);
	for (const struct desired_entry *at = entries + 1; at < entries + n; at++)
		if (strcmp(at[-1].name, at->name) == 0 && compare_identities(at[-1].entry, at->entry) != 0)
			reader_note(r, &r->out->mistakes, at->place, "the name \"%s\" is also used at %s:%zu", at->name,
				    at[-1].place.file, at[-1].place.line);
}

static void sort_relationships(struct reader *r)
{
	struct desired_relationship *all = r->out->relationships;
	size_t n = r->out->n_relationships;

	qsort(all, n, sizeof *all, by_trust_domain);
	for (const struct desired_relationship *at = all + 1; at < all + n; at++)
		if (strcmp(at[-1].relationship->trust_domain, at->relationship->trust_domain) == 0)
			reader_note(r, &r->out->mistakes, at->place,
				    "the relationship with \"%s\" is also defined at %s:%zu",
				    at->relationship->trust_domain, at[-1].place.file, at[-1].place.line);
}

/* --- the whole input --- */

static void report_skipped(struct reader *r)
{
	struct desired *out = r->out;

	reader_note(r, out->n_entries == 0 && out->mistakes.total == 0 ? &out->mistakes : &out->warnings,
		    r->first_skipped, "skipped %zu %s of other sets, the registrar or join tokens%s", r->skipped,
		    r->skipped == 1 ? "entry" : "entries", out->n_entries == 0 ? ", and no entry is left" : "");
}

/* With a mistyped class, -prune would delete the entries of the intended class. */
static void check_classes_exist(struct reader *r)
{
	const struct strings *chosen = &r->input->classes;

	for (size_t i = 0; i < chosen->n; i++)
		if (!strings_have(&r->out->classes, chosen->items[i]) &&
		    (chosen->items[i][0] != '\0' || chosen->n == 1))
			reader_note(r, &r->out->mistakes, (struct desired_place){ "-className", 0 },
				    "no resource has the class \"%s\"; check the spelling", chosen->items[i]);
}

enum code desired_read(const struct desired_input *input, struct arena *arena, struct desired *out, struct err *err)
{
	struct reader r = { .input = input, .out = out, .arena = arena };

	*out = (struct desired){ 0 };
	TRY(set_check_name(input->set, err));
	r.scratch = arena_new();
	reader_each_file(&r, read_file);
	arena_free(r.scratch);
	if (out->n_entries > 0)
		sort_entries(&r);
	if (out->n_relationships > 0)
		sort_relationships(&r);
	if (out->classes.n > 0 && out->mistakes.total == 0)
		check_classes_exist(&r);
	if (r.skipped > 0)
		report_skipped(&r);
	if (out->mistakes.total == 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", out->mistakes.lines[0]);
	if (out->mistakes.total > 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "the input has %zu mistakes", out->mistakes.total);
	return CODE_OK;
}

static void print_messages(const struct desired_messages *list, const char *prefix)
{
	for (size_t i = 0; i < list->n; i++)
		fprintf(stderr, "%s%s\n", prefix, list->lines[i]);
	if (list->total > list->n)
		fprintf(stderr, "%s... and %zu more\n", prefix, list->total - list->n);
}

void desired_print_messages(const struct desired *desired)
{
	print_messages(&desired->warnings, "Warning: ");
	if (desired->mistakes.total > 1)
		print_messages(&desired->mistakes, "");
}

static int find_id(const void *id, const void *item)
{
	return strcmp(id, ((const struct desired_entry *)item)->entry->id);
}

const struct desired_entry *desired_find(const struct desired *desired, const char *id)
{
	if (desired->n_entries == 0)
		return NULL;
	return bsearch(id, desired->entries, desired->n_entries, sizeof *desired->entries, find_id);
}
