/* SPDX-License-Identifier: Apache-2.0 */
/* A caller with a role stays within its scope, and cannot gain rights (docs/design/roles.md). */
#include "lib/role_calls.h"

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

TEST(a_role_without_entries_can_list_what_the_children_need)
{
	struct role_spec spec = { "hosts", .allow = "tokens", .paths = "/a/" };

	begin();
	CHECK_OK(set_bundle(admin, "a.test"));
	CHECK_OK(create(a, with_domains(with_dns(entry("web", "/a/web", "/a/host"), "web.a.svc"), "a.test")));
	CHECK_DENIED(token(set_role(h, spec), "/a/host", ""), "is a parent of an entry");
	spec.dns = "*.a.svc";
	spec.domains = "a.test";
	CHECK_OK(token(set_role(h, spec), "/a/host", ""));
	spec.allow = "mint";
	CHECK_OK(mint_jwt(set_role(h, spec), "/a/host"));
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
