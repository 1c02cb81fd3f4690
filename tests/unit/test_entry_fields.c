/* SPDX-License-Identifier: Apache-2.0 */
/* Every field of Entry has its rows in the tables, and survives the API, the CLI and SPIRE's datastore. */
#include "lib/full_entry.h"

#include "agent.pb-c.h"
#include "base/log.h"
#include "cmd/admin/entry_data.h"
#include "cmd/admin/print_records.h"
#include "cmd/input/entry_input.h"
#include "entry.pb-c.h"
#include "lib/harness.h"
#include "store/spire/inside.h"

#include <inttypes.h>
#include <stdlib.h>

enum { REVISION = 11, CREATED_AT = 15, SET_BY_SERVER = 1 << REVISION | 1 << CREATED_AT };
enum { RELEASED_FIELDS = 16 };

static const ProtobufCFieldDescriptor *named(const ProtobufCMessageDescriptor *type, const char *name)
{
	const ProtobufCFieldDescriptor *field = protobuf_c_message_descriptor_get_field_by_name(type, name);

	if (field == NULL)
		fail_msg("%s has no field %s", type->short_name, name);
	return field;
}

/* The field's type as cmd/input/entry_input.h spells it. The tables support no other types. */
static const char *type_name(const ProtobufCFieldDescriptor *field)
{
	if (field->label == PROTOBUF_C_LABEL_REPEATED)
		return field->type == PROTOBUF_C_TYPE_STRING ? "STRINGS" : "unsupported";
	switch (field->type) {
	case PROTOBUF_C_TYPE_STRING:
		return "STRING";
	case PROTOBUF_C_TYPE_BOOL:
		return "BOOL";
	case PROTOBUF_C_TYPE_INT32:
		return "INT32";
	case PROTOBUF_C_TYPE_INT64:
		return "INT64";
	default:
		return "unsupported";
	}
}

#define INPUT_ROW(field, type, key, ...) { #field, #type, key },
static const struct {
	const char *field, *type, *key;
} inputs[] = { ENTRY_INPUT_FIELDS(INPUT_ROW) };
enum { N_INPUTS = sizeof inputs / sizeof inputs[0] };

static uint32_t input_fields(void)
{
	uint32_t set = 0;

	for (size_t i = 0; i < N_INPUTS; i++)
		set |= 1u << named(&pb__entry__descriptor, inputs[i].field)->id;
	return set;
}

TEST(every_field_has_a_row_and_a_mask_flag)
{
	ENTRY_FIELDS_FOR (field) {
		CHECK(field->id < 32);
		if (field->id != ENTRY_ATTRIBUTES && entry_fields[field->id].audit_key == NULL)
			fail_msg("add %s to src/proto/entry_fields.c", field->name);
		if (field->id != ENTRY_ID)
			CHECK_NUM(named(&pb__entry_mask__descriptor, field->name)->id, field->id);
	}
	CHECK_NUM(pb__entry_mask__descriptor.n_fields, pb__entry__descriptor.n_fields - 1);
}

TEST(every_new_field_has_a_new_feature)
{
	ENTRY_FIELDS_FOR (field) {
		uint64_t feature = entry_fields[field->id].feature;

		if (field->id > RELEASED_FIELDS && (feature == 0 || (feature & FEATURES_PREVIOUS) != 0))
			fail_msg("%s needs a feature bit that no released version announces", field->name);
	}
	/* The feature check does not look inside messages, so a new setting must be a field of Entry itself. */
	CHECK_NUM(pb__entry__additional_attributes__descriptor.n_fields, 2);
}

/* These sets decide the stored bytes, so they must equal those of the members of 0.1.0 and 0.2.0. */
TEST(released_fields_keep_their_flags)
{
	const uint32_t released = (2u << RELEASED_FIELDS) - 2;

	CHECK_NUM(entry_fields_with(ENTRY_UPDATED) & released, released & ~(SET_BY_SERVER | 1u << ENTRY_ID));
	CHECK_NUM(entry_fields_with(ENTRY_NORMALIZED) & released, 1u << ENTRY_FEDERATES_WITH | 1u << ENTRY_ATTRIBUTES);
}

TEST(every_field_has_a_row_in_the_cli)
{
	const uint32_t converted = 1u << ENTRY_ID | 1u << ENTRY_SPIFFE_ID | 1u << ENTRY_PARENT_ID |
				   1u << ENTRY_SELECTORS | 1u << ENTRY_ATTRIBUTES;

	ENTRY_FIELDS_FOR (field)
		if (!mask_has(input_fields() | converted | SET_BY_SERVER, field->id))
			fail_msg("add %s to src/cmd/input/entry_input.h", field->name);
	for (size_t i = 0; i < N_INPUTS; i++)
		CHECK_STR(inputs[i].type, type_name(named(&pb__entry__descriptor, inputs[i].field)));
}

/* The count handlers copy their filter into that of the list request. */
TEST(count_and_list_filters_have_the_same_fields)
{
	const ProtobufCMessageDescriptor *pairs[][2] = {
		{ &pb__count_entries_request__filter__descriptor, &pb__list_entries_request__filter__descriptor },
		{ &pb__count_agents_request__filter__descriptor, &pb__list_agents_request__filter__descriptor },
	};

	for (size_t i = 0; i < 2; i++) {
		CHECK_NUM(pairs[i][0]->n_fields, pairs[i][1]->n_fields);
		for (unsigned k = 0; k < pairs[i][0]->n_fields; k++) {
			const ProtobufCFieldDescriptor *count = &pairs[i][0]->fields[k],
						       *list = &pairs[i][1]->fields[k];

			CHECK_STR(count->name, list->name);
			CHECK(count->offset == list->offset && count->type == list->type);
			CHECK(count->label == list->label && count->descriptor == list->descriptor);
		}
	}
}

/* --- the API --- */

static void add_bundles(struct harness *h, const Pb__Entry *entry)
{
	for (size_t i = 0; i < entry->n_federates_with; i++) {
		Pb__Command command = PB__COMMAND__INIT;

		command.kind_case = PB__COMMAND__KIND_BUNDLE_SET;
		command.bundle_set = pb_new(&pb__bundle_set__descriptor, h->arena);
		command.bundle_set->bundle = pb_new(&pb__bundle__descriptor, h->arena);
		command.bundle_set->bundle->trust_domain = entry->federates_with[i];
		CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
	}
}

static void call(struct harness *h, const char *method, const void *request, void *reply)
{
	struct err err = { 0 };

	CHECK_CODE(harness_call(h, harness_local(), method, request, reply, &err), CODE_OK);
}

static void create(struct harness *h, Pb__Entry *entry)
{
	Pb__BatchCreateEntryRequest request = PB__BATCH_CREATE_ENTRY_REQUEST__INIT;
	Pb__BatchCreateEntryResponse *reply;

	add_bundles(h, entry);
	request.entries = &entry;
	request.n_entries = 1;
	call(h, "Entry.BatchCreateEntry", &request, &reply);
	CHECK_STR(reply->results[0]->status->message, "OK");
}

static Pb__Entry *get(struct harness *h, const char *id)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT;
	Pb__Entry *entry;

	request.id = id;
	call(h, "Entry.GetEntry", &request, &entry);
	return entry;
}

TEST(every_field_is_created_and_updated_alone)
{
	struct harness *h = harness_open();
	Pb__Entry *first = full_entry(h->arena, 1), *second = full_entry(h->arena, 2), *stored;
	uint32_t updated = 0;
	int64_t created_at, revision = 0;

	create(h, first);
	stored = get(h, first->id);
	check_same_fields(stored, first, ~SET_BY_SERVER);
	created_at = stored->created_at;
	add_bundles(h, second);
	second->id = first->id;
	ENTRY_FIELDS_FOR (field) {
		Pb__BatchUpdateEntryRequest request = PB__BATCH_UPDATE_ENTRY_REQUEST__INIT;
		Pb__BatchUpdateEntryResponse *reply;
		Pb__EntryMask mask = PB__ENTRY_MASK__INIT;

		if (field->id != ENTRY_ID)
			*(protobuf_c_boolean *)field_value(&mask, named(&pb__entry_mask__descriptor, field->name)) =
				true;
		request.entries = &second;
		request.n_entries = 1;
		request.input_mask = &mask;
		call(h, "Entry.BatchUpdateEntry", &request, &reply);
		CHECK_STR(reply->results[0]->status->message, "OK");
		updated |= 1u << field->id;
		stored = get(h, first->id);
		check_same_fields(stored, second, updated & ~SET_BY_SERVER);
		check_same_fields(stored, first, ~updated & ~SET_BY_SERVER);
		CHECK_NUM(stored->revision_number, ++revision);
		CHECK_NUM(stored->created_at, created_at);
	}
	harness_close(h);
}

TEST(every_field_is_audited)
{
	struct harness *h = harness_open();
	const char *path = arena_printf(h->arena, "%s/audit.log", test_dir());
	char *text = arena_zalloc(h->arena, 1 << 16);
	struct err err = { 0 };
	FILE *in;

	h->config->audit_log_enabled = true;
	CHECK_CODE(log_open(&(struct log_options){ LOG_ERROR, "", path }, &err), CODE_OK);
	create(h, full_entry(h->arena, 1));
	CHECK_CODE(log_open(&(struct log_options){ LOG_ERROR, "", "/dev/null" }, &err), CODE_OK);
	CHECK((in = fopen(path, "r")) != NULL && fread(text, 1, (1 << 16) - 1, in) > 0);
	fclose(in);
	ENTRY_FIELDS_FOR (field)
		if (field->id != ENTRY_ATTRIBUTES &&
		    strstr(text, arena_printf(h->arena, " %s=", entry_fields[field->id].audit_key)) == NULL)
			fail_msg("the record lacks %s: %s", field->name, text);
	CHECK(strstr(text, " dns_name=\"field10-1-0.test,field10-1-1.test\" ") != NULL);
	CHECK(strstr(text, " selectors=\"unix:field4-1-0.test,unix:field4-1-1.test\" ") != NULL);
	CHECK(strstr(text, " expires_at=5000000901 ") != NULL && strstr(text, " admin=true ") != NULL);
	harness_close(h);
}

/* --- the CLI --- */

static enum code check_part(void *ctx, const struct entry_part *part, struct err *err __attribute__((unused)))
{
	CHECK_NUM(part->n, 1);
	check_same_fields(part->entries[0], ctx, input_fields());
	return CODE_OK;
}

TEST(every_input_field_is_read_from_a_data_file)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(entry_file) file = NULL;
	const char *path = arena_printf(arena, "%s/data.json", test_dir());
	Pb__Entry *entry = full_entry(arena, 1);
	FILE *out = fopen(path, "w");
	struct err err = { 0 };

	fputs("{\"entries\": [{\"spiffe_id\": \"spiffe://td/a\", \"parent_id\": \"spiffe://td/b\"", out);
	for (size_t i = 0; i < N_INPUTS; i++) {
		const ProtobufCFieldDescriptor *field = named(&pb__entry__descriptor, inputs[i].field);
		const char *one = full_entry_text(arena, field->id, 1, 0);

		fprintf(out, ", \"%s\": ", inputs[i].key);
		if (field->label == PROTOBUF_C_LABEL_REPEATED)
			fprintf(out, "[\"%s\", \"%s\"]", one, full_entry_text(arena, field->id, 1, 1));
		else if (field->type == PROTOBUF_C_TYPE_STRING)
			fprintf(out, "\"%s\"", one);
		else if (field->type == PROTOBUF_C_TYPE_BOOL)
			fputs("true", out);
		else
			fprintf(out, "%" PRId64, field_number(entry, field));
	}
	fputs("}]}", out);
	fclose(out);
	CHECK_CODE(entry_file_open(NULL, path, ENTRY_FILE_DATA, &file, &err), CODE_OK);
	CHECK_CODE(entry_file_parts(file, check_part, entry, &err), CODE_OK);
}

static const char *printed(const Pb__Entry *entry, struct arena *arena)
{
	char *text = arena_zalloc(arena, 8192);
	FILE *out = fmemopen(text, 8191, "w");

	print_entry(out, entry);
	fclose(out);
	return text;
}

TEST(every_field_but_the_creation_time_is_printed)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Entry *entry = full_entry(arena, 1);

	ENTRY_FIELDS_FOR (field) {
		Pb__Entry without = *entry;

		mask_message(&without, ~(1u << field->id));
		if (field->id != CREATED_AT && strcmp(printed(entry, arena), printed(&without, arena)) == 0)
			fail_msg("the text output lacks %s", field->name);
	}
}

/* --- SPIRE's datastore --- */

struct imported {
	struct arena *arena;
	Pb__Entry *entry;
};

static enum code take_entry(void *ctx, enum snapshot_kind kind, void *message,
			    struct arena *arena __attribute__((unused)), struct err *err __attribute__((unused)))
{
	struct imported *imported = ctx;

	if (kind == SNAPSHOT_ENTRY)
		imported->entry = message_copy(message, imported->arena);
	return CODE_OK;
}

static Pb__Entry *import(const char *path, struct arena *arena)
{
	OWN_STRUCT(spire) spire = NULL;
	struct imported imported = { arena };
	struct spire_left_out left;
	struct err err = { 0 };

	CHECK_CODE(spire_open(path, &spire, &err), CODE_OK);
	CHECK_CODE(spire_read(spire, "example.org", &(struct record_sink){ take_entry, &imported }, &left, &err),
		   CODE_OK);
	CHECK(imported.entry != NULL);
	return imported.entry;
}

/* Adds a table of a later schema, with the entry's values, as a later SPIRE would have it. */
static void add_later(struct spire *spire, const struct spire_table *table, const struct spire_column *column,
		      const Pb__Entry *entry)
{
	const char *sql = arena_printf(spire->arena, "INSERT INTO %s VALUES (NULL, NULL, NULL, 1, ?)", table->name);
	const char *schema = arena_printf(
		spire->arena,
		"CREATE TABLE %s (id integer primary key, created_at, updated_at, registered_entry_id, %s)",
		table->name, column->name);
	struct err err = { 0 };
	size_t n;
	const char **items = field_items(entry, spire_field(column), &n);

	CHECK_CODE(db_exec(&spire->db, schema, &err), CODE_OK);
	for (size_t i = 0; i < n; i++)
		CHECK_CODE(spire_run(spire, sql, CELLS(TEXT(items[i])), &err), CODE_OK);
}

TEST(every_field_is_exported_and_imported_or_reported_as_lost)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(spire) spire = NULL;
	const char *path = arena_printf(arena, "%s/datastore.sqlite3", test_dir());
	Pb__Entry *entry = full_entry(arena, 1), none = PB__ENTRY__INIT;
	struct err err = { 0 };
	uint32_t lost;

	fclose(fopen(path, "w"));
	CHECK_CODE(spire_create(path, &spire, &err), CODE_OK);
	for (size_t i = 0; i < entry->n_federates_with; i++) {
		Pb__Bundle bundle = PB__BUNDLE__INIT;

		bundle.trust_domain = entry->federates_with[i];
		CHECK_CODE(spire_put_bundle(spire, &bundle, &err), CODE_OK);
	}
	CHECK_CODE(spire_put_entry(spire, entry, &lost, &err), CODE_OK);
	CHECK_CODE(spire_commit(spire, &err), CODE_OK);
	CHECK_NUM(lost & ((2u << RELEASED_FIELDS) - 1), 0);
	check_same_fields(import(path, arena), entry, ~lost);
	check_same_fields(import(path, arena), &none, lost);

	for (const struct spire_table *table = spire_tables; table->name != NULL; table++)
		for (const struct spire_column *column = table->columns; column->name != NULL; column++)
			if (column->field != NULL && table->later) {
				lost &= ~(1u << named(&pb__entry__descriptor, column->field)->id);
				add_later(spire, table, column, entry);
			}
	check_same_fields(import(path, arena), entry, ~lost);
}
