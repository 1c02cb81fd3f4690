/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_ROLE_CALLS_H
#define TESTS_LIB_ROLE_CALLS_H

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

/* A harness with the roles `a` and `ab`, and the calls that the tests of their scopes make. */

static struct err err;
static struct harness *h;
static struct caller admin, a, ab;

static inline void begin(void)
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

static inline void start_history(void)
{
	Pb__HistorySet history = PB__HISTORY_SET__INIT;

	history.keep_s = 3600;
	history.max_records = 10000;
	must_apply(h, PB__COMMAND__KIND_HISTORY_SET, &history);
}

static inline void *must_call(struct caller who, const char *method, const void *request)
{
	void *reply;

	CHECK_CODE(harness_call(h, who, method, request, &reply, &err), CODE_OK);
	return reply;
}

static inline Pb__Status *status_of_call(struct caller who, const char *method, const void *request, void **reply)
{
	Pb__Status *status = NEW(status);

	status->code = harness_call(h, who, method, request, reply, &err);
	status->message = status->code == CODE_OK ? "OK" : arena_strdup(h->arena, err.text);
	return status;
}

static inline void *list_of(void *item)
{
	return arena_memdup(h->arena, &item, sizeof item);
}

static inline Pb__SPIFFEID *id(const char *path)
{
	Pb__SPIFFEID *out = NEW(spiffeid);

	out->trust_domain = TD;
	out->path = path;
	return out;
}

static inline Pb__Selector **selector(const char *type, const char *value)
{
	Pb__Selector *out = NEW(selector);

	out->type = type;
	out->value = value;
	return list_of(out);
}

static inline Pb__Entry *entry(const char *entry_id, const char *path, const char *parent)
{
	Pb__Entry *out = NEW(entry);

	out->id = entry_id;
	out->spiffe_id = id(path);
	out->parent_id = id(parent);
	out->selectors = selector("unix", entry_id);
	out->n_selectors = 1;
	return out;
}

static inline Pb__Entry *with_admin(Pb__Entry *e)
{
	e->admin = true;
	return e;
}

static inline Pb__Entry *with_downstream(Pb__Entry *e)
{
	e->downstream = true;
	return e;
}

static inline Pb__Entry *with_dns(Pb__Entry *e, const char *names)
{
	e->n_dns_names = split_words(h->arena, names, &e->dns_names);
	return e;
}

static inline Pb__Entry *with_domains(Pb__Entry *e, const char *names)
{
	e->n_federates_with = split_words(h->arena, names, &e->federates_with);
	return e;
}

static inline Pb__BatchCreateEntryResponse__Result **create_all(struct caller who, Pb__Entry **entries, size_t n)
{
	Pb__BatchCreateEntryRequest *in = NEW(batch_create_entry_request);

	in->entries = entries;
	in->n_entries = n;
	return ((Pb__BatchCreateEntryResponse *)must_call(who, "Entry.BatchCreateEntry", in))->results;
}

static inline Pb__Status *create(struct caller who, Pb__Entry *e)
{
	return create_all(who, &e, 1)[0]->status;
}

/* `field`: the name of the only field to update; NULL: all. */
static inline Pb__Status *update(struct caller who, Pb__Entry *e, const char *field)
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

static inline Pb__BatchDeleteEntryResponse__Result **delete_all(struct caller who, const char *ids)
{
	Pb__BatchDeleteEntryRequest *in = NEW(batch_delete_entry_request);

	in->n_ids = split_words(h->arena, ids, &in->ids);
	return ((Pb__BatchDeleteEntryResponse *)must_call(who, "Entry.BatchDeleteEntry", in))->results;
}

static inline Pb__Status *delete(struct caller who, const char *entry_id)
{
	return delete_all(who, entry_id)[0]->status;
}

static inline Pb__Entry *get(struct caller who, const char *entry_id)
{
	Pb__GetEntryRequest *in = NEW(get_entry_request);
	Pb__Entry *out;

	in->id = entry_id;
	harness_call(h, who, "Entry.GetEntry", in, (void **)&out, &err);
	return out;
}

/* The IDs, in pages of two. Also checks the count. */
static inline const char *list(struct caller who, Pb__ListEntriesRequest__Filter *filter)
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

static inline Pb__ListEntriesRequest__Filter *by_parent(const char *path)
{
	Pb__ListEntriesRequest__Filter *filter = NEW(list_entries_request__filter);

	filter->by_parent_id = id(path);
	return filter;
}

static inline Pb__ListEntriesRequest__Filter *by_selector(const char *type, const char *value)
{
	Pb__ListEntriesRequest__Filter *filter = NEW(list_entries_request__filter);

	filter->by_selectors = NEW(selector_match);
	filter->by_selectors->selectors = selector(type, value);
	filter->by_selectors->n_selectors = 1;
	return filter;
}

static inline Pb__Status *token(struct caller who, const char *path, const char *chosen)
{
	Pb__CreateJoinTokenRequest *in = NEW(create_join_token_request);

	in->ttl = 600;
	in->token = chosen;
	in->agent_id = path != NULL ? id(path) : NULL;
	return status_of_call(who, "Agent.CreateJoinToken", in, NULL);
}

static inline Pb__Status *mint_jwt(struct caller who, const char *path)
{
	Pb__MintJWTSVIDRequest *in = NEW(mint_jwtsvidrequest);

	in->id = id(path);
	in->n_audience = split_words(h->arena, "x", &in->audience);
	return status_of_call(who, "SVID.MintJWTSVID", in, NULL);
}

static inline Pb__Status *mint_x509(struct caller who, const char *path, const char *more,
				    Pb__MintX509SVIDResponse **reply)
{
	Pb__MintX509SVIDRequest *in = NEW(mint_x509_svidrequest);
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN_BUF der = { 0 };

	pki_csr(&der, key, "/O=system:masters/CN=bank.test", arena_printf(h->arena, "URI:" ID("%s") "%s", path, more),
		"SHA256");
	in->csr = (ProtobufCBinaryData){ der.len, der.data };
	return status_of_call(who, "SVID.MintX509SVID", in, (void **)reply);
}

static inline Pb__ObjectWrite *write_of(const char *name, Pb__Entry *expected, Pb__Entry *value)
{
	Pb__ObjectWrite *write = NEW(object_write);

	write->name = name;
	write->expected = object_digest(object_value(PB__OBJECT_KIND__ENTRY, expected, h->arena), h->arena);
	write->value = object_value(PB__OBJECT_KIND__ENTRY, value, h->arena);
	return write;
}

/* The write's problem, as a status. */
static inline Pb__Status *compare_and_set(struct caller who, Pb__ObjectWrite *write, bool dry_run)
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
static inline Pb__Outcome *apply_write(struct caller who, Pb__ObjectWrite *write)
{
	Pb__Command *command = command_of(h, PB__COMMAND__KIND_COMPARE_AND_SET, NULL);

	command->caller = who.id;
	command->right = PB__COMMAND__RIGHT__ROLE;
	command->compare_and_set->writes = &write;
	command->compare_and_set->n_writes = 1;
	return harness_propose(h, command);
}

/* By every way to write an entry. */
static inline void check_entry_denied(Pb__Entry *e, const char *rule)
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
static inline void check_identity_denied(const char *path, const char *rule)
{
	check_entry_denied(entry("new", path, HOST), rule);
	CHECK_DENIED(token(a, path, ""), rule);
	CHECK_DENIED(mint_jwt(a, path), rule);
	CHECK_DENIED(mint_x509(a, path, "", NULL), rule);
}

static inline Pb__Status *set_bundle(struct caller who, const char *td)
{
	Pb__BatchSetFederatedBundleRequest *in = NEW(batch_set_federated_bundle_request);

	in->bundle = list_of(NEW(bundle));
	in->n_bundle = 1;
	in->bundle[0]->trust_domain = td;
	return ((Pb__BatchSetFederatedBundleResponse *)must_call(who, "Bundle.BatchSetFederatedBundle", in))
		->results[0]
		->status;
}

static inline void attest(const char *agent_id, const char *type)
{
	Pb__AgentAttest *in = NEW(agent_attest);

	in->id = agent_id;
	in->attestation_type = type;
	in->svid = NEW(agent_svid);
	in->svid->serial = "1";
	must_apply(h, PB__COMMAND__KIND_AGENT_ATTEST, in);
}

/* The three requests begin with the same field. */
static inline Pb__Status *call_for_agent(struct caller who, const char *method, const char *path)
{
	Pb__BanAgentRequest *in = NEW(ban_agent_request);

	in->id = id(path);
	return status_of_call(who, method, in, NULL);
}

#endif
