/* SPDX-License-Identifier: Apache-2.0 */
/* Agent, as admins see it: list, count, get, ban, delete, join tokens (spire-api.md 4.1). Attestation and renewal, the
 * agents' own calls, are in svc_attest.c. */
#include "agent.pb-c.h"
#include "api/auth/auth_role.h"
#include "api/handlers/convert.h"
#include "api/handlers/page.h"
#include "api/handlers/svc.h"
#include "base/gotime.h"
#include "base/id.h"
#include "base/rand.h"
#include "find.pb-c.h"
#include "grpc/metadata.h"
#include "proto/mask.h"
#include "server/server.h"
#include "store/entry_set.h"
#include "store/expect.h"
#include "store/store.h"

#include <string.h>
#include <time.h>

/* --- what an agent looks like --- */

/* *out is NULL for SPIRE's clients, which get the expiry of the recorded SVID. */
static enum code read_validity(struct call *call, struct view *view, const struct agent_validity **out)
{
	const char *wanted = call_metadata(call, METADATA_VALID_UNTIL);
	struct agent_validity validity;

	*out = NULL;
	if (wanted == NULL || strcmp(wanted, "true") != 0)
		return CODE_OK;
	TRY(view_agent_validity(view, call->server->config->agent_ttl_s, &validity, call->err));
	*out = arena_memdup(call->arena, &validity, sizeof validity);
	return CODE_OK;
}

static Pb__Agent *agent_to_proto(struct arena *arena, const struct agent_record *record,
				 const struct agent_validity *validity, const Pb__AgentMask *mask)
{
	Pb__Agent *agent = pb_new(&pb__agent__descriptor, arena);

	agent->id = id_to_proto(arena, record->id);
	agent->attestation_type = arena_strdup(arena, record->attestation_type);
	agent->x509svid_serial_number = arena_strdup(arena, record->serial);
	agent->x509svid_expires_at = validity != NULL ? agent_valid_until(record, validity) : record->not_after;
	agent->banned = record->serial[0] == '\0';
	agent->can_reattest = record->can_reattest;
	agent->agent_version = arena_strdup(arena, record->agent_version == NULL ? "" : record->agent_version);
	mask_message(agent, mask_of(&pb__agent__descriptor, mask));
	return agent;
}

static bool wants_selectors(const Pb__AgentMask *mask)
{
	return mask == NULL || mask->selectors;
}

/* --- filters: CountAgents and ListAgents have the same, in two structs --- */

/* "2006-01-02 15:04:05 -0700 -07"; anything else is no filter, as in SPIRE. */
static int64_t parse_expires_before(const char *text)
{
	int64_t unix_s;

	return go_parse_time(text, &unix_s, NULL) == CODE_OK ? unix_s : 0;
}

static enum code parse_filter(struct call *call, const Pb__ListAgentsRequest__Filter *in, struct agent_filter *out, const char *what)
{
	*out = (struct agent_filter)AGENT_FILTER_ALL;
	out->roles = call->caller->roles;
	out->may_yield = true;
	if (in == NULL)
		return CODE_OK;
	out->attestation_type = in->by_attestation_type;
	if (in->by_banned != NULL)
		out->banned = in->by_banned->value;
	if (in->by_can_reattest != NULL)
		out->can_reattest = in->by_can_reattest->value;
	if (in->by_expires_before[0] != '\0')
		out->expires_before = parse_expires_before(in->by_expires_before);
	if (in->by_selector_match == NULL)
		return CODE_OK;
	if (selectors_check(in->by_selector_match->selectors, in->by_selector_match->n_selectors, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to parse selectors");
	if (in->by_selector_match->n_selectors == 0)
		return err_set(call->err, CODE_INTERNAL, "failed to %s agents: cannot list by empty selectors set", what);
	out->selectors = in->by_selector_match;
	return CODE_OK;
}

static void audit_filter(struct call *call, const Pb__ListAgentsRequest__Filter *in)
{
	if (in == NULL || !call_audits(call))
		return;
	if (in->by_attestation_type[0] != '\0')
		CALL_AUDIT_ADD(call, KV("node_attestor_type", in->by_attestation_type));
	if (in->by_banned != NULL)
		CALL_AUDIT_ADD(call, KV_BOOL("by_banned", in->by_banned->value));
	if (in->by_can_reattest != NULL)
		CALL_AUDIT_ADD(call, KV_BOOL("by_can_reattest", in->by_can_reattest->value));
}

enum code agent_count(struct call *call, const void *request, void *reply)
{
	const Pb__CountAgentsRequest *req = request;
	Pb__ListAgentsRequest__Filter same = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	OWN_STRUCT(view) view = NULL;
	struct agent_filter filter;
	uint64_t count;

	if (req->filter != NULL)
		mask_merge(&same, req->filter, (uint32_t)MASK_ALL);
	audit_filter(call, &same);
	TRY(parse_filter(call, &same, &filter, "count"));
	TRY(call_view(call, &view));
	TRY(read_validity(call, view, &filter.validity));
	if (view_agent_count(view, &filter, &count, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to count agents");
	((Pb__CountAgentsResponse *)reply)->count = (int32_t)count;
	return CODE_OK;
}

struct listing {
	struct list_page *page;
	struct view *view;
	const Pb__AgentMask *mask;
	const struct agent_validity *validity;
};

static enum code list_one(const struct agent_record *record, void *ctx, struct err *err)
{
	struct listing *listing = ctx;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Agent *agent = agent_to_proto(arena, record, listing->validity, listing->mask);

	if (wants_selectors(listing->mask))
		TRY(view_agent_selectors(listing->view, record->id, arena, &agent->selectors, &agent->n_selectors, err));
	return page_add_message(listing->page, record->seq, agent, err);
}

enum code agent_list(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__ListAgentsRequest *req = request;
	struct list_page page = { call, (uint32_t)MASK_ALL, .hides_no_rows = true };
	struct listing listing = { &page, .mask = req->output_mask };
	OWN_STRUCT(view) view = NULL;
	struct agent_filter filter;

	audit_filter(call, req->filter);
	TRY(parse_filter(call, req->filter, &filter, "list"));
	if (page_begin(&page, req->page_size, req->page_token) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to list agents");
	TRY(call_view(call, &view));
	TRY(read_validity(call, view, &filter.validity));
	listing.view = view;
	listing.validity = filter.validity;
	return page_end(&page, view_agents(view, &filter, page.after, page.limit, list_one, &listing, call->err),
			"agents");
}

static enum code run_query(struct list_page *page, struct view *view, size_t index, void *ids)
{
	const char *id = ((const char **)ids)[index];
	OWN_STRUCT(arena) arena = arena_new();
	struct agent_validity validity;
	struct call *call = page->call;
	struct agent_record record;
	enum code rc;

	if (!roles_see(call->caller->roles, PERMIT_AGENTS_READ, id))
		return CODE_OK;
	rc = view_agent(view, id, arena, &record, call->err);
	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	TRY(view_agent_validity(view, call->server->config->agent_ttl_s, &validity, call->err));
	return list_one(&record, &(struct listing){ page, view, .validity = &validity }, call->err);
}

enum code agent_find(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__FindAgentsRequest *req = request;
	struct list_page page = { call, (uint32_t)MASK_ALL };

	return page_run_queries(&page, req->n_ids, req->page_token, run_query, req->ids);
}

/* --- one agent --- */

static enum code agent_id(struct call *call, const Pb__SPIFFEID *from, struct spiffe_id *id)
{
	enum code rc;

	if (from == NULL)
		rc = err_set(call->err, CODE_INVALID_ARGUMENT, "request must specify SPIFFE ID");
	else if ((rc = id_from_parts(from->trust_domain, from->path, call->arena, id, call->err)) == CODE_OK)
		rc = id_check_agent(id, call->server->td, call->err);
	if (rc != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid agent ID");
	CALL_AUDIT_ADD(call, KV("spiffe_id", id->text));
	return CODE_OK;
}

/* NOT_FOUND stands alone, everything else gets SPIRE's prefix. */
static enum code failed(struct call *call, enum code rc, const char *what)
{
	if (auth_role_refused(call, rc))
		return err_wrap(call->err, rc, "%s", what);
	return rc == CODE_OK || rc == CODE_NOT_FOUND || rc == CODE_UNAVAILABLE ? rc : err_wrap(call->err, CODE_INTERNAL, "%s", what);
}

enum code agent_get(struct call *call, const void *request, void *reply)
{
	const Pb__GetAgentRequest *req = request;
	OWN_STRUCT(view) view = NULL;
	const struct agent_validity *validity;
	struct agent_record record;
	struct spiffe_id id;
	Pb__Agent *agent;

	TRY(agent_id(call, req->id, &id));
	if (!roles_see(call->caller->roles, PERMIT_AGENTS_READ, id.text))
		return err_set(call->err, CODE_NOT_FOUND, "agent not found");
	TRY(call_view(call, &view));
	TRY(failed(call, view_agent(view, id.text, call->arena, &record, call->err), "failed to fetch agent"));
	TRY(read_validity(call, view, &validity));
	agent = agent_to_proto(call->arena, &record, validity, req->output_mask);
	if (wants_selectors(req->output_mask))
		TRY(failed(call,
			   view_agent_selectors(view, id.text, call->arena, &agent->selectors, &agent->n_selectors, call->err),
			   "failed to get selectors from agent"));
	*(Pb__Agent *)reply = *agent;
	return CODE_OK;
}

enum code agent_ban(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__BanAgentRequest *req = request;
	Pb__AgentBan ban = PB__AGENT_BAN__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;
	struct spiffe_id id;

	TRY(agent_id(call, req->id, &id));
	ban.id = id.text;
	command.kind_case = PB__COMMAND__KIND_AGENT_BAN;
	command.agent_ban = &ban;
	TRY(failed(call, call_propose(call, &command, &outcome), "failed to ban agent"));
	TRY(call_await_members(call));
	CALL_LOG(call, LOG_INFO, "Agent banned", KV("spiffe_id", id.text));
	return CODE_OK;
}

enum code agent_delete(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__DeleteAgentRequest *req = request;
	Pb__AgentDelete delete = PB__AGENT_DELETE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	const char *serial = call_metadata(call, METADATA_IF_SERIAL);
	Pb__Outcome *outcome;
	struct spiffe_id id;
	enum code rc;

	TRY(agent_id(call, req->id, &id));
	delete.id = id.text;
	command.kind_case = PB__COMMAND__KIND_AGENT_DELETE;
	command.agent_delete = &delete;
	if (serial != NULL)
		ARENA_PUSH(call->arena, command.expects, command.n_expects, expect_agent(id.text, serial, call->arena));
	rc = call_propose(call, &command, &outcome);
	TRY(rc == CODE_ABORTED ? rc : failed(call, rc, "failed to remove agent"));
	TRY(call_await_members(call));
	CALL_LOG(call, LOG_INFO, "Agent deleted", KV("spiffe_id", id.text));
	return CODE_OK;
}

/* --- join tokens --- */

/* The entry by which the agent of this token goes under the name that the operator gave it. */
static Pb__Entry *alias_entry(struct call *call, const char *parent, const struct spiffe_id *agent)
{
	Pb__Entry *entry = pb_new(&pb__entry__descriptor, call->arena);
	Pb__Selector *selector = pb_new(&pb__selector__descriptor, call->arena);
	char *id = arena_alloc(call->arena, 37);

	rand_uuid7(id);
	entry->id = id;
	entry->spiffe_id = id_to_proto(call->arena, agent->text);
	entry->parent_id = id_to_proto(call->arena, parent);
	selector->type = "spiffe_id";
	selector->value = parent;
	entry->selectors = arena_alloc(call->arena, sizeof *entry->selectors);
	entry->selectors[0] = selector;
	entry->n_selectors = 1;
	return entry;
}

static enum code check_token_request(struct call *call, const Pb__CreateJoinTokenRequest *req, struct spiffe_id *agent)
{
	enum code rc;

	if (req->ttl < 1)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "ttl is required, you must provide one");
	/* The token is part of the agent's ID, so a chosen one could take over another agent's ID and entries. */
	if (req->token[0] != '\0' && call->caller->roles != NULL)
		return err_set(call->err, CODE_PERMISSION_DENIED,
			       "a caller with a role cannot choose the token; leave it empty to get a random one");
	agent->text = NULL;
	if (req->agent_id == NULL)
		return CODE_OK;
	rc = id_from_parts(req->agent_id->trust_domain, req->agent_id->path, call->arena, agent, call->err);
	if (rc == CODE_OK)
		rc = id_check_workload(agent, call->server->td, call->err);
	return rc == CODE_OK ? CODE_OK : err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid agent ID");
}

static const char *random_token(struct call *call)
{
	char id[37];

	rand_uuid4(id);
	return arena_printf(call->arena, "%s%s", call_metadata(call, METADATA_LOAD) != NULL ? DRILL_TOKEN_PREFIX : "",
			    id);
}

enum code agent_create_join_token(struct call *call, const void *request, void *reply)
{
	const Pb__CreateJoinTokenRequest *req = request;
	Pb__JoinToken *out = reply;
	Pb__TokenCreate create = PB__TOKEN_CREATE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;
	struct spiffe_id agent;
	uint8_t hash[32];
	const char *token = req->token[0] != '\0' ? req->token : random_token(call);

	CALL_AUDIT_ADD(call, KV_NUM("ttl", req->ttl), KV("spiffe_id", req->agent_id == NULL ? NULL : audit_id(call->arena, req->agent_id)));
	TRY(check_token_request(call, req, &agent));
	store_token_hash(token, hash);
	create.hash = (ProtobufCBinaryData){ sizeof hash, hash };
	create.expires_at = call_now_s(call) + req->ttl;
	if (agent.text != NULL) {
		/* Unlike SPIRE, which leaves the token behind: nothing is half done. */
		if (id_check_segment(token, call->err) != CODE_OK)
			return err_wrap(call->err, CODE_INTERNAL,
					"failed to create join token registration entry: failed to create join token ID");
		create.alias = alias_entry(call, arena_printf(call->arena, "spiffe://%s/spire/agent/join_token/%s", call->server->td, token),
					   &agent);
	}
	command.kind_case = PB__COMMAND__KIND_TOKEN_CREATE;
	command.token_create = &create;
	TRY(failed(call, call_propose(call, &command, &outcome), "failed to create token"));
	if (outcome->replayed && token != req->token)
		return err_set(call->err, CODE_ALREADY_EXISTS,
			       "a join token was already created with this request ID, and its value cannot be shown "
			       "again; create a new token");
	out->value = token;
	out->expires_at = create.expires_at;
	return CODE_OK;
}
