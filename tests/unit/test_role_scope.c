/* SPDX-License-Identifier: Apache-2.0 */
/* A caller with a role stays within its scope, and cannot gain rights (docs/design/roles.md). */
#include "agent.pb-c.h"
#include "bundle.pb-c.h"
#include "ca/x509.h"
#include "grpc/metadata.h"
#include "lib/pki.h"
#include "lib/role_fixture.h"
#include "store/object.h"
#include "svid.pb-c.h"
#include "trustdomain.pb-c.h"

#define HOST "/spire/agent/x/host"
#define TOKEN "0f0e0d0c-unused"
#define TOKEN_AGENT "/spire/agent/join_token/" TOKEN
#define NEW(type) pb_new(&pb__##type##__descriptor, h->arena)
#define CHECK_DENIED(status, phrase)                                                                                   \
	do {                                                                                                           \
		const Pb__Status *status_ = (status);                                                                  \
		CHECK_HAS(status_->message, (phrase));                                                                 \
		CHECK_NUM(status_->code, CODE_PERMISSION_DENIED);                                                      \
	} while (0)
#define CHECK_OK(status) CHECK_STR((status)->message, "OK")

static struct err err;
static struct harness *h;
static struct caller admin, a, ab;

static void begin(void)
{
	static const char *admin_ids[] = { ID("/a/configured"), "spiffe://admins.test/root" };
	static const char *operator_ids[] = { ID("/a/operator") };

	h = harness_open();
	h->config->admin_ids = (struct strings){ .items = admin_ids, .n = 2 };
	h->config->cluster.admin_ids = (struct strings){ .items = operator_ids, .n = 1 };
	harness_authorities(h);
	admin = harness_local();
	a = set_role(h, (struct role_spec){ "a", .allow = "entries:write tokens mint", .paths = "/a/",
					    .parents = "/spire/agent/ /a/", .dns = "*.a.svc", .domains = "a.test" });
	ab = set_role(h, (struct role_spec){ "ab", .allow = "entries:write", .paths = "/ab/", .parents = HOST });
}

static void *must_call(struct caller who, const char *method, const void *request)
{
	void *reply;

	CHECK_CODE(harness_call(h, who, method, request, &reply, &err), CODE_OK);
	return reply;
}

static Pb__Status *status_of_call(struct caller who, const char *method, const void *request, void **reply)
{
	Pb__Status *status = NEW(status);

	status->code = harness_call(h, who, method, request, reply, &err);
	status->message = status->code == CODE_OK ? "OK" : arena_strdup(h->arena, err.text);
	return status;
}

static void *list_of(void *item)
{
	return arena_memdup(h->arena, &item, sizeof item);
}

static Pb__SPIFFEID *id(const char *path)
{
	Pb__SPIFFEID *out = NEW(spiffeid);

	out->trust_domain = TD;
	out->path = path;
	return out;
}

static Pb__Selector **selector(const char *type, const char *value)
{
	Pb__Selector *out = NEW(selector);

	out->type = type;
	out->value = value;
	return list_of(out);
}

static Pb__Entry *entry(const char *entry_id, const char *path, const char *parent)
{
	Pb__Entry *out = NEW(entry);

	out->id = entry_id;
	out->spiffe_id = id(path);
	out->parent_id = id(parent);
	out->selectors = selector("unix", entry_id);
	out->n_selectors = 1;
	return out;
}

static Pb__Entry *with_admin(Pb__Entry *e)
{
	e->admin = true;
	return e;
}

static Pb__Entry *with_downstream(Pb__Entry *e)
{
	e->downstream = true;
	return e;
}

static Pb__Entry *with_dns(Pb__Entry *e, const char *names)
{
	e->n_dns_names = split_words(h->arena, names, &e->dns_names);
	return e;
}

static Pb__Entry *with_domains(Pb__Entry *e, const char *names)
{
	e->n_federates_with = split_words(h->arena, names, &e->federates_with);
	return e;
}

static Pb__BatchCreateEntryResponse__Result **create_all(struct caller who, Pb__Entry **entries, size_t n)
{
	Pb__BatchCreateEntryRequest *in = NEW(batch_create_entry_request);

	in->entries = entries;
	in->n_entries = n;
	return ((Pb__BatchCreateEntryResponse *)must_call(who, "Entry.BatchCreateEntry", in))->results;
}

static Pb__Status *create(struct caller who, Pb__Entry *e)
{
	return create_all(who, &e, 1)[0]->status;
}

/* `field`: the name of the only field to update; NULL: all. */
static Pb__Status *update(struct caller who, Pb__Entry *e, const char *field)
{
	Pb__BatchUpdateEntryRequest *in = NEW(batch_update_entry_request);
	const protobuf_c_boolean yes = true;

	in->entries = &e;
	in->n_entries = 1;
	if (field != NULL) {
		in->input_mask = NEW(entry_mask);
		memcpy((char *)in->input_mask +
			       protobuf_c_message_descriptor_get_field_by_name(&pb__entry_mask__descriptor, field)
				       ->offset,
		       &yes, sizeof yes);
	}
	return ((Pb__BatchUpdateEntryResponse *)must_call(who, "Entry.BatchUpdateEntry", in))->results[0]->status;
}

static Pb__BatchDeleteEntryResponse__Result **delete_all(struct caller who, const char *ids)
{
	Pb__BatchDeleteEntryRequest *in = NEW(batch_delete_entry_request);

	in->n_ids = split_words(h->arena, ids, &in->ids);
	return ((Pb__BatchDeleteEntryResponse *)must_call(who, "Entry.BatchDeleteEntry", in))->results;
}

static Pb__Status *delete(struct caller who, const char *entry_id)
{
	return delete_all(who, entry_id)[0]->status;
}

static Pb__Entry *get(struct caller who, const char *entry_id)
{
	Pb__GetEntryRequest *in = NEW(get_entry_request);
	Pb__Entry *out;

	in->id = entry_id;
	harness_call(h, who, "Entry.GetEntry", in, (void **)&out, &err);
	return out;
}

/* The IDs, in pages of two. Also checks the count. */
static const char *list(struct caller who, Pb__ListEntriesRequest__Filter *filter)
{
	Pb__ListEntriesRequest *in = NEW(list_entries_request);
	Pb__CountEntriesRequest *count = NEW(count_entries_request);
	OWN_BUF ids = { 0 };
	int n = 0;

	in->filter = filter;
	in->page_size = 2;
	do {
		const Pb__ListEntriesResponse *page = must_call(who, "Entry.ListEntries", in);

		for (size_t i = 0; i < page->n_entries; i++)
			buf_printf(&ids, "%s%s", n++ > 0 ? " " : "", page->entries[i]->id);
		in->page_token = page->next_page_token;
	} while (in->page_token[0] != '\0');
	count->filter = (void *)filter; /* the same fields */
	CHECK_NUM(((Pb__CountEntriesResponse *)must_call(who, "Entry.CountEntries", count))->count, n);
	return arena_strdup(h->arena, buf_text(&ids));
}

static Pb__ListEntriesRequest__Filter *by_parent(const char *path)
{
	Pb__ListEntriesRequest__Filter *filter = NEW(list_entries_request__filter);

	filter->by_parent_id = id(path);
	return filter;
}

static Pb__ListEntriesRequest__Filter *by_selector(const char *type, const char *value)
{
	Pb__ListEntriesRequest__Filter *filter = NEW(list_entries_request__filter);

	filter->by_selectors = NEW(selector_match);
	filter->by_selectors->selectors = selector(type, value);
	filter->by_selectors->n_selectors = 1;
	return filter;
}

static Pb__Status *token(struct caller who, const char *path, const char *chosen)
{
	Pb__CreateJoinTokenRequest *in = NEW(create_join_token_request);

	in->ttl = 600;
	in->token = chosen;
	in->agent_id = path != NULL ? id(path) : NULL;
	return status_of_call(who, "Agent.CreateJoinToken", in, NULL);
}

static Pb__Status *mint_jwt(struct caller who, const char *path)
{
	Pb__MintJWTSVIDRequest *in = NEW(mint_jwtsvidrequest);

	in->id = id(path);
	in->n_audience = split_words(h->arena, "x", &in->audience);
	return status_of_call(who, "SVID.MintJWTSVID", in, NULL);
}

static Pb__Status *mint_x509(struct caller who, const char *path, const char *more, Pb__MintX509SVIDResponse **reply)
{
	Pb__MintX509SVIDRequest *in = NEW(mint_x509_svidrequest);
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN_BUF der = { 0 };

	pki_csr(&der, key, "/O=system:masters/CN=bank.test", arena_printf(h->arena, "URI:" ID("%s") "%s", path, more),
		"SHA256");
	in->csr = (ProtobufCBinaryData){ der.len, der.data };
	return status_of_call(who, "SVID.MintX509SVID", in, (void **)reply);
}

static Pb__ObjectWrite *write_of(const char *name, Pb__Entry *expected, Pb__Entry *value)
{
	Pb__ObjectWrite *write = NEW(object_write);

	write->name = name;
	write->expected = object_digest(object_value(PB__OBJECT_KIND__ENTRY, expected, h->arena), h->arena);
	write->value = object_value(PB__OBJECT_KIND__ENTRY, value, h->arena);
	return write;
}

/* The write's problem, as a status. */
static Pb__Status *compare_and_set(struct caller who, Pb__ObjectWrite *write, bool dry_run)
{
	Pb__CompareAndSetRequest *in = NEW(compare_and_set_request);
	Pb__CompareAndSetResult *out;
	Pb__Status *status;

	in->writes = &write;
	in->n_writes = 1;
	in->dry_run = dry_run;
	status = status_of_call(who, "Cluster.CompareAndSet", in, (void **)&out);
	if (out != NULL && out->n_problems > 0) {
		status->code = out->problems[0]->cause == PB__WRITE_PROBLEM__CAUSE__DENIED ? CODE_PERMISSION_DENIED
											   : CODE_ABORTED;
		status->message = arena_printf(h->arena, "%s%s", out->problems[0]->text, out->problems[0]->other);
		CHECK_NUM(out->n_unchanged + out->written, 0);
	}
	return status;
}

/* Bypasses the handler's check, as a write does that races with a change of the state. */
static Pb__Outcome *apply_write(struct caller who, Pb__ObjectWrite *write)
{
	Pb__Command *command = command_of(h, PB__COMMAND__KIND_COMPARE_AND_SET, NULL);

	command->caller = who.id;
	command->right = PB__COMMAND__RIGHT__ROLE;
	command->compare_and_set->writes = &write;
	command->compare_and_set->n_writes = 1;
	return harness_propose(h, command);
}

/* By every way to write an entry. */
static void check_entry_denied(Pb__Entry *e, const char *rule)
{
	Pb__Entry *own = entry(e->id, "/a/harmless", HOST);

	CHECK_DENIED(create(a, e), rule);
	CHECK_DENIED(compare_and_set(a, write_of(e->id, NULL, e), true), rule);
	CHECK_DENIED(compare_and_set(a, write_of(e->id, NULL, e), false), rule);
	CHECK_OK(create(a, own));
	CHECK_DENIED(update(a, e, NULL), rule);
	CHECK_DENIED(compare_and_set(a, write_of(e->id, own, e), false), rule);
	CHECK_OK(delete (a, e->id));
}

/* By every way to obtain an SVID. */
static void check_identity_denied(const char *path, const char *rule)
{
	check_entry_denied(entry("new", path, HOST), rule);
	CHECK_DENIED(token(a, path, ""), rule);
	CHECK_DENIED(mint_jwt(a, path), rule);
	CHECK_DENIED(mint_x509(a, path, "", NULL), rule);
}

static Pb__Status *set_bundle(struct caller who, const char *td)
{
	Pb__BatchSetFederatedBundleRequest *in = NEW(batch_set_federated_bundle_request);

	in->bundle = list_of(NEW(bundle));
	in->n_bundle = 1;
	in->bundle[0]->trust_domain = td;
	return ((Pb__BatchSetFederatedBundleResponse *)must_call(who, "Bundle.BatchSetFederatedBundle", in))
		->results[0]
		->status;
}

TEST(two_roles_cannot_reach_each_others_entries)
{
	Pb__ListEntriesRequest__Filter *by_id;
	Pb__BatchCreateEntryResponse__Result **created;
	Pb__BatchDeleteEntryResponse__Result **deleted;
	Pb__Entry *theirs;

	begin();
	for (int i = 1; i <= 3; i++) {
		CHECK_OK(create(a, entry(arena_printf(h->arena, "a%d", i), "/a/web", HOST)));
		CHECK_OK(create(ab, entry(arena_printf(h->arena, "ab%d", i), "/ab/web", HOST)));
	}
	CHECK_OK(create(admin, entry("bare", "/a", HOST)));
	theirs = get(ab, "ab1");
	CHECK_STR(list(a, NULL), "a1 a2 a3");
	CHECK_STR(list(ab, NULL), "ab1 ab2 ab3");
	CHECK_STR(list(a, by_parent(HOST)), "a1 a2 a3");
	CHECK_STR(list(a, by_selector("unix", "ab1")), "");
	by_id = NEW(list_entries_request__filter);
	by_id->by_spiffe_id = id("/ab/web");
	CHECK_STR(list(a, by_id), "");

	CHECK(get(a, "ab1") == NULL && get(ab, "a1") == NULL);
	CHECK_STR(err.text, "entry not found");
	CHECK_STR(delete (a, "ab1")->message, delete (a, "absent")->message);
	CHECK_NUM(delete (a, "ab1")->code, CODE_NOT_FOUND);
	CHECK_STR(update(a, entry("ab1", "/a/web", HOST), NULL)->message,
		  update(a, entry("absent", "/a/web", HOST), NULL)->message);
	CHECK_NUM(update(a, entry("ab1", "/a/web", HOST), "selectors")->code, CODE_NOT_FOUND);
	CHECK_DENIED(update(a, entry("a1", "/ab/web", HOST), "spiffe_id"), "role 'a': " ID("/ab/web") " is outside");
	CHECK_OK(update(a, with_admin(entry("a1", "/ab/masked", HOST)), "selectors"));
	CHECK_DENIED(compare_and_set(a, write_of("ab1", theirs, NULL), false), "outside the paths");
	CHECK_DENIED(compare_and_set(a, write_of("ab1", NULL, theirs), true), "outside the paths");
	CHECK_NUM(apply_write(a, write_of("ab1", theirs, NULL))->code, CODE_PERMISSION_DENIED);

	created = create_all(a, (Pb__Entry *[]){ theirs, entry("a4", "/a/web", HOST), entry("ab2", "/a/x", HOST) }, 3);
	CHECK_DENIED(created[0]->status, "outside its paths");
	CHECK_OK(created[1]->status);
	CHECK_NUM(created[2]->status->code, CODE_ALREADY_EXISTS);
	CHECK(created[0]->entry == NULL && created[2]->entry == NULL);
	deleted = delete_all(a, "ab2 a2");
	CHECK(deleted[0]->status->code == CODE_NOT_FOUND && deleted[1]->status->code == CODE_OK);
	CHECK_STR(list(admin, NULL), "a1 ab1 ab2 a3 ab3 bare a4");
	CHECK_NUM(get(admin, "ab1")->revision_number, 0);
	harness_close(h);
}

TEST(one_role_must_cover_the_whole_item)
{
	begin();
	set_role(h, (struct role_spec){ "b", a.id, "entries:write", .paths = "/b/", .parents = "/b-host" });
	set_role(h, (struct role_spec){ "c", a.id, "entries:read", .paths = "/a/x /c/ /c/d/" });
	CHECK_OK(create(a, entry("a1", "/a/x", HOST)));
	CHECK_OK(create(a, entry("b1", "/b/x", "/b-host")));
	CHECK_OK(create(admin, entry("c1", "/c/d/x", HOST)));
	CHECK_STR(list(a, NULL), "a1 b1 c1");
	CHECK_DENIED(create(a, entry("b2", "/b/x", HOST)), "role 'b': " ID(HOST) " is not among its parents");
	CHECK_DENIED(create(a, with_dns(entry("b2", "/b/x", "/b-host"), "x.a.svc")), "role 'b'");
	CHECK_DENIED(update(a, entry("a1", "/b/x", "/b-host"), NULL), "outside its paths");
	CHECK_DENIED(delete (a, "c1"), "outside its paths");
	CHECK_DENIED(mint_jwt(a, "/b/x"), "outside its paths");
	harness_close(h);
}

TEST(rule_1_no_admin_or_downstream_entry)
{
	Pb__Entry *stored;

	begin();
	check_entry_denied(with_admin(entry("new", "/a/x", HOST)), "may write an admin entry");
	check_entry_denied(with_downstream(entry("new", "/a/x", HOST)), "may write a downstream entry");
	stored = entry("new", "/a/x", HOST);
	stored->store_svid = true;
	check_entry_denied(stored, "store_svid");
	CHECK_OK(create(a, entry("own", "/a/own", HOST)));
	CHECK_DENIED(update(a, with_admin(entry("own", "/a/own", HOST)), "admin"), "an admin entry");
	CHECK_OK(create(admin, with_admin(entry("boss", "/a/boss", HOST))));
	CHECK_DENIED(update(a, entry("boss", "/a/boss", HOST), "selectors"), "an admin entry");
	CHECK_DENIED(update(a, entry("boss", "/a/other", HOST), NULL), "an admin entry");
	CHECK_DENIED(delete (a, "boss"), "an admin entry");
	harness_close(h);
}

TEST(rule_2_no_identity_that_holds_rights)
{
	begin();
	CHECK_OK(create(admin, entry("plain", "/a/configured", HOST)));
	CHECK_OK(create(admin, with_admin(entry("boss", "/a/boss", HOST))));
	CHECK_OK(create(admin, with_downstream(entry("nested", "/a/nested", HOST))));
	set_role(h, (struct role_spec){ "viewers", ID("/a/viewer"), .allow = "read" });
	check_identity_denied("/a/configured", "is in admin_ids");
	check_identity_denied("/a/operator", "is in admin_ids");
	h->config->attesting_path = "/a/exchange/";
	check_identity_denied("/a/exchange/node", "can attest as an agent");
	check_identity_denied("/a/boss", "has an admin entry");
	check_identity_denied("/a/nested", "has a downstream entry");
	check_identity_denied("/a/viewer", "is a member of a role");
	CHECK_DENIED(update(a, entry("plain", "/a/x", "/spire/agent/mine"), "parent_id"), "is in admin_ids");
	CHECK_DENIED(delete (a, "plain"), "is in admin_ids");

	set_role(h, (struct role_spec){ "a", .allow = "entries:write tokens mint", .paths = "/", .parents = "/" });
	check_identity_denied("/callers/a", "is a member of a role");
	CHECK_NUM(create(a, entry("new", "/spire/server", HOST))->code, CODE_INVALID_ARGUMENT);
	CHECK_NUM(token(a, HOST, "")->code, CODE_INVALID_ARGUMENT);
	CHECK_NUM(mint_jwt(a, "/spire/server")->code, CODE_INVALID_ARGUMENT);
	CHECK_NUM(mint_x509(a, HOST, "", NULL)->code, CODE_INVALID_ARGUMENT);
	CHECK_NUM(apply_write(a, write_of("new", NULL, entry("new", HOST, HOST)))->code, CODE_PERMISSION_DENIED);
	harness_close(h);
}

TEST(rule_3_no_ancestor_of_an_entry_out_of_scope)
{
	static const char rule[] = "is a parent of an entry that the role may not write";

	begin();
	CHECK_OK(create(a, entry("top", "/a/top", HOST)));
	CHECK_OK(create(a, entry("middle", "/a/middle", "/a/top")));
	CHECK_OK(create(a, entry("cycle", "/a/top", "/a/middle")));
	CHECK_OK(mint_jwt(a, "/a/top"));
	CHECK_OK(create(admin, entry("secret", "/secret/db", "/a/middle")));
	check_identity_denied("/a/middle", rule);
	check_identity_denied("/a/top", rule);
	CHECK_DENIED(update(a, entry("top", "/a/top", "/spire/agent/mine"), "parent_id"), rule);
	CHECK(strstr(delete (a, "top")->message, "secret") == NULL);

	CHECK_OK(create(admin, with_admin(entry("boss", "/a/boss", "/a/p1"))));
	CHECK_OK(create(admin, entry("configured", "/a/configured", "/a/p2")));
	CHECK_OK(create(admin, with_dns(entry("named", "/a/named", "/a/p3"), "bank.test")));
	check_identity_denied("/a/p1", rule);
	check_identity_denied("/a/p2", rule);
	check_identity_denied("/a/p3", rule);
	harness_close(h);
}

TEST(the_walk_below_an_identity_is_limited)
{
	Pb__Entry **entries;

	begin();
	entries = arena_alloc(h->arena, LIMIT_ROLE_DESCENDANTS * sizeof *entries);
	for (int i = 0; i < LIMIT_ROLE_DESCENDANTS; i++)
		entries[i] = entry(arena_printf(h->arena, "e%d", i), "/a/child", "/a/parent");
	create_all(admin, entries, LIMIT_ROLE_DESCENDANTS);
	CHECK_OK(mint_jwt(a, "/a/parent"));
	CHECK_OK(create(a, entry("last", "/a/grandchild", "/a/child")));
	CHECK_DENIED(mint_jwt(a, "/a/parent"), "more than 1000 entries below it");
	harness_close(h);
}

TEST(rule_4_only_listed_parents_names_and_domains)
{
	Pb__MintX509SVIDResponse *minted;
	ProtobufCBinaryData leaf;

	begin();
	CHECK_OK(set_bundle(admin, "a.test"));
	CHECK_OK(set_bundle(admin, "b.test"));
	CHECK_OK(create(a, with_domains(with_dns(entry("ok", "/a/x", HOST), "x.a.svc *.a.svc"), "spiffe://a.test")));
	check_identity_denied("/ab/x", "outside its paths");
	check_entry_denied(entry("new", "/a/x", "/other/host"), "not among its parents");
	check_entry_denied(with_dns(entry("new", "/a/x", HOST), "x.a.svc *.svc"), "'*.svc' is not among its DNS names");
	check_entry_denied(with_domains(entry("new", "/a/x", HOST), "a.test b.test"), "'b.test' is not among");
	CHECK_DENIED(create(a, entry("registrar.prod.x", "/a/x", HOST)), "built-in registrar");
	CHECK_DENIED(mint_x509(a, "/a/x", ",DNS:x.a.svc,DNS:bank.test", NULL), "'bank.test' is not among");
	CHECK_OK(mint_x509(a, "/a/x", "", &minted));
	leaf = minted->svid->cert_chain[0];
	CHECK(memmem(leaf.data, leaf.len, "bank", 4) == NULL && memmem(leaf.data, leaf.len, "masters", 7) == NULL);

	CHECK_OK(token(a, "/a/host", ""));
	CHECK_DENIED(token(a, NULL, ""), "needs a SPIFFE ID");
	CHECK_DENIED(token(a, "/a/host", "chosen"), "cannot choose the token");

	set_role(h, (struct role_spec){ "a", .allow = "entries:write", .paths = "/a/", .parents = "/ /spire/" });
	check_entry_denied(entry("new", "/a/x", "/spire/server"), "a node alias needs /spire/server itself");
	set_role(h, (struct role_spec){ "a", .allow = "entries:write", .paths = "/a/", .parents = "/spire/server" });
	CHECK_OK(create(a, entry("alias", "/a/nodes", "/spire/server")));
	harness_close(h);
}

TEST(rule_5_the_old_entry_counts_too)
{
	Pb__Entry *old;

	begin();
	CHECK_OK(create(admin, old = entry("e", "/a/x", "/other/host")));
	CHECK_OK(create(admin, with_dns(entry("named", "/a/x", HOST), "bank.test")));
	CHECK_DENIED(update(a, entry("e", "/a/x", HOST), NULL), "current parent is not among its parents");
	CHECK_DENIED(delete (a, "e"), "current parent");
	CHECK_DENIED(compare_and_set(a, write_of("e", old, entry("e", "/a/x", HOST)), false), "current parent");
	CHECK_NUM(apply_write(a, write_of("e", old, NULL))->code, CODE_PERMISSION_DENIED);
	CHECK_DENIED(update(a, entry("named", "/a/x", "/spire/agent/mine"), "parent_id"), "'bank.test' is not among");
	harness_close(h);
}

TEST(a_write_after_the_removal_of_its_role_is_refused)
{
	begin();
	CHECK(apply_write(a, write_of("e1", NULL, entry("e1", "/a/x", HOST)))->changed);
	delete_role(h, "a");
	CHECK_NUM(apply_write(a, write_of("e2", NULL, entry("e2", "/a/x", HOST)))->code, CODE_PERMISSION_DENIED);
	harness_close(h);
}

TEST(a_replayed_request_reveals_no_entry_out_of_scope)
{
	struct header request_id = { NULL, METADATA_REQUEST_ID, "0123456789abcdef" };
	Pb__Entry *large;

	begin();
	large = entry("e", "/a/x", HOST);
	large->selectors = selector("unix", arena_printf(h->arena, "%020000d", 0)); /* the outcome keeps only its ID */
	h->metadata = &request_id;
	CHECK_OK(create(a, large));
	CHECK(create_all(a, &large, 1)[0]->entry != NULL);
	h->metadata = NULL;
	CHECK_OK(update(admin, entry("e", "/secret/db", HOST), NULL));
	h->metadata = &request_id;
	CHECK_OK(create(a, large));
	CHECK(create_all(a, &large, 1)[0]->entry == NULL);
	harness_close(h);
}

static void check_no_token_in_last_reply(void)
{
	const struct call *call = harness_last(h);

	CHECK(call->reply.len == 0 || memmem(call->reply.data, call->reply.len, TOKEN, strlen(TOKEN)) == NULL);
	CHECK(strstr(call->err->text, TOKEN) == NULL);
}

TEST(unused_join_tokens_stay_hidden)
{
	Pb__HistorySet history = PB__HISTORY_SET__INIT;
	struct caller reader;
	const char *alias;
	Pb__Entry *shown;

	begin();
	history.keep_s = 3600;
	history.max_records = 10000;
	must_apply(h, PB__COMMAND__KIND_HISTORY_SET, &history);
	reader = set_role(h, (struct role_spec){ "reader", .allow = "read" });
	CHECK_OK(token(admin, "/a/host", TOKEN));
	alias = list(admin, by_parent(TOKEN_AGENT));
	CHECK_STR(get(admin, alias)->parent_id->path, TOKEN_AGENT);
	for (struct caller *who = (struct caller[]){ reader, a }, *end = who + 2; who < end; who++) {
		CHECK_STR(list(*who, NULL), alias);
		CHECK_STR(list(*who, by_parent(TOKEN_AGENT)), "");
		CHECK_STR(list(*who, by_selector("spiffe_id", ID(TOKEN_AGENT))), "");
		must_call(*who, "Entry.ListEntries", NEW(list_entries_request));
		check_no_token_in_last_reply();
		CHECK_NUM(
			((Pb__HistoryRecords *)must_call(*who, "Cluster.HistoryRecords", NEW(history_records_request)))
				->n_records,
			1);
		check_no_token_in_last_reply();
		shown = get(*who, alias);
		check_no_token_in_last_reply();
	}
	CHECK_OK(update(a, entry(alias, "/a/host", HOST), "hint"));
	check_no_token_in_last_reply();
	CHECK_DENIED(update(a, entry(alias, "/a/host", HOST), "parent_id"), "its parent cannot change");
	CHECK_DENIED(update(a, shown, NULL), "placeholder");
	CHECK_DENIED(compare_and_set(reader, write_of(alias, shown, NULL), false), "no role with the permission");
	set_role(h, (struct role_spec){ "ab", .allow = "entries:write", .paths = "/a/", .parents = HOST });
	CHECK_DENIED(delete (ab, alias), "current parent");
	check_no_token_in_last_reply();
	CHECK_OK(compare_and_set(a, write_of(alias, shown, NULL), false));
	CHECK_STR(list(admin, NULL), "");
	harness_close(h);
}

static void attest(const char *agent_id, const char *type)
{
	Pb__AgentAttest *in = NEW(agent_attest);

	in->id = agent_id;
	in->attestation_type = type;
	in->svid = NEW(agent_svid);
	in->svid->serial = "1";
	must_apply(h, PB__COMMAND__KIND_AGENT_ATTEST, in);
}

/* The three requests begin with the same field. */
static Pb__Status *call_for_agent(struct caller who, const char *method, const char *path)
{
	Pb__BanAgentRequest *in = NEW(ban_agent_request);

	in->id = id(path);
	return status_of_call(who, method, in, NULL);
}

TEST(agents_out_of_scope_do_not_exist)
{
	static const char *const methods[] = { "Agent.GetAgent", "Agent.BanAgent", "Agent.DeleteAgent" };
	const Pb__ListAgentsResponse *agents;
	struct caller ops;
	Pb__Entry *alias;

	begin();
	ops = set_role(h, (struct role_spec){ "ops", .allow = "agents:write", .agents = "/spire/agent/join_token/" });
	attest(ID(HOST), "x");
	attest(ID("/spire/agent/join_token/t"), "join_token");
	agents = must_call(ops, "Agent.ListAgents", NEW(list_agents_request));
	CHECK(agents->n_agents == 1 && strcmp(agents->agents[0]->attestation_type, "join_token") == 0);
	CHECK_NUM(((Pb__CountAgentsResponse *)must_call(ops, "Agent.CountAgents", NEW(count_agents_request)))->count,
		  1);
	for (size_t i = 0; i < 3; i++) {
		CHECK_NUM(call_for_agent(ops, methods[i], HOST)->code, CODE_NOT_FOUND);
		CHECK_STR(call_for_agent(ops, methods[i], HOST)->message,
			  call_for_agent(ops, methods[i], "/spire/agent/join_token/absent")->message);
	}
	alias = entry("alias", "/host", "/spire/agent/join_token/t");
	alias->selectors = selector("spiffe_id", ID("/spire/agent/join_token/t"));
	CHECK_OK(create(admin, with_admin(alias)));
	CHECK_DENIED(call_for_agent(ops, "Agent.DeleteAgent", "/spire/agent/join_token/t"),
		     "admin or downstream entry");
	alias->admin = false;
	CHECK_OK(update(admin, alias, NULL));
	for (size_t i = 0; i < 3; i++)
		CHECK_OK(call_for_agent(ops, methods[i], "/spire/agent/join_token/t"));
	set_role(h, (struct role_spec){ "viewers", ops.id, .allow = "read" });
	CHECK_DENIED(call_for_agent(ops, "Agent.BanAgent", HOST), "outside its agent paths");
	harness_close(h);
}

static Pb__Status *delete_bundle(struct caller who, const char *td, Pb__BundleDelete__Mode mode)
{
	Pb__BatchDeleteFederatedBundleRequest *in = NEW(batch_delete_federated_bundle_request);

	in->n_trust_domains = split_words(h->arena, td, &in->trust_domains);
	in->mode = (int)mode;
	return ((Pb__BatchDeleteFederatedBundleResponse *)must_call(who, "Bundle.BatchDeleteFederatedBundle", in))
		->results[0]
		->status;
}

static Pb__Status *create_relationship(struct caller who, const char *td)
{
	Pb__BatchCreateFederationRelationshipRequest *in = NEW(batch_create_federation_relationship_request);
	Pb__FederationRelationship *relationship = NEW(federation_relationship);
	const Pb__BatchCreateFederationRelationshipResponse *out;

	relationship->trust_domain = td;
	relationship->bundle_endpoint_url = "https://127.0.0.1:1/";
	relationship->bundle_endpoint_profile_case = PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_WEB;
	relationship->https_web = NEW(httpsweb_profile);
	in->federation_relationships = &relationship;
	in->n_federation_relationships = 1;
	out = must_call(who, "TrustDomain.BatchCreateFederationRelationship", in);
	return out->results[0]->status;
}

TEST(federation_stays_within_the_listed_trust_domains)
{
	const Pb__ListFederationRelationshipsResponse *relationships;
	const Pb__ListFederatedBundlesResponse *bundles;
	Pb__GetFederatedBundleRequest named = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	struct caller fed;

	begin();
	fed = set_role(h, (struct role_spec){ "fed", .allow = "federation:write", .domains = "a.test admins.test" });
	CHECK_OK(set_bundle(admin, "b.test"));
	CHECK_OK(create_relationship(admin, "b.test"));
	CHECK_OK(set_bundle(fed, "spiffe://a.test"));
	CHECK_OK(create_relationship(fed, "a.test"));
	CHECK_DENIED(set_bundle(fed, "b.test"), "'b.test' is not among its trust domains");
	CHECK_DENIED(create_relationship(fed, "c.test"), "'c.test' is not among");
	CHECK_DENIED(delete_bundle(fed, "b.test", PB__BUNDLE_DELETE__MODE__RESTRICT), "not among");
	CHECK_DENIED(set_bundle(fed, "admins.test"), "admin_ids has an ID of the trust domain");
	CHECK_DENIED(create_relationship(fed, "admins.test"), "admin_ids has an ID of the trust domain");

	bundles = must_call(fed, "Bundle.ListFederatedBundles", NEW(list_federated_bundles_request));
	CHECK(bundles->n_bundles == 1 && strcmp(bundles->bundles[0]->trust_domain, "a.test") == 0);
	CHECK_NUM(((Pb__CountBundlesResponse *)must_call(fed, "Bundle.CountBundles", NEW(empty)))->count, 2);
	relationships = must_call(fed, "TrustDomain.ListFederationRelationships", NEW(empty));
	CHECK_NUM(relationships->n_federation_relationships, 1);
	named.trust_domain = "b.test"; /* the first field of all three requests */
	CHECK_NUM(status_of_call(fed, "Bundle.GetFederatedBundle", &named, NULL)->code, CODE_NOT_FOUND);
	CHECK_NUM(status_of_call(fed, "TrustDomain.GetFederationRelationship", &named, NULL)->code, CODE_NOT_FOUND);
	CHECK_DENIED(status_of_call(fed, "TrustDomain.RefreshBundle", &named, NULL), "not among");
	harness_close(h);
}

TEST(the_deletion_of_a_bundle_changes_no_entry_out_of_scope)
{
	Pb__ObjectWrite *write;
	struct caller fed;

	begin();
	fed = set_role(h, (struct role_spec){ "fed", .allow = "federation:write", .domains = "a.test" });
	CHECK_OK(set_bundle(fed, "a.test"));
	CHECK_OK(create(admin, with_domains(entry("secret", "/ab/x", HOST), "a.test")));
	CHECK_OK(create(a, with_domains(entry("own", "/a/x", HOST), "a.test")));
	write = write_of("a.test", NULL, NULL);
	write->kind = PB__OBJECT_KIND__BUNDLE;
	write->value = object_value(write->kind, NEW(bundle), h->arena);
	write->value->bundle->trust_domain = "a.test";
	write->expected = object_digest(TAKE(write->value), h->arena);
	CHECK_STR(compare_and_set(fed, write, false)->message, "an entry federates with this trust domain");
	CHECK_DENIED(delete_bundle(fed, "a.test", PB__BUNDLE_DELETE__MODE__DELETE), "may not write federates");
	set_role(h, (struct role_spec){ "fed", .allow = "federation:write entries:write", .paths = "/a/",
					.parents = HOST, .domains = "a.test" });
	CHECK_DENIED(delete_bundle(fed, "a.test", PB__BUNDLE_DELETE__MODE__DISSOCIATE), "may not write federates");
	CHECK_OK(delete (admin, "secret"));
	CHECK_OK(delete_bundle(fed, "a.test", PB__BUNDLE_DELETE__MODE__DELETE));
	harness_close(h);
}

static const char *history_names(struct caller who)
{
	const Pb__HistoryRecords *out = must_call(who, "Cluster.HistoryRecords", NEW(history_records_request));
	const Pb__HistoryChanges *changes = must_call(who, "Cluster.HistoryChanges", NEW(history_changes_request));
	OWN_BUF names = { 0 };

	for (size_t i = 0; i < out->n_records; i++)
		buf_printf(&names, "%s%s", i > 0 ? " " : "", out->records[i]->name);
	CHECK_NUM(changes->n_changes, out->n_changes);
	return arena_strdup(h->arena, buf_text(&names));
}

TEST(the_history_shows_only_the_scope)
{
	Pb__HistorySet history = PB__HISTORY_SET__INIT;
	struct caller reader, other;

	begin();
	reader = set_role(h, (struct role_spec){ "reader", .allow = "read" });
	other = set_role(h, (struct role_spec){ "other", .allow = "federation:read agents:read", .domains = "a.test",
						.agents = HOST });
	attest(ID(HOST), "x");
	attest(ID(HOST "2"), "x");
	history.keep_s = 3600;
	history.max_records = 10000;
	must_apply(h, PB__COMMAND__KIND_HISTORY_SET, &history);
	CHECK_OK(create(a, entry("a1", "/a/x", HOST)));
	CHECK_OK(create(ab, entry("ab1", "/ab/x", HOST)));
	CHECK_OK(update(admin, entry("a1", "/ab/moved", HOST), NULL));
	CHECK_OK(delete (ab, "a1"));
	CHECK_OK(set_bundle(admin, "a.test"));
	CHECK_OK(set_bundle(admin, "b.test"));
	CHECK_OK(call_for_agent(admin, "Agent.BanAgent", HOST));
	CHECK_OK(call_for_agent(admin, "Agent.BanAgent", HOST "2"));
	CHECK_STR(history_names(a), "a1");
	CHECK_STR(history_names(ab), "ab1 a1");
	CHECK_STR(history_names(other), "a.test " ID(HOST));
	CHECK_STR(history_names(reader), "a1 ab1 a1 a1 a.test b.test " ID(HOST) " " ID(HOST "2"));
	harness_close(h);
}
