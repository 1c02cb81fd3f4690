/* SPDX-License-Identifier: Apache-2.0 */
/* The files of -data and -file. The texts are those of spire-server. */
#include "cmd/admin/entry_data.h"
#include "cmd/admin/federation_data.h"
#include "proto/pb.h"

#include "lib/test.h"

#include <stdlib.h>

static const char *file(const char *text, size_t len)
{
	static char path[128];
	FILE *out;

	snprintf(path, sizeof path, "%s/in.json", test_dir());
	out = fopen(path, "w");
	assert_non_null(out);
	assert_int_equal(fwrite(text, 1, len, out), len);
	fclose(out);
	return path;
}

/* SPIRE's text comes first, and the place follows. */
static void check_error(const struct err *err, const char *spire_text)
{
	size_t len = strlen(spire_text);

	if (strncmp(err->text, spire_text, len) != 0 || strncmp(err->text + len, " (", 2) != 0 ||
	    strstr(err->text + len, "/in.json") == NULL)
		fail_msg("\"%s\" is not \"%s (FILE...)\"", err->text, spire_text);
}

/* All parts of a file, gathered: what a server would get. */
struct gathered {
	struct arena *arena;
	Pb__Entry **entries;
	const char **ids;
	size_t n, parts, most;
};

static enum code gather(void *ctx, const struct entry_part *part, struct err *error)
{
	struct gathered *all = ctx;

	CHECK_NUM(part->before, all->n);
	all->parts++;
	all->most = part->n > all->most ? part->n : all->most;
	for (size_t i = 0; i < part->n; i++, all->n++) {
		OWN_BUF bytes = { 0 };

		if (part->ids != NULL) {
			all->ids[all->n] = arena_strdup(all->arena, part->ids[i]);
			continue;
		}
		pb_encode(part->entries[i], &bytes); /* the part's arena goes */
		TRY(pb_parse(&pb__entry__descriptor, (struct span){ bytes.data, bytes.len }, all->arena,
			     (void **)&all->entries[all->n], error));
	}
	return CODE_OK;
}

static enum code read_all(const char *path, enum entry_file_kind kind, struct gathered *all, struct err *err)
{
	OWN_STRUCT(entry_file) in = NULL;

	TRY(entry_file_open(NULL, path, kind, &in, err));
	all->entries = arena_alloc(all->arena, (entry_file_size(in) + 1) * sizeof *all->entries);
	all->ids = arena_alloc(all->arena, (entry_file_size(in) + 1) * sizeof *all->ids);
	TRY(entry_file_parts(in, gather, all, err));
	CHECK_NUM(all->n, entry_file_size(in));
	return CODE_OK;
}

static enum code read_text(const char *text, struct arena *arena, Pb__Entry ***out, size_t *n, struct err *err)
{
	struct gathered all = { .arena = arena };

	TRY(read_all(file(text, strlen(text)), ENTRY_FILE_DATA, &all, err));
	*out = all.entries;
	*n = all.n;
	return CODE_OK;
}

TEST(an_entry_with_every_field)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__Entry **entries, *e;
	size_t n;

	CHECK_CODE(
		read_text("{\"ENTRIES\":[{\"Selectors\":[{\"type\":\"a\",\"value\":\"b:c\"},null],"
			  "\"spiffe_id\":\"spiffe://td/x\",\"parent_id\":\"spiffe://td/p\",\"x509_svid_ttl\":60,"
			  "\"jwt_svid_ttl\":-5,\"federates_with\":[\"f\"],\"entry_id\":\"id\",\"admin\":true,"
			  "\"downstream\":true,\"entryExpiry\":4102444800,\"dns_names\":[\"d1\",\"d2\"],"
			  "\"revision_number\":9,\"store_svid\":true,\"hint\":\"h\",\"created_at\":7,\"other\":\"x\"},"
			  "{\"spiffe_id\":\"spiffe://td/y\",\"parent_id\":\"spiffe://"
			  "td\",\"selectors\":null,\"admin\":null}]}",
			  arena, &entries, &n, &err),
		CODE_OK);
	CHECK_NUM(n, 2);
	e = entries[0];
	CHECK_STR(e->spiffe_id->path, "/x");
	CHECK_STR(e->parent_id->path, "/p");
	CHECK_NUM(e->n_selectors, 2);
	CHECK_STR(e->selectors[0]->value, "b:c");
	CHECK_STR(e->selectors[1]->type, "");
	CHECK_NUM(e->x509_svid_ttl, 60);
	CHECK_NUM(e->jwt_svid_ttl, -5);
	CHECK_STR(e->federates_with[0], "f");
	CHECK_STR(e->id, "id");
	CHECK(e->admin && e->downstream && e->store_svid);
	CHECK(e->expires_at == 4102444800);
	CHECK_STR(e->dns_names[1], "d2");
	CHECK_NUM(e->revision_number, 9);
	CHECK_NUM(e->created_at, 7);
	CHECK_STR(e->hint, "h");
	CHECK_NUM(entries[1]->n_selectors, 0);
	CHECK_STR(entries[1]->hint, "");
	CHECK(!entries[1]->admin);
}

TEST(files_that_hold_nothing)
{
	static const char *const texts[] = { "{}", "null", "{\"entries\":null}", "{\"entries\":[]}" };
	struct err err = { 0 };

	for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__Entry **entries;
		size_t n = 9;

		CHECK_CODE(read_text(texts[i], arena, &entries, &n, &err), CODE_OK);
		CHECK_NUM(n, 0);
	}
}

#define FIELD "json: cannot unmarshal "
#define INTO " into Go struct field RegistrationEntry.entries."

TEST(files_that_are_refused)
{
	static const struct {
		const char *text, *why;
	} cases[] = {
		{ "", "unexpected end of JSON input" },
		{ "[]", FIELD "array into Go value of type common.RegistrationEntries" },
		{ "1", FIELD "number into Go value of type common.RegistrationEntries" },
		{ "{\"entries\":{}}",
		  FIELD "object into Go struct field RegistrationEntries.entries of type []*common.RegistrationEntry" },
		{ "{\"entries\":[1]}",
		  FIELD "number into Go struct field RegistrationEntries.entries of type common.RegistrationEntry" },
		{ "{\"entries\":[null]}", "missing registration entry" },
		{ "{\"entries\":[{}]}", "invalid SPIFFE ID: cannot be empty" },
		{ "{\"entries\":[{\"spiffe_id\":\"spiffe://td/x\",\"parent_id\":\"x\"}]}",
		  "invalid parent ID: scheme is missing or invalid" },
		{ "{\"entries\":[{\"x509_svid_ttl\":\"a\",\"spiffe_id\":1}]}",
		  FIELD "string" INTO "x509_svid_ttl of type int32" },
		{ "{\"Entries\":[{\"x509_svid_ttl\":1.5}]}", FIELD "number 1.5" INTO "x509_svid_ttl of type int32" },
		{ "{\"entries\":[{\"x509_svid_ttl\":2147483648}]}",
		  FIELD "number 2147483648" INTO "x509_svid_ttl of type int32" },
		{ "{\"entries\":[{\"entryExpiry\":99999999999999999999}]}",
		  FIELD "number 99999999999999999999" INTO "entryExpiry of type int64" },
		{ "{\"entries\":[{\"admin\":\"true\"}]}", FIELD "string" INTO "admin of type bool" },
		{ "{\"entries\":[{\"selectors\":{}}]}", FIELD "object" INTO "selectors of type []*common.Selector" },
		{ "{\"entries\":[{\"selectors\":[1]}]}", FIELD "number" INTO "selectors of type common.Selector" },
		{ "{\"entries\":[{\"selectors\":[{\"type\":1}]}]}",
		  FIELD "number into Go struct field Selector.entries.selectors.type of type string" },
		{ "{\"entries\":[{\"dns_names\":1}]}", FIELD "number" INTO "dns_names of type []string" },
		{ "{\"entries\":[{\"dns_names\":[1]}]}", FIELD "number" INTO "dns_names of type string" },
		{ "{\"entries\":[{\"hint\":\"a\\u0000b\"}]}", "json: the value of \"hint\" contains a NUL character" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct err err = { 0 };
		Pb__Entry **entries;
		size_t n;

		CHECK_CODE(read_text(cases[i].text, arena, &entries, &n, &err), CODE_INVALID_ARGUMENT);
		check_error(&err, cases[i].why);
	}
}

TEST(ids_to_delete)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct gathered all = { .arena = arena };
	struct err err = { 0 };

	CHECK_CODE(read_all(file("{\"IDS\":[\"a\",null]}", 18), ENTRY_FILE_IDS, &all, &err), CODE_OK);
	CHECK_NUM(all.n, 2);
	CHECK_STR(all.ids[0], "a");
	CHECK_STR(all.ids[1], "");
	CHECK_CODE(read_all(file("{\"ids\":[1]}", 11), ENTRY_FILE_IDS, &all, &err), CODE_INVALID_ARGUMENT);
	check_error(&err, FIELD "number into Go struct field BatchDeleteEntryRequest.ids of type string");
	CHECK_CODE(read_all("/nowhere/ids.json", ENTRY_FILE_IDS, &all, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "open /nowhere/ids.json: no such file or directory");
	CHECK_CODE(read_all(test_dir(), ENTRY_FILE_IDS, &all, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, ": is a directory") != NULL);
}

static void put_entries(struct buf *out, size_t n, const char *last)
{
	buf_puts(out, "{\"entries\":[");
	for (size_t i = 0; i < n; i++)
		buf_printf(
			out,
			"%s{\"spiffe_id\":\"spiffe://td/%zu\",\"parent_id\":\"spiffe://td/p\",\"hint\":\"\\u00e9%zu\"}",
			i > 0 ? "," : "", i, i);
	buf_puts(out, last);
}

TEST(long_files_come_in_parts)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct gathered all = { .arena = arena };
	struct err err = { 0 };
	OWN_BUF text = { 0 };

	put_entries(&text, 12000, "]}");
	CHECK_CODE(read_all(file(buf_text(&text), text.len), ENTRY_FILE_DATA, &all, &err), CODE_OK);
	CHECK_NUM(all.n, 12000);
	CHECK_NUM(all.parts, 3);
	CHECK_NUM(all.most, 5000);
	for (size_t i = 0; i < all.n; i++) {
		char want[32];

		snprintf(want, sizeof want, "/%zu", i);
		CHECK_STR(all.entries[i]->spiffe_id->path, want);
		snprintf(want, sizeof want, "\xc3\xa9%zu", i);
		CHECK_STR(all.entries[i]->hint, want);
	}
}

static enum code must_not_run(void *ctx __attribute__((unused)), const struct entry_part *part __attribute__((unused)),
			      struct err *err __attribute__((unused)))
{
	fail();
	return CODE_OK;
}

TEST(a_mistake_at_the_end_is_found_before_anything_is_done)
{
	static const char *const ends[] = { "]", ",]}", ",{\"admin\":1}]}", ",null]}", "]} x" };

	for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++) {
		OWN_STRUCT(entry_file) in = NULL;
		struct err err = { 0 };
		OWN_BUF text = { 0 };

		put_entries(&text, 2500, ends[i]);
		CHECK_CODE(entry_file_open(NULL, file(buf_text(&text), text.len), ENTRY_FILE_DATA, &in, &err),
			   CODE_INVALID_ARGUMENT);
		if (in != NULL)
			entry_file_parts(in, must_not_run, NULL, &err);
	}
}

TEST(several_lists_are_refused)
{
	static const char *const cases[] = {
#define E(path) "{\"spiffe_id\":\"spiffe://td/" path "\",\"parent_id\":\"spiffe://td/p\"}"
		"{\"entries\":[" E("a") "," E("b") "],\"ENTRIES\":[" E("z") "]}",
		"{\"entries\":[" E("a") "],\"entries\":[" E("z") "]}",
		"{\"entries\":[" E("a") "],\"entries\":[]}",
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct err err = { 0 };
		Pb__Entry **entries;
		size_t n;

		CHECK_CODE(read_text(cases[i], arena, &entries, &n, &err), CODE_INVALID_ARGUMENT);
	}
}

TEST(a_byte_order_mark_is_read_over)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__Entry **entries;
	size_t n;

	CHECK_CODE(read_text("\xef\xbb\xbf{\"entries\":[" E("a") "]}", arena, &entries, &n, &err), CODE_OK);
	CHECK_NUM(n, 1);
	CHECK_CODE(read_text("\xff\xfe{", arena, &entries, &n, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "line 1: the file begins as UTF-16, but is truncated") != NULL);
}

TEST(ten_megabytes_and_deep_nesting)
{
	enum { SIZE = 10 << 20 };
	char *text = calloc(SIZE + 1, 1);
	struct err err = { 0 };

	for (const char *fill = "[{0"; *fill != '\0'; fill++) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__Entry **entries;
		size_t n;

		memset(text, *fill, SIZE);
		memcpy(text, "{\"entries\":[", 12);
		CHECK_CODE(read_text(text, arena, &entries, &n, &err), CODE_INVALID_ARGUMENT);
	}
	free(text);
}

static const struct relationship_flags no_flags = { "", "", "", "", "", federation_pem_format };

TEST(relationships_of_a_file)
{
	static const char doc[] =
		"{\"federationRelationships\":[{\"trustDomain\":\"a.test\",\"bundleEndpointURL\":\"https://a\","
		"\"bundleEndpointProfile\":\"https_spiffe\",\"endpointSPIFFEID\":\"spiffe://b.test/ep\","
		"\"trustDomainBundle\":{\"keys\":[],\"spiffe_sequence\":3},\"trustDomainBundleFormat\":\"spiffe\"},"
		"{\"trustDomain\":\"c.test\",\"bundleEndpointURL\":\"https://c\",\"bundleEndpointProfile\":"
		"\"https_web\"}]}";
	OWN_STRUCT(arena) arena = arena_new();
	Pb__FederationRelationship **all;
	struct err err = { 0 };
	size_t n;

	CHECK_CODE(relationships_read(&no_flags, file(doc, sizeof doc - 1), arena, &all, &n, &err), CODE_OK);
	CHECK_NUM(n, 2);
	CHECK_STR(all[0]->https_spiffe->endpoint_spiffe_id, "spiffe://b.test/ep");
	CHECK_STR(all[0]->trust_domain_bundle->trust_domain, "b.test"); /* the endpoint's, as in SPIRE */
	CHECK_NUM(all[0]->trust_domain_bundle->sequence_number, 3);
	CHECK_NUM(all[1]->bundle_endpoint_profile_case, PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_WEB);
	CHECK(all[1]->trust_domain_bundle == NULL);
}

#define ONE(more)                                                                                                      \
	"{\"federationRelationships\":[{\"trustDomain\":\"a\",\"bundleEndpointURL\":\"u\",\"bundleEndpointProfile\":"  \
	"\"https_web\"" more "}]}"

TEST(relationships_that_are_refused)
{
	static const struct {
		const char *text, *why;
	} cases[] = {
		{ "", "failed to parse JSON: unexpected end of JSON input" },
		{ "{\"federationRelationships\":1}",
		  "failed to parse JSON: json: cannot unmarshal number into Go struct field "
		  "federationRelationships.federationRelationships of type "
		  "[]*federation.federationRelationshipConfig" },
		{ "{\"federationRelationships\":[null]}", "could not parse item 0: missing federation relationship" },
		{ "{\"federationRelationships\":[{}]}", "could not parse item 0: trust domain is required" },
		{ "{\"federationRelationships\":[{\"trustDomain\":\"a\"}]}",
		  "could not parse item 0: bundle endpoint URL is required" },
		{ "{\"federationRelationships\":[{\"trustDomain\":\"a\",\"bundleEndpointURL\":\"u\"}]}",
		  "could not parse item 0: unknown bundle endpoint profile type: \"\"" },
		{ ONE(",\"trustDomainBundle\":\"x\""),
		  "could not parse item 0: cannot parse bundle raw message: bundle format \"\" is unsupported" },
		{ ONE(",\"trustDomainBundleFormat\":\"pem\",\"trustDomainBundle\":{}"),
		  "could not parse item 0: cannot parse bundle raw message: failed to unmarshal json: json: cannot "
		  "unmarshal object "
		  "into Go value of type string" },
		{ ONE(",\"trustDomainBundleFormat\":\"pem\",\"trustDomainBundle\":null"),
		  "could not parse item 0: cannot parse bundle raw message: unable to parse bundle data: no PEM "
		  "blocks" },
		{ ONE(",\"trustDomainBundleFormat\":\"spiffe\",\"trustDomainBundle\":\"{}\""),
		  "could not parse item 0: cannot parse bundle raw message: unable to parse to spiffe bundle: "
		  "spiffebundle: unable to "
		  "parse JWKS: json: cannot unmarshal string into Go value of type spiffebundle.bundleDoc" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__FederationRelationship **all;
		struct err err = { 0 };
		size_t n;

		CHECK_CODE(relationships_read(&no_flags, file(cases[i].text, strlen(cases[i].text)), arena, &all, &n,
					      &err),
			   CODE_INVALID_ARGUMENT);
		check_error(&err, cases[i].why);
	}
}

TEST(a_bundle_file_without_a_format_is_recognized)
{
	struct relationship_flags flags = { "a.test", "https://a", "https_web", "", "", federation_pem_format };
	OWN_STRUCT(arena) arena = arena_new();
	Pb__FederationRelationship **all;
	struct err err = { 0 };
	char typed[] = "pem";
	size_t n;

	flags.bundle_path = file(" \n{\"keys\":[],\"spiffe_sequence\":5}", 33);
	CHECK_CODE(relationships_read(&flags, "", arena, &all, &n, &err), CODE_OK);
	CHECK_NUM(all[0]->trust_domain_bundle->sequence_number, 5);
	flags.bundle_format = typed;
	CHECK_CODE(relationships_read(&flags, "", arena, &all, &n, &err), CODE_INVALID_ARGUMENT);
	check_error(&err, "cannot parse bundle file: unable to parse bundle data: no PEM blocks");
	CHECK_CODE(relationships_read(&flags, "data.json", arena, &all, &n, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "cannot use other flags to specify relationship fields when 'data' flag is set");
}
