/* SPDX-License-Identifier: Apache-2.0 */
/* Which roles are valid, and which RPCs and commands each permission opens. test_role_scope.c covers the scopes. */
#include "api/auth/auth.h"
#include "api/route.h"
#include "base/clock.h"
#include "lib/role_fixture.h"
#include "store/state.h"

#define ENTRY_READERS "read entries:read entries:write"
#define AGENT_READERS "read agents:read agents:write"
#define FEDERATION_READERS "read federation:read federation:write"
#define EVERY_ROLE ENTRY_READERS " " AGENT_READERS " " FEDERATION_READERS " cluster:read tokens mint"

static struct err err;

/* Each RPC needs a row. Before you open one to a role, make its handler keep to the scope (api/auth/auth_role.h). */
static const struct {
	const char *permissions, *methods;
} decisions[] = {
	{ ENTRY_READERS, "CountEntries ListEntries GetEntry ExplainToken CheckEntries Usage Holders Explain "
			 "FindEntries" },
	{ "entries:write", "BatchCreateEntry BatchUpdateEntry BatchDeleteEntry" },
	{ AGENT_READERS, "CountAgents ListAgents GetAgent AgentContacts FindAgents RefusedWorkloads" },
	{ ENTRY_READERS " " AGENT_READERS, "ResolveName" },
	{ "agents:write", "DeleteAgent BanAgent" },
	{ "tokens", "CreateJoinToken" },
	{ "mint", "MintX509SVID MintJWTSVID" },
	{ FEDERATION_READERS, "CountBundles ListFederatedBundles GetFederatedBundle ListFederationRelationships "
			      "GetFederationRelationship" },
	{ "federation:write", "BatchCreateFederatedBundle BatchUpdateFederatedBundle BatchSetFederatedBundle "
			      "BatchDeleteFederatedBundle BatchCreateFederationRelationship RefreshBundle "
			      "BatchUpdateFederationRelationship BatchDeleteFederationRelationship CheckEndpoint" },
	{ "read cluster:read", "GetJWTAuthorityState GetX509AuthorityState Status ListAuthorities Wait "
			       "Pods BrokenEntries" },
	{ FEDERATION_READERS " cluster:read", "Federation" },
	{ ENTRY_READERS " " FEDERATION_READERS, "CompareAndSet" }, /* a dry run; the handler refuses the rest */
	{ ENTRY_READERS " " AGENT_READERS " " FEDERATION_READERS " cluster:read", "HistoryChanges HistoryRecords" },
	{ EVERY_ROLE, "ApiAddresses ChangeCounts CallerRoles" },
	{ "logins", "LoginRevoke" }, /* with any role, to log out */
	{ "anyone", "AttestAgent GetBundle GetCaHandover CreateCertificate Led LoginHello LoginRedeem" },
	{ "", "RenewAgent PostStatus GetAuthorizedEntries SyncAuthorizedEntries BatchNewX509SVID NewJWTSVID Await Sync "
	      "AppendBundle PublishJWTAuthority NewDownstreamX509CA PrepareJWTAuthority ActivateJWTAuthority "
	      "TaintJWTAuthority RevokeJWTAuthority PrepareX509Authority ActivateX509Authority TaintX509Authority "
	      "RevokeX509Authority TaintX509UpstreamAuthority RevokeX509UpstreamAuthority GetInfo GetLogger "
	      "SetLogLevel ResetLogLevel Check Watch List Diagnostics BeginRotation RetireAuthorities Token Remove "
	      "Isolate MintWITSVID BatchNewWITSVID PublishWITAuthority GetWITAuthorityState PrepareWITAuthority "
	      "ActivateWITAuthority TaintWITAuthority RevokeWITAuthority "
	      "Leave Promote Demote Replace PauseAutopilot Transfer SnapshotSave SnapshotRestore SnapshotBackup "
	      "RotateKey Tasks LoginCreate LoginList RoleSet RoleDelete RoleList RoleCheck Settings SettingsChange" },
};

static bool has_word(struct arena *arena, const char *words, const char *word)
{
	return strstr(arena_printf(arena, " %s ", words), arena_printf(arena, " %s ", word)) != NULL;
}

static const char *decision_for(struct arena *arena, const struct route *route)
{
	for (size_t i = 0; i < sizeof decisions / sizeof decisions[0]; i++)
		if (has_word(arena, decisions[i].methods, route->method))
			return decisions[i].permissions;
	fail_msg("decide which roles may call %s, and add it to `decisions`", route->path);
	return NULL;
}

static enum code run_authorize(struct call *call, void *route)
{
	call->route = route;
	return authorize(call);
}

static enum code authorized(struct harness *h, struct caller who, const struct route *route)
{
	return harness_run(h, who, run_authorize, (void *)route, &err);
}

static void check_route(struct harness *h, const struct route *route, const char *permission, struct caller who)
{
	const char *decision = decision_for(h->arena, route);
	bool is_open = strcmp(decision, "anyone") == 0;
	bool expected = is_open || has_word(h->arena, decision, permission) ||
			(strcmp(decision, "logins") == 0 && login_id_of_caller(who.id) != NULL);
	enum code rc = authorized(h, who, route);
	const struct caller *caller = harness_last(h)->caller;

	if (rc != (expected ? CODE_OK : CODE_PERMISSION_DENIED))
		fail_msg("%s with %s calls %s: %s", who.id, permission, route->path, code_name(rc));
	if (expected && !is_open)
		CHECK(caller->as == WHO_ROLE && caller->roles != NULL);
}

/* A role with one permission, and the lists that the permission needs. */
static struct role_spec spec_with(const char *name, const char *permission)
{
	bool has_paths = strncmp(permission, "entries:", 8) == 0 || strcmp(permission, "tokens") == 0 ||
			 strcmp(permission, "mint") == 0;

	return (struct role_spec){ name,
				   .allow = permission,
				   .paths = has_paths ? "/" : NULL,
				   .parents = strcmp(permission, "entries:write") == 0 ? "/" : NULL,
				   .domains = strncmp(permission, "federation:", 11) == 0 ? "a.test" : NULL,
				   .agents = strncmp(permission, "agents:", 7) == 0 ? "/spire/agent/" : NULL };
}

TEST(each_permission_opens_exactly_its_routes)
{
	struct harness *h = harness_open();

	for (size_t p = 0; p < n_permissions; p++) {
		const char *permission = permission_table[p].name, *name = arena_printf(h->arena, "r%zu", p);
		struct caller member = set_role(h, spec_with(name, permission));
		struct caller login = login_with_role(h, name, name);

		CHECK(has_word(h->arena, EVERY_ROLE, permission));
		for (const struct route *route = routes; route < routes + n_routes; route++) {
			check_route(h, route, permission, member);
			check_route(h, route, permission, login);
		}
	}
	harness_close(h);
}

TEST(a_caller_without_a_role_gets_the_same_answers_as_before_there_were_roles)
{
	struct harness *h = harness_open();
	struct caller workload = harness_client(ID("/callers/all/x"), "1");
	const char **before = arena_alloc(h->arena, n_routes * sizeof *before);

	for (size_t i = 0; i < n_routes; i++)
		before[i] = authorized(h, workload, &routes[i]) == CODE_OK ? "" : arena_strdup(h->arena, err.text);
	set_role(h, (struct role_spec){ "all", .allow = "read mint", .paths = "/" });
	for (size_t i = 0; i < n_routes; i++)
		CHECK_STR(authorized(h, workload, &routes[i]) == CODE_OK ? "" : err.text, before[i]);
	harness_close(h);
}

TEST(a_member_needs_the_certificate_of_an_administrator)
{
	struct harness *h = harness_open();
	const struct route *list = harness_route("Entry.ListEntries");
	struct caller member = set_role(h, (struct role_spec){ "r", .allow = "read" });
	struct caller tainted = member, expired = member;

	CHECK_CODE(authorized(h, member, list), CODE_OK);
	CHECK_CODE(authorized(h, member, harness_route("SVID.MintJWTSVID")), CODE_PERMISSION_DENIED);
	CHECK_HAS(err.text, "the caller has no role with the permission 'mint'");
	tainted.tainted = true;
	CHECK_CODE(authorized(h, tainted, list), CODE_PERMISSION_DENIED);
	CHECK_HAS(err.text, "is tainted");
	expired.not_after_s = clock_wall_s() - 3600;
	CHECK_CODE(authorized(h, expired, list), CODE_UNAUTHENTICATED);
	set_role(h, (struct role_spec){ "r", .members = ID("/other"), .allow = "read" });
	CHECK_CODE(authorized(h, member, list), CODE_PERMISSION_DENIED);
	CHECK_CODE(authorized(h, harness_client(ID("/other"), "1"), list), CODE_OK);
	delete_role(h, "r");
	CHECK_CODE(authorized(h, harness_client(ID("/other"), "1"), list), CODE_PERMISSION_DENIED);
	harness_close(h);
}

static Pb__Outcome *propose_as(struct harness *h, struct caller who, Pb__Command__Right right, Pb__Command *command)
{
	command->caller = who.id;
	command->right = right;
	return harness_propose(h, command);
}

/* Even if a handler proposed it by mistake. The empty messages also show that no missing field is dereferenced. */
TEST(the_applier_refuses_every_command_that_no_role_covers)
{
	struct harness *h = harness_open();
	struct caller reader = set_role(h, (struct role_spec){ "reader", .allow = "read" });
	struct caller writer = set_role(
		h, (struct role_spec){ "writer", .allow = "entries:write agents:write federation:write tokens",
				       .paths = "/", .parents = "/", .domains = "a.test", .agents = "/spire/agent/" });
	struct caller login = login_with_role(h, "id1", "reader");

	for (Pb__Command__KindCase kind = 0; kind < 256; kind++) {
		if (!command_kind_known(kind))
			continue;
		CHECK_NUM(propose_as(h, reader, PB__COMMAND__RIGHT__ROLE, command_of(h, kind, NULL))->code,
			  CODE_PERMISSION_DENIED);
		CHECK_NUM(propose_as(h, login, PB__COMMAND__RIGHT__VALID_LOGIN, command_of(h, kind, NULL))->code,
			  CODE_PERMISSION_DENIED);
		CHECK(!propose_as(h, writer, PB__COMMAND__RIGHT__ROLE, command_of(h, kind, NULL))->changed);
	}
	harness_close(h);
}

TEST(a_login_with_a_role_revokes_only_itself)
{
	struct harness *h = harness_open();
	Pb__LoginRevoke in = PB__LOGIN_REVOKE__INIT;
	Pb__Command *command = command_of(h, PB__COMMAND__KIND_LOGIN_REVOKE, &in);
	struct caller login;

	set_role(h, (struct role_spec){ "reader", .allow = "read" });
	login = login_with_role(h, "id1", "reader");
	login_with_role(h, "id2", "");
	for (const char *const *which = (const char *[]){ "", "id2", "laptop", NULL }; *which != NULL; which++) {
		in.which = *which;
		CHECK_NUM(propose_as(h, login, PB__COMMAND__RIGHT__ROLE, command)->code, CODE_PERMISSION_DENIED);
	}
	in.which = "id1";
	CHECK(propose_as(h, login, PB__COMMAND__RIGHT__ROLE, command)->changed);
	CHECK_CODE(authorized(h, login, harness_route("Entry.ListEntries")), CODE_UNAUTHENTICATED);
	harness_close(h);
}

TEST(invalid_roles_are_refused_with_the_cause)
{
	static const struct {
		struct role_spec spec;
		const char *text;
	} cases[] = {
		{ { "a b", .allow = "read" }, "a role's name has" },
		{ { "", .allow = "read" }, "a role's name has" },
		{ { .name = "r" }, "at least one permission" },
		{ { "r", .allow = "admin" }, "invalid permission 'admin': use 'read' or" },
		{ { "r", "/ci", .allow = "read" }, "invalid member '/ci'" },
		{ { "r", "spiffe://other.org/ci", .allow = "read" }, "must be in the trust domain 'example.org'" },
		{ { "r", ID("/spire/server"), .allow = "read" }, "not an agent or a server" },
		{ { "r", ID("/spire/agent/x/y"), .allow = "read" }, "not an agent or a server" },
		{ { "r", .allow = "mint" }, "'mint' needs at least one path (-path)" },
		{ { "r", .allow = "entries:write", .paths = "/a/" }, "needs at least one parent" },
		{ { "r", .allow = "agents:read" }, "needs at least one agent path" },
		{ { "r", .allow = "federation:read" }, "needs at least one trust domain" },
		{ { "r", .allow = "read", .paths = "/a/" }, "-path does not restrict any permission" },
		{ { "r", .allow = "read entries:read", .paths = "/a/" }, "'read' already covers everything" },
		{ { "r", .allow = "read agents:read", .agents = "/spire/agent/" }, "'read' already covers everything" },
		{ { "r", ID("/ci/*"), .allow = "read" }, "one exact SPIFFE ID" },
		{ { "r", ID("/ci/"), .allow = "read" }, "one exact SPIFFE ID" },
		{ { "r", .allow = "mint", .paths = "/a/,/b/" }, "repeat -path" },
		{ { "r", .allow = "mint", .paths = "/a/", .dns = "a.svc,b.svc" }, "repeat -dns" },
		{ { "r", .allow = "agents:read", .paths = "/spire/agent/" }, "use -agent" },
		{ { "r", .allow = "mint", .paths = "a/" }, "begins with '/'" },
		{ { "r", .allow = "mint", .paths = "/a/*" }, "no wildcards" },
		{ { "r", .allow = "mint", .paths = "/a/../b/" }, "invalid path" },
		{ { "r", .allow = "mint", .paths = "/a//" }, "invalid path" },
		{ { "r", .allow = "mint", .paths = "//" }, "invalid path" },
		{ { "r", .allow = "mint", .paths = "/spire/" }, "reserved" },
		{ { "r", .allow = "mint", .paths = "/a", .dns = "*" }, "invalid DNS name" },
		{ { "r", .allow = "mint", .paths = "/a", .dns = "*a.b" }, "invalid DNS name" },
		{ { "r", .allow = "agents:read", .agents = "/k8s/" }, "begins with /spire/agent/" },
		{ { "r", .allow = "federation:write", .domains = TD }, "own trust domain" },
		{ { "r", .allow = "federation:write", .domains = "spiffe://a.test" }, "plain name 'a.test'" },
	};
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Role *role = role_from(arena, (struct role_spec){ "r", .allow = "mint" });
	const char *paths[LIMIT_ROLE_VALUES + 1];

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		CHECK_CODE(role_check(role_from(arena, cases[i].spec), TD, &err), CODE_INVALID_ARGUMENT);
		CHECK_HAS(err.text, cases[i].text);
	}
	for (size_t i = 0; i <= LIMIT_ROLE_VALUES; i++)
		paths[i] = "/a";
	role->paths = paths;
	role->n_paths = LIMIT_ROLE_VALUES;
	CHECK_CODE(role_check(role, TD, &err), CODE_OK);
	role->n_paths++;
	CHECK_CODE(role_check(role, TD, &err), CODE_INVALID_ARGUMENT);
	role->n_paths = 1;
	paths[0] = arena_printf(arena, "/%0*d", LIMIT_ROLE_BYTES, 0);
	CHECK_CODE(role_check(role, TD, &err), CODE_INVALID_ARGUMENT);
	CHECK_HAS(err.text, "bytes, and the limit is");
}

TEST(the_number_of_roles_is_limited)
{
	struct harness *h = harness_open();
	Pb__RoleSet set = PB__ROLE_SET__INIT;

	for (int i = 0; i < LIMIT_ROLES; i++)
		set_role(h, (struct role_spec){ arena_printf(h->arena, "r%d", i), .allow = "read" });
	set.role = role_from(h->arena, (struct role_spec){ "more", .allow = "read" });
	CHECK_NUM(harness_propose(h, command_of(h, PB__COMMAND__KIND_ROLE_SET, &set))->code, CODE_RESOURCE_EXHAUSTED);
	set_role(h, (struct role_spec){ "r7", .allow = "cluster:read" });
	delete_role(h, "r7");
	must_apply(h, PB__COMMAND__KIND_ROLE_SET, &set);
	CHECK(!harness_propose(h, command_of(h, PB__COMMAND__KIND_ROLE_SET, &set))->changed);
	harness_close(h);
}

TEST(scopes_match_whole_segments_and_labels)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Role *role = role_from(
		arena, (struct role_spec){ "r", .paths = "/a/ /exact", .parents = "/", .dns = "*.pay.svc db.test" });

	CHECK(paths_cover(role->paths, 2, "/a/x") && paths_cover(role->paths, 2, "/a/x/y"));
	CHECK(!paths_cover(role->paths, 2, "/a") && !paths_cover(role->paths, 2, "/ab/x"));
	CHECK(paths_cover(role->paths, 2, "/exact") && !paths_cover(role->paths, 2, "/exact/x"));
	CHECK(!paths_cover(role->paths, 2, "/exactly") && !paths_cover(role->paths, 2, ""));
	CHECK(role_covers_parent(role, "/spire/agent/x") && !role_covers_parent(role, "/spire/server"));
	CHECK(role_covers_dns_name(role, "web.pay.svc") && role_covers_dns_name(role, "a.B.PAY.svc"));
	CHECK(role_covers_dns_name(role, "*.pay.svc") && role_covers_dns_name(role, "DB.test"));
	CHECK(!role_covers_dns_name(role, "pay.svc") && !role_covers_dns_name(role, "repay.svc"));
	CHECK(!role_covers_dns_name(role, "*.svc") && !role_covers_dns_name(role, "*.test"));
	CHECK(!role_covers_dns_name(role, "x.db.test") && !role_covers_dns_name(role, "web.pay.svc.evil.test"));
	CHECK(path_in_trust_domain("spiffe://example.org.evil/a", TD) == NULL);
}
