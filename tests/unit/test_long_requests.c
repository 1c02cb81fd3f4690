/* SPDX-License-Identifier: Apache-2.0 */
/* A caller chooses how many items a repeated field has. No handler may take more than linear memory for them, or
 * quadratic time. */
#include "api/route.h"
#include "base/string_list.h"
#include "bundle/bundle_conv.h"
#include "ca/name.h"
#include "cluster.pb-c.h"
#include "lib/arena_bound.h"
#include "lib/pki.h"
#include "lib/test.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/time.h>
#include <unistd.h>

/* --- requests from text --- */

static struct buf csr, cert, public_key;

__attribute__((constructor)) static void make_keys(void)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(X509) ca = pki_ca("/CN=ca", key, NULL, NULL);

	pki_csr(&csr, key, "/O=SPIRE", NULL, "SHA256");
	pki_der(&cert, ca);
	if (key_public_der(key, &public_key, NULL) != CODE_OK)
		abort();
}

/* Returns where the value of the field at `path` ("entries.spiffe_id.path") is stored, and creates what is missing.
 * In a repeated field that is the last item. `append`: the field at the end of the path gets a new item. */
static void *locate(ProtobufCMessage *message, const char *path, bool append, struct arena *arena)
{
	size_t len = strcspn(path, ".");
	const ProtobufCFieldDescriptor *field =
		protobuf_c_message_descriptor_get_field_by_name(message->descriptor, arena_strndup(arena, path, len));
	void **at, *quantifier;

	CHECK(field != NULL);
	at = (void **)((char *)message + field->offset);
	quantifier = (char *)message + field->quantifier_offset;
	if (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)
		*(uint32_t *)quantifier = field->id;
	if (field->label == PROTOBUF_C_LABEL_REPEATED) {
		size_t *n = quantifier;

		if (*n == 0 || (append && path[len] == '\0')) {
			if ((*n & (*n - 1)) == 0) {
				void **longer = arena_zalloc(arena, (2 * *n + 1) * sizeof *longer);

				*at = *n == 0 ? longer : memcpy(longer, *at, *n * sizeof *longer);
			}
			++*n;
		}
		at = (void **)*at + *n - 1;
	}
	if (field->type == PROTOBUF_C_TYPE_MESSAGE && *at == NULL)
		*at = pb_new(field->descriptor, arena);
	return path[len] == '\0' ? at : locate(*at, path + len + 1, append, arena);
}

/* `fields`: "path=value path=value", each path after `prefix`. A value that ends with '#' gets `number` instead,
 * and "%1" is the value 1 of an enum or a bool. */
static void set_fields(void *request, const char *prefix, const char *fields, size_t number, struct arena *arena)
{
	char *rest = arena_strdup(arena, fields), *value;

	while ((value = strsep(&rest, " ")) != NULL && *value != '\0') {
		void *at = locate(request, arena_printf(arena, "%s%s", prefix, strsep(&value, "=")), false, arena);
		const struct buf *bytes = strcmp(value, "CSR") == 0 ? &csr : strcmp(value, "CERT") == 0 ? &cert : NULL;
		int len = (int)strcspn(value, "#");

		if (strcmp(value, "KEY") == 0)
			bytes = &public_key;
		if (value[0] == '%')
			*(int *)at = value[1] - '0';
		else if (bytes != NULL)
			*(ProtobufCBinaryData *)at = pb_bytes(buf_span(bytes));
		else
			*(char **)at = value[len] == '#' ? arena_printf(arena, "%.*s%zu", len, value, number) : value;
	}
}

struct row {
	const char *method;
	const char *repeated; /* the path of the field that grows */
	const char *item;     /* the fields of each item, relative to that path */
	const char *rest;     /* the other fields of the request */
	enum code code;
};

static void *make_request(const struct row *row, size_t n, struct arena *arena)
{
	void *request = pb_new(harness_route(row->method)->request, arena);

	set_fields(request, "", row->rest, 0, arena);
	for (size_t i = 0; i < n; i++) {
		locate(request, row->repeated, true, arena);
		set_fields(request, row->repeated, row->item, i, arena);
	}
	return request;
}

/* --- the table --- */

#define SELECTOR ".type=unix .value=uid:#"
#define JWT_KEY ".public_key=KEY .key_id=key#"
#define ID(at, path) at ".trust_domain=example.org " at ".path=" path " "
#define ENTRY(at, id) at ".id=" id " " ID(at ".spiffe_id", "/w#") ID(at ".parent_id", "/host") \
	at ".selectors.type=a " at ".selectors.value=b"
#define RELATIONSHIP(at) at ".trust_domain=td# " at ".bundle_endpoint_url=https://td.test " \
	at ".https_spiffe.endpoint_spiffe_id=spiffe://td.test/server " at ".trust_domain_bundle.trust_domain=td#"
#define OTHER_BUNDLE                                                                                                   \
	"trust_domain=td bundle_endpoint_url=https://td.test "                                                         \
	"https_spiffe.endpoint_spiffe_id=spiffe://td.test/server trust_domain_bundle.trust_domain=other"

#define BUNDLE_ROWS(method, at, rest)                                                                                  \
	{ method, at ".x509_authorities", ".asn1=CERT", rest }, { method, at ".jwt_authorities", JWT_KEY, rest }
#define FEDERATED_ROWS(method)                                                                                         \
	{ method, "bundle", ".trust_domain=td#", "" }, BUNDLE_ROWS(method, "bundle", "bundle.trust_domain=td")
#define RELATIONSHIP_ROWS(method)                                                                                      \
	{ method, "federation_relationships", RELATIONSHIP(""), "" },                                                  \
		BUNDLE_ROWS(method, "federation_relationships.trust_domain_bundle",                                    \
			    RELATIONSHIP("federation_relationships"))
#define ENTRY_ROWS(method, id)                                                                                         \
	{ method, "entries", ENTRY("", id), "" }, { method, "entries.selectors", SELECTOR, ENTRY("entries", id) },     \
		{ method, "entries.federates_with", "=td#", ENTRY("entries", id) },                                    \
		{ method, "entries.dns_names", "=host#", ENTRY("entries", id) }
#define ALL_CHECKS "find_problems=%1 find_default_changes=%1 "
#define CHECKED_ROWS(at)                                                                                               \
	{ "Cluster.CheckEntries", at ".selectors", SELECTOR, ALL_CHECKS ENTRY(at, "e") },                              \
		{ "Cluster.CheckEntries", at ".federates_with", "=td#", ALL_CHECKS ENTRY(at, "e") },                   \
	{                                                                                                              \
		"Cluster.CheckEntries", at ".dns_names", "=host#", ALL_CHECKS ENTRY(at, "e")                           \
	}
#define FILTER_ROWS(method)                                                                                            \
	{ method, "filter.by_selectors.selectors", SELECTOR, "" },                                                     \
		{ method, "filter.by_federates_with.trust_domains", "=td#", "" }
#define WRITTEN_ENTRY "writes.name=e0 " ENTRY("writes.value.entry", "e0")
#define ROLE_ROWS(method, at, code)                                                                                    \
	{ method, at ".members", "=spiffe://example.org/m#", "", code },                                               \
		{ method, at ".permissions", "=read", "", code }, { method, at ".paths", "=/p#", "", code },           \
		{ method, at ".parents", "=/p#", "", code }, { method, at ".dns_names", "=host#", "", code },          \
		{ method, at ".federates_with", "=td#", "", code },                                                    \
	{                                                                                                              \
		method, at ".agents", "=/a#", "", code                                                                 \
	}

static const struct row rows[] = {
	{ "SVID.NewJWTSVID", "audience", "=a", "entry_id=web" },
	{ "SVID.MintJWTSVID", "audience", "=a", ID("id", "/web") },
	{ "SVID.BatchNewX509SVID", "params", ".entry_id=web .csr=CSR", "" },
	{ "News.Sync", "keys", ".entry_id=web .public_key=KEY", "" },
	{ "News.Await", "members", "=host#", "", CODE_INVALID_ARGUMENT }, /* only answers have the field */
	{ "Agent.CountAgents", "filter.by_selector_match.selectors", SELECTOR, "" },
	{ "Agent.ListAgents", "filter.by_selector_match.selectors", SELECTOR, "" },
	FILTER_ROWS("Entry.CountEntries"),
	FILTER_ROWS("Entry.ListEntries"),
	ENTRY_ROWS("Entry.BatchCreateEntry", "e#"),
	ENTRY_ROWS("Entry.BatchUpdateEntry", "web"),
	{ "Entry.BatchCreateEntry", "entries", "", "" }, /* the most memory for a byte of request */
	{ "Entry.BatchDeleteEntry", "ids", "=e#", "" },
	/* IDs are valid from the second request of a stream on, and each of those has a separate arena. */
	{ "Entry.SyncAuthorizedEntries", "ids", "=e#", "", CODE_INVALID_ARGUMENT },
	{ "Bundle.AppendBundle", "x509_authorities", ".asn1=CERT", "" },
	{ "Bundle.AppendBundle", "jwt_authorities", JWT_KEY, "" },
	FEDERATED_ROWS("Bundle.BatchCreateFederatedBundle"),
	FEDERATED_ROWS("Bundle.BatchUpdateFederatedBundle"),
	FEDERATED_ROWS("Bundle.BatchSetFederatedBundle"),
	{ "Bundle.BatchDeleteFederatedBundle", "trust_domains", "=td#", "" },
	RELATIONSHIP_ROWS("TrustDomain.BatchCreateFederationRelationship"),
	RELATIONSHIP_ROWS("TrustDomain.BatchUpdateFederationRelationship"),
	{ "TrustDomain.BatchDeleteFederationRelationship", "trust_domains", "=td#", "" },
	{ "Cluster.AgentContacts", "skip", "=n#", "" },
	{ "Cluster.CompareAndSet", "writes", ".name=e# " ENTRY(".value.entry", "e#"), "" },
	{ "Cluster.CompareAndSet", "writes", ".name=e# " ENTRY(".value.entry", "e#"), "dry_run=%1" },
	{ "Cluster.CompareAndSet", "writes.value.entry.selectors", SELECTOR, WRITTEN_ENTRY },
	{ "Cluster.CompareAndSet", "writes.value.entry.federates_with", "=td#", WRITTEN_ENTRY },
	{ "Cluster.CompareAndSet", "writes.value.entry.dns_names", "=host#", WRITTEN_ENTRY },
	BUNDLE_ROWS("Cluster.CompareAndSet", "writes.value.bundle",
		    "writes.kind=%2 writes.name=td writes.value.bundle.trust_domain=td"),
	BUNDLE_ROWS("Cluster.CompareAndSet", "writes.value.relationship.trust_domain_bundle",
		    "writes.kind=%1 writes.name=td0 " RELATIONSHIP("writes.value.relationship")),
	/* The bundle is parsed before its trust domain is found wrong, so nothing is fetched. */
	{ "Cluster.CheckEndpoint", "trust_domain_bundle.x509_authorities", ".asn1=CERT", OTHER_BUNDLE,
	  CODE_INVALID_ARGUMENT },
	{ "Cluster.CheckEndpoint", "trust_domain_bundle.jwt_authorities", JWT_KEY, OTHER_BUNDLE,
	  CODE_INVALID_ARGUMENT },
	ROLE_ROWS("Cluster.CompareAndSet", "writes.value.role", CODE_OK),
	/* A role's lists have a limit, so an invalid request shows the cost of a long one. */
	ROLE_ROWS("Cluster.RoleSet", "role", CODE_INVALID_ARGUMENT),
	{ "Cluster.RoleCheck", "dns_names", "=host#", "name=a permission=mint", CODE_INVALID_ARGUMENT },
	{ "Cluster.RoleCheck", "federates_with", "=td#", "name=a permission=mint", CODE_INVALID_ARGUMENT },
	{ "Cluster.SettingsChange", "set", ".key=backup.b# .value={}", "" },
	{ "Cluster.SettingsChange", "unset", "=backup.b#", "" },
	{ "Cluster.Settings", "keys", "=backup.b#", "" },
	{ "Cluster.Holders", "entry_ids", "=e#", "" },
	{ "Cluster.Usage", "entry_ids", "=e#", "" },
	{ "Cluster.CheckEntries", "writes", ".id=e# " ENTRY(".entry", "e#"), ALL_CHECKS },
	CHECKED_ROWS("writes.entry"),
	{ "Cluster.CheckEntries", "parents", ENTRY("", "e#"), ALL_CHECKS },
	CHECKED_ROWS("parents"),
	{ "Cluster.CheckEntries", "replaced", "=e#", ALL_CHECKS },
	{ "Cluster.Explain", "selectors", SELECTOR, ID("spiffe_id", "/web") },
	{ "Cluster.FindEntries", "queries", ".id_prefix=e#", "" },
	{ "Cluster.FindEntries", "queries.filter.by_selectors.selectors", SELECTOR, "" },
	{ "Cluster.FindEntries", "queries.filter.by_federates_with.trust_domains", "=td#", "" },
	{ "Cluster.FindAgents", "ids", "=a#", "" },
	{ "Cluster.Pods", "entry_ids", "=e#", "" },
	{ "Cluster.RetireAuthorities", "ids", "=a#", "" },
	/* The harness has no istio {} block, so this row covers the decoder only. */
	{ "IstioCertificateService.CreateCertificate", "metadata.fields", ".key=k#", "", CODE_UNIMPLEMENTED },
};
enum { N_ROWS = sizeof rows / sizeof rows[0] };

static void check_listed(const struct route *route, const ProtobufCMessageDescriptor *type, const char *prefix,
			 struct arena *arena)
{
	for (const ProtobufCFieldDescriptor *field = type->fields; field < type->fields + type->n_fields; field++) {
		const char *path = arena_printf(arena, "%s%s", prefix, field->name);
		bool listed = field->label != PROTOBUF_C_LABEL_REPEATED;

		for (size_t i = 0; i < N_ROWS; i++)
			listed |= harness_route(rows[i].method) == route && strcmp(rows[i].repeated, path) == 0;
		if (!listed)
			fail_msg("%s: the table has no row for the repeated field %s", route->method, path);
		if (field->type == PROTOBUF_C_TYPE_MESSAGE)
			check_listed(route, field->descriptor, arena_printf(arena, "%s.", path), arena);
	}
}

TEST(every_repeated_field_has_a_row)
{
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < n_routes; i++)
		if (routes[i].request != &pb__snapshot_piece__descriptor) /* it refuses more than three expectations */
			check_listed(&routes[i], routes[i].request, "", arena);
}

/* --- memory --- */

static size_t checked_use(struct harness *h, const char *method, void *request, bool audit, enum code code)
{
	struct arena_use use = arena_bound_call(h, method, request, audit);

	if (use.code != code)
		fail_msg("%s: %s: %s", method, code_name(use.code), use.err.text);
	if (use.used > use.bound)
		fail_msg("%s: a request of %zu bytes takes %zu bytes of its arena", method, use.request, use.used);
	return use.used;
}

static size_t use_of_row(struct harness *h, const struct row *row, size_t n, bool audit)
{
	return checked_use(h, row->method, make_request(row, n, h->arena), audit, row->code);
}

TEST(handlers_take_linear_memory)
{
	struct harness *h = arena_bound_open();

	for (const struct row *row = rows; row < rows + N_ROWS; row++) {
		/* OpenSSL parses keys slowly, and their size shows quadratic growth at a smaller count. */
		size_t n = strpbrk(row->item, "CK") != NULL ? 8 : 64;

		for (int audit = 0; audit < 2; audit++) {
			size_t few = use_of_row(h, row, n, audit), many = use_of_row(h, row, 4 * n, audit);

			if (many > 5 * few)
				fail_msg("%s, %s: %zu items take %zu bytes, and four times as many take %zu",
					 row->method, row->repeated, n, few, many);
		}
	}
	arena_bound_close(h);
}

TEST(forty_thousand_audiences_are_signed)
{
	struct harness *h = arena_bound_open();

	for (int audit = 0; audit < 2; audit++) {
		use_of_row(h, &rows[0], 4000, audit); /* fails a quadratic join before that takes gigabytes */
		CHECK(use_of_row(h, &rows[0], 40000, audit) < 2 << 20);
	}
	arena_bound_close(h);
}

/* The DNS names are inside the CSR, so the table cannot list them. */
TEST(minted_dns_names_take_linear_memory)
{
	struct harness *h = arena_bound_open();
	void *request = pb_new(harness_route("SVID.MintX509SVID")->request, h->arena);
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN_BUF names = { 0 }, der = { 0 };

	buf_puts(&names, "URI:spiffe://example.org/web");
	for (int i = 0; i < 4000; i++)
		buf_printf(&names, ",DNS:host%d", i);
	pki_csr(&der, key, "/O=SPIRE", buf_text(&names), "SHA256");
	*(ProtobufCBinaryData *)locate(request, "csr", false, h->arena) = pb_bytes(buf_span(&der));
	for (int audit = 0; audit < 2; audit++)
		checked_use(h, "SVID.MintX509SVID", request, audit, CODE_OK);
	arena_bound_close(h);
}

static enum code add_audit_field(struct call *call, void *evaluated)
{
	CALL_AUDIT_ADD(call, KV_NUM("count", ++*(int *)evaluated));
	CALL_AUDIT_ITEM(call, CODE_OK, "", KV_NUM("count", ++*(int *)evaluated));
	return CODE_OK;
}

TEST(audit_fields_are_built_only_when_auditing)
{
	struct harness *h = arena_bound_open();
	int evaluated = 0;

	harness_run(h, harness_local(), add_audit_field, &evaluated, NULL);
	CHECK_NUM(evaluated, 0);
	h->config->audit_log_enabled = true;
	harness_run(h, harness_local(), add_audit_field, &evaluated, NULL);
	CHECK_NUM(evaluated, 2);
	arena_bound_close(h);
}

TEST(strings_are_joined_sorted_and_found)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *items[] = { "b", "", "a", "b" };

	CHECK_STR(strings_join(arena, NULL, 0, ", "), "");
	CHECK_STR(strings_join(arena, items, 1, ", "), "b");
	CHECK_STR(strings_join(arena, items, 4, ", "), "b, , a, b");
	CHECK_NUM(strings_sort_unique(items, 4), 3);
	CHECK_STR(strings_join(arena, items, 3, ","), ",a,b");
	CHECK(strings_sorted_have(items, 3, "a") && !strings_sorted_have(items, 3, "c"));
	CHECK(!strings_sorted_have(NULL, 0, "a"));
}

/* --- time ---
 *
 * Linear code finishes each of these tests in about a second, and quadratic code runs for minutes. The watchdog turns
 * such a hang into a failure. It counts CPU time, so the load of the machine does not matter. */

static void on_watchdog(int number __attribute__((unused)))
{
	static const char text[] = "the test does not finish: its work is quadratic\n";

	_exit(write(STDERR_FILENO, text, sizeof text - 1) < 0 ? 2 : 1);
}

static void start_watchdog(void)
{
	signal(SIGPROF, on_watchdog);
	setitimer(ITIMER_PROF, &(struct itimerval){ .it_value.tv_sec = 30 }, NULL);
}

TEST(a_filter_of_many_trust_domains_finishes)
{
	const struct row row = { "Entry.ListEntries", "filter.by_federates_with.trust_domains", "=td#", "" };
	struct harness *h = arena_bound_open();

	start_watchdog();
	use_of_row(h, &row, 120000, false);
	arena_bound_close(h);
}

/* Each command of a batch carries the digest of the whole request. */
TEST(a_large_batch_with_a_request_id_finishes)
{
	const struct row row = { "Entry.BatchDeleteEntry", "ids", "=e", "" };
	struct harness *h = arena_bound_open();
	void *request = make_request(&row, 25000, h->arena);
	char *padding = arena_zalloc(h->arena, 3 << 20);

	*(char **)locate(request, "ids", true, h->arena) = memset(padding, 'x', (3 << 20) - 1);
	log_set_level(LOG_FATAL);
	start_watchdog();
	checked_use(h, row.method, request, false, CODE_OK);
	arena_bound_close(h);
}

TEST(a_subject_of_many_values_finishes)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct name name = { 0 }, parsed;
	struct err err = { 0 };
	size_t n = 0;

	start_watchdog();
	for (int i = 0; i < 200000; i++)
		name_add(&name, NAME_UNIT, "a", arena);
	CHECK_CODE(name_parse(name_encode(&name, arena), arena, &parsed, &err), CODE_OK);
	for (const struct name_value *value = parsed.first[NAME_UNIT]; value != NULL; value = value->next)
		n++;
	CHECK_NUM(n, 200000);
}

TEST(appending_many_authorities_finishes)
{
	enum { KEYS = 90000 }; /* about as many as fit into one command */
	struct harness *h = arena_bound_open();
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Bundle *bundle;
	size_t missing;

	append.trust_domain = "example.org";
	append.jwt_authorities = arena_alloc(h->arena, KEYS * sizeof *append.jwt_authorities);
	for (size_t i = 0; i < KEYS; i++) {
		Pb__JWTKey *key = pb_new(&pb__jwtkey__descriptor, h->arena);

		key->key_id = arena_printf(h->arena, "%zu", i % (KEYS - 1)); /* the last one repeats the first */
		append.jwt_authorities[append.n_jwt_authorities++] = key;
	}
	command.kind_case = PB__COMMAND__KIND_BUNDLE_APPEND;
	command.bundle_append = &append;
	start_watchdog();
	bundle = harness_propose(h, &command)->bundle;
	CHECK_NUM(bundle->n_jwt_authorities, KEYS); /* with the server's own key */
	CHECK_STR(bundle->jwt_authorities[11]->key_id, "10"); /* the order is kept */
	jwt_keys_missing(bundle, append.jwt_authorities, KEYS, h->arena, &missing);
	CHECK_NUM(missing, 0);
	arena_bound_close(h);
}
