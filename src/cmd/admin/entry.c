/* SPDX-License-Identifier: Apache-2.0 */
/* entry create, update, edit, delete: what writes. entry_show.c has what reads. */
#include "cli/cli.h"
#include "cli/print.h"
#include "cli/print_json.h"
#include "cli/terminal.h"
#include "cmd/admin/entry_data.h"
#include "cmd/admin/entry_edit.h"
#include "cmd/admin/print_records.h"
#include "cmd/batch_message.h"
#include "cmd/commands.h"
#include "cmd/explain/deletion_warnings.h"
#include "cmd/explain/write_check.h"
#include "cmd/input/convert.h"
#include "cmd/input/entry_input.h"
#include "cmd/short_forms.h"
#include "proto/pb.h"
#include "store/codec.h"

#include "entry.pb-c.h"

#include <stdio.h>

struct write_options {
	struct cli_flags cli;
	const char *data, *entry_id, *parent_id, *spiffe_id;
	struct strings selectors;
	bool node, no_prefetch, include_jti, yes;
	int64_t wit_ttl;
	struct entry_input in;
};

#define FLAG_TYPE_INT32 FLAG_TYPE_INT
#define FLAG_TYPE_INT64 FLAG_TYPE_INT
#define INPUT_FORM_STRING(text) .help = (text)
#define INPUT_FORM_STRINGS INPUT_FORM_STRING
#define INPUT_FORM_BOOL INPUT_FORM_STRING
#define INPUT_FORM_INT32(text) .help = text ", or as a duration", .spire_help = (text), .form = FORM_SECONDS
#define INPUT_FORM_INT64(text) .help = text ", or as a duration from now", .spire_help = (text), .form = FORM_UNIX_TIME
#define INPUT_FLAG(field, type, key, flag, label, is_ours, text)                                                       \
	{                                                                                                              \
		flag, FLAG_TYPE_##type,        offsetof(struct write_options, in.field),                               \
		"",   INPUT_FORM_##type(text), .ours = is_ours                                                         \
	},

#define DATA_FLAG                                                                                                      \
	FLAG_STRING(struct write_options, data, "data", "", "JSON file with the entries, or - for standard input")
#define WIT_FLAG                                                                                                       \
	{ .name = "witSVIDTTL",                                                                                        \
	  .type = FLAG_TYPE_INT,                                                                                       \
	  .offset = offsetof(struct write_options, wit_ttl),                                                           \
	  .help = "Lifetime of WIT-SVIDs in seconds, or as a duration. Must be 0, because Trefoil issues none",        \
	  .ours = true,                                                                                                \
	  .form = FORM_SECONDS }
#define WRITE_FLAGS                                                                                                    \
	ENTRY_INPUT_FIELDS(INPUT_FLAG)                                                                                 \
	CLI_CHANGE_FLAGS(struct write_options),                                                                        \
		FLAG_ID(struct write_options, parent_id, "parentID", FORM_PARENT, "SPIFFE ID of the entry's parent"),  \
		FLAG_ID(struct write_options, spiffe_id, "spiffeID", FORM_ID,                                          \
			"SPIFFE ID to issue to matching workloads"),                                                   \
		FLAG_STRINGS(struct write_options, selectors, "selector", "Selector, as type:value (repeatable)"),     \
		FLAG_BOOL(struct write_options, no_prefetch, "disableX509SVIDPrefetch",                                \
			  "Make agents fetch the X509-SVID only when a workload requests it"),                         \
		FLAG_BOOL(struct write_options, include_jti, "jwtSVIDIncludeJTI",                                      \
			  "Give each JWT-SVID a unique ID (jti). Only trefoil-agent does not cache these SVIDs")

#define GIVEN(flag) strings_have(&cli->rest.given, flag)

static enum code invalid(const char *text, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "%s", text);
}

static enum code check_create(const struct write_options *o, struct err *err)
{
	if (o->selectors.n == 0)
		return invalid("at least one selector is required", err);
	if (o->node && o->in.federates_with.n > 0)
		return invalid("node entries can not federate", err);
	if (o->parent_id[0] == '\0' && !o->node)
		return invalid("a parent ID is required if the node flag is not set", err);
	return CODE_OK;
}

static enum code check_update(const struct write_options *o, struct err *err)
{
	if (o->entry_id[0] == '\0')
		return invalid("entry ID is required", err);
	if (o->selectors.n == 0)
		return invalid("at least one selector is required", err);
	if (o->parent_id[0] == '\0')
		return invalid("a parent ID is required", err);
	return CODE_OK;
}

static enum code check_both(const struct write_options *o, struct err *err)
{
	if (o->spiffe_id[0] == '\0')
		return invalid("a SPIFFE ID is required", err);
	if (o->in.x509_svid_ttl < 0)
		return invalid("a positive x509-SVID TTL is required", err);
	if (o->in.jwt_svid_ttl < 0)
		return invalid("a positive JWT-SVID TTL is required", err);
	if (o->wit_ttl != 0)
		return invalid("-witSVIDTTL must be 0: " NO_WIT_SVIDS, err);
	return CODE_OK;
}

static enum code convert_ttl(int64_t ttl, const char *what, int32_t *out, struct err *err)
{
	if (cli_int32(ttl, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid value for %s TTL", what);
	return CODE_OK;
}

/* The parent of a node entry is the server itself. */
static enum code convert_parent(const struct write_options *o, Pb__Entry *entry, struct arena *arena, struct err *err)
{
	if (!o->node)
		return convert_id(o->parent_id, arena, &entry->parent_id, err);
	entry->parent_id = arena_memdup(arena, entry->spiffe_id, sizeof *entry->spiffe_id);
	entry->parent_id->path = "/spire/server";
	return CODE_OK;
}

/* Of two ids that are both wrong create names the entry's own, update the parent. */
static enum code convert_ids(const struct write_options *o, bool parent_first, Pb__Entry *entry, struct arena *arena,
			     struct err *err)
{
	if (parent_first)
		TRY(convert_id(o->parent_id, arena, &entry->parent_id, err));
	TRY(convert_id(o->spiffe_id, arena, &entry->spiffe_id, err));
	return convert_parent(o, entry, arena, err);
}

static void set_attributes(const struct write_options *o, Pb__Entry *entry, struct arena *arena)
{
	if (!o->no_prefetch && !o->include_jti)
		return;
	entry->additional_attributes = pb_new(&pb__entry__additional_attributes__descriptor, arena);
	entry->additional_attributes->disable_x509_svid_prefetch = o->no_prefetch;
	entry->additional_attributes->jwt_svid_include_jti = o->include_jti;
}

static bool has_attribute_flag(const struct cli *cli)
{
	return GIVEN("disableX509SVIDPrefetch") || GIVEN("jwtSVIDIncludeJTI");
}

/* An update replaces both attributes, so one without a flag gets its stored value. */
static void merge_attributes(struct cli *cli, const struct write_options *o, const Pb__Entry *stored, Pb__Entry *entry)
{
	const Pb__Entry__AdditionalAttributes *old = stored->additional_attributes;
	struct write_options merged = *o;

	if (old != NULL && !GIVEN("disableX509SVIDPrefetch"))
		merged.no_prefetch = old->disable_x509_svid_prefetch;
	if (old != NULL && !GIVEN("jwtSVIDIncludeJTI"))
		merged.include_jti = old->jwt_svid_include_jti;
	set_attributes(&merged, entry, cli->arena);
}

/* As in SPIRE, `entry update` clears both attributes if it has neither flag. */
static enum code keep_attributes(struct cli *cli, const struct write_options *o, Pb__Entry *entry, struct err *err)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT;
	Pb__Entry *stored;
	enum code rc;

	if (!has_attribute_flag(cli))
		return CODE_OK;
	request.id = entry->id;
	rc = cli_call(cli, RPC(GetEntry, &request, &stored), err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to fetch existing entry to merge additional attributes");
	merge_attributes(cli, o, stored, entry);
	return CODE_OK;
}

static enum code from_flags(const struct write_options *o, bool update, struct arena *arena, Pb__Entry *entry,
			    struct err *err)
{
	pb__entry__init(entry);
	TRY(convert_ids(o, update, entry, arena, err));
	TRY(convert_ttl(o->in.x509_svid_ttl, "X509 SVID", &entry->x509_svid_ttl, err));
	TRY(convert_ttl(o->in.jwt_svid_ttl, "JWT SVID", &entry->jwt_svid_ttl, err));
	TRY(convert_selectors(&o->selectors, arena, &entry->selectors, &entry->n_selectors, err));
	entry->id = o->entry_id;
	set_attributes(o, entry, arena);
	return entry_input_copy(&o->in, entry, err);
}

/* --- calls: one for an entry that was given by flags, one for each part of a file --- */

struct writing {
	struct cli *cli;
	const char *verb; /* "create" */
	size_t total;     /* entries of the file */
	size_t deleted, failed;
	struct buf json; /* the unprinted end of the JSON document; empty if none has been begun */
	struct write_check *check;
	bool yes;
	struct entry_write *writes; /* of the current part */
};

/* A server that answers without a status has failed the item. */
static Pb__Status *status_of(Pb__Status *status, struct arena *arena)
{
	if (status != NULL)
		return status;
	status = pb_new(&pb__status__descriptor, arena);
	status->code = CODE_UNKNOWN;
	status->message = "server response missing status";
	return status;
}

static const char *name_in(const struct entry_part *part, size_t i)
{
	const Pb__SPIFFEID *id;

	if (part->ids != NULL)
		return part->ids[i];
	id = part->entries[i]->spiffe_id;
	return arena_printf(part->arena, "spiffe://%s%s", id->trust_domain, id->path);
}

static enum code check_part(struct writing *w, const struct entry_part *part, unsigned topics, struct err *err)
{
	w->writes = arena_zalloc(part->arena, part->n * sizeof *w->writes);
	for (size_t i = 0; i < part->n; i++) {
		w->writes[i].after = part->ids == NULL ? part->entries[i] : NULL;
		w->writes[i].id = part->ids == NULL ? part->entries[i]->id : part->ids[i];
		/* CHECK_PROBLEMS alone comes after the write. */
		w->writes[i].is_creation = strcmp(w->verb, "create") == 0 && topics != CHECK_PROBLEMS;
	}
	return write_check_run(w->check, w->writes, part->n, topics, err);
}

static void report_warnings(struct writing *w, const struct entry_part *part, size_t i, const Pb__Status *status)
{
	if (i < part->n && status != NULL && status->code == CODE_OK)
		write_check_report(w->check, &w->writes[i]);
}

/* One call. If it fails among others, the text says which entries it was about, and that nothing stands in the way of a
 * second try. */
static enum code call_part(struct writing *w, const struct entry_part *part, struct rpc rpc, struct err *err)
{
	bool alone = w->total == part->n;
	enum code rc;

	TRY(check_part(w, part, alone ? CHECK_ALL : CHECK_DEFAULTS, err));
	TRY(write_check_confirm(w->check, w->yes, err));
	if (part->ids != NULL)
		deletion_warn_entries(w->cli, part->ids, part->n);
	terminal_busy(CLI_WAITING);
	if (!alone)
		terminal_progress("%zu of %zu entries", part->before, w->total);
	rc = cli_call_in(w->cli, part->arena, rpc, err);
	terminal_idle();
	if (rc == CODE_OK || alone)
		return rc;
	return err_set(err, rc,
		       "failed at entries %zu (%s) to %zu (%s) of %zu: %s; earlier entries were processed and later "
		       "entries were not sent; run the command again (it creates no duplicates)",
		       part->before + 1, name_in(part, 0), part->before + part->n, name_in(part, part->n - 1), w->total,
		       arena_strdup(part->arena, err->text));
}

/* The replies of all parts are one document: {"results":[...]}. */
static void put_results(struct writing *w, const void *results, size_t n)
{
	if (w->json.len == 0)
		json_write(&w->json, J_BEGIN_OBJECT(NULL), J_BEGIN_ARRAY("results"));
	for (size_t i = 0; i < n; i++)
		print_json(&w->json, ((ProtobufCMessage *const *)results)[i]);
	/* Keep the last byte, which tells the writer whether a comma is due. */
	fwrite(w->json.data, 1, w->json.len - 1, stdout);
	buf_consume(&w->json, w->json.len - 1);
}

static void end_results(struct writing *w)
{
	if (w->json.len > 0)
		print_document(stdout, J_FROM(&w->json), J_END_ARRAY, J_END_OBJECT);
	buf_done(&w->json);
}

/* Completes and prints result `i` of a part. A failed result gets the entry that was sent. */
static void take_result(struct writing *w, const struct entry_part *part, size_t i, Pb__Status **result_status,
			Pb__Entry **result_entry)
{
	const Pb__Status *status = *result_status = status_of(*result_status, part->arena);
	const Pb__Entry *entry;

	if (status->code != CODE_OK && i < part->n)
		*result_entry = part->entries[i];
	entry = *result_entry;
	report_warnings(w, part, i, status);
	w->failed += batch_has_failed(w->cli, status);
	if (cli_json(w->cli))
		return;
	if (status->code == CODE_OK) {
		if (entry != NULL)
			print_entry(stdout, entry);
		return;
	}
	print_failure(status, ":", "Failed to %s the following entry", w->verb);
	if (entry != NULL)
		print_entry(stderr, entry);
	if (!flags_are_spires() && status->code == CODE_INTERNAL && entry != NULL && entry->n_federates_with > 0)
		terminal_say(
			"A federated bundle must exist before an entry can federate with it. Add the bundle with `" NAME
			" bundle set` or `" NAME " federation create`");
}

static enum code create_part(void *ctx, const struct entry_part *part, struct err *err)
{
	Pb__BatchCreateEntryRequest request = PB__BATCH_CREATE_ENTRY_REQUEST__INIT;
	Pb__BatchCreateEntryResponse *reply;
	struct writing *w = ctx;

	request.entries = part->entries;
	request.n_entries = part->n;
	TRY(call_part(w, part, RPC(BatchCreateEntry, &request, &reply), err));
	for (size_t i = 0; i < reply->n_results; i++)
		take_result(w, part, i, &reply->results[i]->status, &reply->results[i]->entry);
	if (cli_json(w->cli))
		put_results(w, reply->results, reply->n_results);
	return CODE_OK;
}

static enum code update_part(void *ctx, const struct entry_part *part, struct err *err)
{
	Pb__BatchUpdateEntryRequest request = PB__BATCH_UPDATE_ENTRY_REQUEST__INIT;
	Pb__BatchUpdateEntryResponse *reply;
	struct writing *w = ctx;

	request.entries = part->entries;
	request.n_entries = part->n;
	TRY(call_part(w, part, RPC(BatchUpdateEntry, &request, &reply), err));
	for (size_t i = 0; i < reply->n_results; i++)
		take_result(w, part, i, &reply->results[i]->status, &reply->results[i]->entry);
	if (cli_json(w->cli))
		put_results(w, reply->results, reply->n_results);
	return CODE_OK;
}

/* --- the checks of a file with several parts --- */

static enum code check_access(void *ctx, const struct entry_part *part, struct err *err)
{
	struct writing *w = ctx;

	return part->n < w->total ? check_part(w, part, CHECK_ACCESS, err) : CODE_OK;
}

/* Asks once for the whole file, before its first part is written. */
static enum code confirm_file(struct writing *w, struct entry_file *file, struct err *err)
{
	if (!flags_are_spires())
		TRY(entry_file_parts(file, check_access, w, err));
	return write_check_confirm(w->check, w->yes, err);
}

/* After all writes, because a parent can follow its children. */
static enum code check_problems(void *ctx, const struct entry_part *part, struct err *err)
{
	struct writing *w = ctx;

	if (part->n == w->total)
		return CODE_OK;
	TRY(check_part(w, part, CHECK_PROBLEMS, err));
	for (size_t i = 0; i < part->n; i++)
		write_check_report(w->check, &w->writes[i]);
	return CODE_OK;
}

/* --- flags beside -data, which have no effect --- */

#define INPUT_NAME(field, type, key, flag, ...) flag,

struct ignored_flags {
	struct cli *cli;
	const struct write_options *o;
	bool update;
};

/* 0 stands for no limit, or for the server's default. */
static bool exceeds(int64_t value, int64_t limit)
{
	return limit > 0 && (value == 0 || value > limit);
}

/* Beside -data, the short forms in flags are not expanded. */
static bool is_other_id(const Pb__SPIFFEID *id, const char *given, bool is_parent, struct arena *arena)
{
	return given[0] != '\0' &&
	       strcmp(spiffe_id_text(id, arena), convert_short_id(given, is_parent, id->trust_domain, arena)) != 0;
}

static bool lacks_selector(const Pb__Entry *entry, const struct strings *given, struct arena *arena)
{
	Pb__Selector **wanted;
	size_t n, found = 0;

	if (convert_selectors(given, arena, &wanted, &n, &(struct err){ 0 }) != CODE_OK)
		return true;
	for (size_t i = 0; i < n; i++)
		for (size_t k = 0; k < entry->n_selectors && found == i; k++)
			found += selector_compare(wanted[i], entry->selectors[k]) == 0;
	return found < n;
}

/* The name of a flag that allows less than this entry of the file does, or NULL. */
static const char *stricter_flag(const struct ignored_flags *flags, const Pb__Entry *entry, struct arena *arena)
{
	const struct write_options *o = flags->o;
	const struct cli *cli = flags->cli;
	const struct {
		const char *name;
		bool is_stricter;
	} rules[] = {
		{ "entryExpiry", exceeds(entry->expires_at, o->in.expires_at) },
		{ "x509SVIDTTL", exceeds(entry->x509_svid_ttl, o->in.x509_svid_ttl) },
		{ "jwtSVIDTTL", exceeds(entry->jwt_svid_ttl, o->in.jwt_svid_ttl) },
		{ "selector", lacks_selector(entry, &o->selectors, arena) },
		{ "spiffeID", is_other_id(entry->spiffe_id, o->spiffe_id, false, arena) },
		{ "parentID", is_other_id(entry->parent_id, o->parent_id, true, arena) },
		{ "entryID", flags->update && o->entry_id[0] != '\0' && strcmp(entry->id, o->entry_id) != 0 },
		{ "admin", entry->admin && !o->in.admin },
		{ "downstream", entry->downstream && !o->in.downstream },
		{ "storeSVID", !entry->store_svid && o->in.store_svid },
	};

	for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++)
		if (rules[i].is_stricter && GIVEN(rules[i].name))
			return rules[i].name;
	return NULL;
}

static enum code refuse_stricter_flags(void *flags, const struct entry_part *part, struct err *err)
{
	for (size_t i = 0; i < part->n; i++) {
		const char *flag = stricter_flag(flags, part->entries[i], part->arena);

		if (flag != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "-%s has no effect with -data, and entry %zu (%s) allows more than the flag; "
				       "nothing was changed. Put the value into the file, or remove the flag",
				       flag, part->before + i + 1, printable(name_in(part, i)));
	}
	return CODE_OK;
}

static enum code check_ignored_flags(struct ignored_flags *flags, struct entry_file *file, struct err *err)
{
	static const char *const names[] = { ENTRY_INPUT_FIELDS(INPUT_NAME) "entryID",
					     "spiffeID",
					     "parentID",
					     "selector",
					     "node",
					     "disableX509SVIDPrefetch",
					     "jwtSVIDIncludeJTI",
					     "witSVIDTTL" };
	struct cli *cli = flags->cli;
	struct strings given = { 0 };

	if (flags_are_spires())
		return CODE_OK;
	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
		if (GIVEN(names[i]))
			ARENA_PUSH(cli->arena, given.items, given.n, names[i]);
	if (given.n > 0)
		TRY(entry_file_parts(file, refuse_stricter_flags, flags, err));
	for (size_t i = 0; i < given.n; i++)
		terminal_say("Warning: -data is set, so -%s is ignored", given.items[i]);
	return CODE_OK;
}

/* --- entry create and entry update --- */

/* -data wins over everything else. */
static enum code run_write(struct cli *cli, const struct write_options *o, bool update, struct err *err)
{
	OWN_WRITE_CHECK check = { cli };
	struct writing w = { cli, update ? "update" : "create", .total = 1, .check = &check, .yes = o->yes };
	entry_part_fn *run = update ? update_part : create_part;
	OWN_STRUCT(entry_file) file = NULL;
	Pb__Entry entry, *entries[] = { &entry };
	enum code rc;

	if (o->data[0] != '\0') {
		TRY(entry_file_open(cli, o->data, ENTRY_FILE_DATA, &file, err));
		TRY(check_ignored_flags(&(struct ignored_flags){ cli, o, update }, file, err));
		w.total = entry_file_size(file);
		if (update)
			TRY(confirm_file(&w, file, err));
		rc = entry_file_parts(file, run, &w, err);
	} else {
		TRY(update ? check_update(o, err) : check_create(o, err));
		TRY(check_both(o, err));
		TRY(from_flags(o, update, cli->arena, &entry, err));
		if (update)
			TRY(keep_attributes(cli, o, &entry, err));
		rc = run(&w, &(struct entry_part){ .entries = entries, .n = 1, .arena = cli->arena }, err);
	}
	end_results(&w);
	if (rc == CODE_OK && w.failed > 0)
		return err_set(err, CODE_UNKNOWN, "failed to %s one or more entries", w.verb);
	TRY(rc);
	if (file != NULL && !flags_are_spires())
		entry_file_parts(file, check_problems, &w, &(struct err){ 0 });
	return CODE_OK;
}

static enum code run_create(struct cli *cli, const void *options, struct err *err)
{
	return run_write(cli, options, false, err);
}

static enum code run_update(struct cli *cli, const void *options, struct err *err)
{
	return run_write(cli, options, true, err);
}

/* --- entry edit --- */

#define MASK_INPUT(field, type, key, flag, ...) mask->field = GIVEN(flag);

static enum code read_edits(struct cli *cli, const struct write_options *o, Pb__Entry *values, Pb__EntryMask *mask,
			    struct err *err)
{
	ENTRY_INPUT_FIELDS(MASK_INPUT)
	mask->spiffe_id = GIVEN("spiffeID");
	mask->parent_id = GIVEN("parentID");
	mask->selectors = GIVEN("selector");
	mask->additional_attributes = has_attribute_flag(cli);
	if (protobuf_c_message_get_packed_size(&mask->base) == 0)
		return invalid("nothing to change; pass the flag of a field, such as -parentID or -selector", err);
	if (o->in.x509_svid_ttl < 0 || o->in.jwt_svid_ttl < 0 || entry_input_copy(&o->in, values, NULL) != CODE_OK)
		return invalid("-x509SVIDTTL and -jwtSVIDTTL must be between 0 and 68 years", err);
	if ((mask->spiffe_id && convert_id(o->spiffe_id, cli->arena, &values->spiffe_id, NULL) != CODE_OK) ||
	    (mask->parent_id && convert_id(o->parent_id, cli->arena, &values->parent_id, NULL) != CODE_OK))
		return invalid("-spiffeID and -parentID cannot be empty", err);
	if (values->n_dns_names == 1 && values->dns_names[0][0] == '\0')
		values->n_dns_names = 0;
	if (values->n_federates_with == 1 && values->federates_with[0][0] == '\0')
		values->n_federates_with = 0;
	return convert_selectors(&o->selectors, cli->arena, &values->selectors, &values->n_selectors, err);
}

static enum code run_edit(struct cli *cli, const void *options, struct err *err)
{
	struct write_options o = *(const struct write_options *)options;
	const char *spiffe_id = cli->rest.argc > 0 ? cli->rest.argv[0] : "";
	Pb__Entry values = PB__ENTRY__INIT, *entry;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;

	if (spiffe_id[0] != '/' && strstr(spiffe_id, "://") == NULL && o.entry_id[0] == '\0') {
		o.entry_id = spiffe_id;
		spiffe_id = "";
	}
	TRY(read_edits(cli, &o, &values, &mask, err));
	TRY(short_form_expand(cli, FORM_ID, "argument", &spiffe_id, err));
	TRY(entry_choose(cli, o.entry_id, spiffe_id, &entry, err));
	merge_attributes(cli, &o, entry, &values);
	return entry_edit(cli, &entry, &values, &mask, o.yes, err);
}

/* --- entry delete --- */

struct delete_options {
	struct cli_flags cli;
	const char *entry_id, *spiffe_id, *file;
	bool yes;
};

static enum code delete_part(void *ctx, const struct entry_part *part, struct err *err)
{
	Pb__BatchDeleteEntryRequest request = PB__BATCH_DELETE_ENTRY_REQUEST__INIT;
	Pb__BatchDeleteEntryResponse *reply;
	struct writing *w = ctx;

	request.ids = part->ids;
	request.n_ids = part->n;
	TRY(call_part(w, part, RPC(BatchDeleteEntry, &request, &reply), err));
	for (size_t i = 0; i < reply->n_results; i++) {
		report_warnings(w, part, i, reply->results[i]->status);
		w->failed += batch_has_failed(w->cli, reply->results[i]->status);
	}
	if (cli_json(w->cli)) {
		put_results(w, reply->results, reply->n_results);
		return CODE_OK;
	}
	for (size_t i = 0; i < reply->n_results; i++) {
		const Pb__BatchDeleteEntryResponse__Result *result = reply->results[i];
		const Pb__Status *status = status_of(result->status, part->arena);

		if (status->code == CODE_OK) {
			printf("Deleted entry with ID: %s\n", printable(result->id));
			w->deleted++;
		} else {
			print_failure(status, "", "Failed to delete entry with ID %s", printable(result->id));
		}
	}
	return CODE_OK;
}

static void print_deleted(const struct writing *w)
{
	const char *end = flags_are_spires() ? "" : "\n";

	if (w->deleted > 0)
		printf("\n\n");
	if (w->failed == 0)
		printf("Deleted %zu entries successfully%s", w->deleted, end);
	else if (w->deleted == 0)
		printf("\n\nFailed to delete %zu entries%s", w->failed, end);
	else
		printf("\n\nDeleted %zu entries successfully, but failed to delete %zu entries%s", w->deleted,
		       w->failed, end);
}

static enum code run_delete(struct cli *cli, const void *options, struct err *err)
{
	const struct delete_options *o = options;
	OWN_WRITE_CHECK check = { cli };
	struct writing w = { cli, "delete", .total = 1, .check = &check, .yes = o->yes };
	OWN_STRUCT(entry_file) file = NULL;
	const char *id = o->entry_id;
	Pb__Entry *entry;
	enum code rc;

	if (o->spiffe_id[0] != '\0') {
		if (o->file[0] != '\0')
			return invalid("pass either a SPIFFE ID or -file, not both", err);
		TRY(entry_choose(cli, id, o->spiffe_id, &entry, err));
		id = entry->id;
	}
	if (o->file[0] != '\0') {
		if (id[0] != '\0' && !flags_are_spires())
			return invalid("pass either an entry ID or -file, not both", err);
		TRY(entry_file_open(cli, o->file, ENTRY_FILE_IDS, &file, err));
		w.total = entry_file_size(file);
		TRY(confirm_file(&w, file, err));
		rc = entry_file_parts(file, delete_part, &w, err);
	} else {
		if (id[0] == '\0')
			return err_set(err, CODE_INVALID_ARGUMENT, "an entry ID is required%s",
				       flags_are_spires() ? "" : "; pass -entryID, or a SPIFFE ID such as /web");
		rc = delete_part(&w, &(struct entry_part){ .ids = &id, .n = 1, .arena = cli->arena }, err);
	}
	end_results(&w);
	TRY(rc);
	if (!cli_json(cli))
		print_deleted(&w);
	return w.failed > 0 ? err_set(err, CODE_UNKNOWN, "failed to delete one or more entries") : CODE_OK;
}

static const struct flag create_flags[] = {
	WRITE_FLAGS,
	DATA_FLAG,
	WIT_FLAG,
	FLAG_STRING(struct write_options, entry_id, "entryID", "",
		    "ID for the new entry; the server generates one if omitted"),
	FLAG_BOOL(struct write_options, node, "node",
		  "Create a node entry, which matches agents and has the server as parent"),
	FLAG_END,
};
static const struct flag update_flags[] = {
	WRITE_FLAGS,
	DATA_FLAG,
	WIT_FLAG,
	FLAG_STRING(struct write_options, entry_id, "entryID", "", "ID of the entry to update"),
	CLI_YES_FLAG(struct write_options, WIDENING_YES_HELP),
	FLAG_END,
};
static const struct flag edit_flags[] = {
	WRITE_FLAGS,
	FLAG_STRING(struct write_options, entry_id, "entryID", "", "ID of the entry to change"),
	CLI_YES_FLAG(struct write_options, WIDENING_YES_HELP),
	FLAG_END,
};
static const struct flag delete_flags[] = {
	CLI_CHANGE_FLAGS(struct delete_options),
	FLAG_STRING(struct delete_options, entry_id, "entryID", "", "ID of the entry to delete"),
	FLAG_ID(struct delete_options, spiffe_id, "spiffeID", FORM_ID, "Delete the only entry with this SPIFFE ID",
		.ours = true, .only_ours = true),
	FLAG_STRING(struct delete_options, file, "file", "", "JSON file with the entry IDs, or - for standard input"),
	CLI_YES_FLAG(struct delete_options, WIDENING_YES_HELP),
	FLAG_END,
};

const struct cli_command cmd_entry_create = { { "entry create", create_flags, "[SPIFFE_ID]", .argument = "spiffeID",
						.may_be_empty = "entryID",
						.lenient = "spiffeID parentID dns federatesWith entryID data" },
					      sizeof(struct write_options),
					      run_create };
const struct cli_command cmd_entry_update = { { "entry update", update_flags,
						.lenient = "spiffeID parentID dns federatesWith entryID data" },
					      sizeof(struct write_options),
					      run_update };
const struct cli_command cmd_entry_edit = { { "entry edit", edit_flags, "[SPIFFE_ID|ENTRY_ID]",
					      .may_be_empty = "dns federatesWith",
					      .lenient = "spiffeID parentID entryID" },
					    sizeof(struct write_options),
					    run_edit };
const struct cli_command cmd_entry_delete = { { "entry delete", delete_flags, "[SPIFFE_ID|ENTRY_ID]",
						.argument = "spiffeID entryID" },
					      sizeof(struct delete_options),
					      run_delete };
