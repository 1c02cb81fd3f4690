/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/console/sources.h"

#include "base/clock.h"
#include "base/json_writer.h"
#include "cli/context.h"
#include "cli/reach.h"
#include "cmd/agent_contacts.h"
#include "cmd/ca/authorities.h"
#include "cmd/cluster/status_report.h"
#include "cmd/console/queries.h"
#include "cmd/doctor/doctor.h"
#include "cmd/doctor/report.h"
#include "cmd/explain/explanation.h"

#include "changes.pb-c.h"
#include "entry_checks.pb-c.h"

#include <pwd.h>
#include <unistd.h>

enum { LIVE_TIMEOUT_MS = 4000, TIMEOUT_MS = 6000, RELIST_MS = 30 * 1000, REFUSALS_SHOWN = 50 };

/* An ID in cluster.admin_ids may count the changes, even if it has lost the right to list. So this makes an empty call
 * that needs that right, and that the audit log omits. */
static bool may_still_list(struct session *session)
{
	const Pb__CheckEntriesRequest request = PB__CHECK_ENTRIES_REQUEST__INIT;

	return reach_spiffe_id(session->reach) == NULL || servers_has_roles(session->servers) ||
	       cli_call(&session->cli, RPC(CheckEntries, &request, NULL), &(struct err){ 0 }) != CODE_PERMISSION_DENIED;
}

enum code source_check_changes(struct session *session, enum source_part part, const struct feed_copy *last,
			       struct feed_copy *next, bool *changed, struct err *err)
{
	const Pb__ChangeCountsRequest request = PB__CHANGE_COUNTS_REQUEST__INIT;
	const Pb__ChangeCounts *counts;

	TRY(cli_call(&session->cli, RPC(ChangeCounts, &request, &counts), err));
	next->change_count = part == SOURCE_ENTRIES  ? counts->entries
			     : part == SOURCE_AGENTS ? counts->agents
						     : counts->trust;
	*changed = last == NULL || last->change_count != next->change_count || !may_still_list(session);
	next->listed_ms = *changed ? clock_mono_ms() : last->listed_ms;
	return CODE_OK;
}

static void add_to_digest(struct feed_copy *copy, uint64_t value)
{
	copy->change_count = (copy->change_count + value + 1) * 0x100000001b3; /* the FNV prime */
}

bool source_inputs_changed(const struct console *console, const struct feed_copy *last, struct feed_copy *next)
{
	struct feed *const inputs[] = { console->entries, console->agents, console->contacts, NULL };

	for (size_t i = 0; inputs[i] != NULL; i++) {
		OWN_READING input = { 0 };

		feed_read(inputs[i], &input);
		add_to_digest(next, input.failure.code);
		add_to_digest(next,
			      input.copy != NULL ? input.copy->change_count + (uint64_t)input.copy->listed_ms : 0);
	}
	next->listed_ms = clock_mono_ms();
	return last == NULL || last->change_count != next->change_count ||
	       next->listed_ms - last->listed_ms >= RELIST_MS;
}

/* --- the status --- */

struct overview {
	const char *user, *credentials;
	const struct roles *roles;
	struct status_report report; /* without a status if the roles deny it */
	struct err denial;
};

/* After a successful call. Only the status feed calls getpwuid. */
static void identify_user(const struct session *session, struct overview *out)
{
	const struct context *login = reach_context(session->reach);
	const char *name = login != NULL ? login->login_name : reach_spiffe_id(session->reach);
	const struct passwd *local = name == NULL ? getpwuid(geteuid()) : NULL;

	out->user = arena_strdup(session->cli.arena, local != NULL ? local->pw_name : name ?: "local user");
	out->credentials = login != NULL ? "A login" : name != NULL ? "An X509-SVID" : "The server's local socket";
}

static enum code ask_server(struct session *session, struct overview *out, struct err *err)
{
	*out = (struct overview){ 0 };
	TRY(caller_roles_fetch(&session->cli, &out->roles, err));
	servers_set_roles(session->servers, out->roles);
	identify_user(session, out);
	/* This call waits for a hung member, so it has its own feed. */
	session->declined[0] = "AgentContacts";
	if (servers_check_permission(session->servers, PERMIT_CLUSTER_READ, &out->denial) != CODE_OK)
		return CODE_OK;
	return status_report_collect(&session->cli, &out->report, err);
}

/* Stays with the first server that answers. */
static enum code collect_status(struct session *session, struct overview *out, struct err *err)
{
	size_t n = servers_count(session->servers), attempts = n > 0 ? n : 1;
	struct err refusal = { 0 };

	servers_check_login(session->servers, session->cli.arena);
	for (size_t i = 0; i < attempts; i++) {
		enum code rc = ask_server(session, out, err);

		if (rc == CODE_OK)
			return CODE_OK;
		if (rc == CODE_UNAUTHENTICATED || (rc == CODE_PERMISSION_DENIED && refusal.code == CODE_OK))
			refusal = *err;
		servers_choose_next(session->servers);
	}
	if (refusal.code != CODE_OK) /* it says more than the connection error of a stopped server */
		*err = refusal;
	return err->code;
}

static void put_roles(struct buf *out, const struct roles *roles)
{
	json_write(out, J_BOOL("scoped", !roles_see_all(roles)), J_BEGIN_ARRAY("roles"));
	for (size_t i = 0; roles != NULL && i < roles->n; i++) {
		const Pb__Role *role = roles->items[i];

		json_write_object(out, J_STR("name", role->name),
				  J_STRINGS("permissions", role->permissions, role->n_permissions),
				  J_STRINGS("paths", role->paths, role->n_paths),
				  J_STRINGS("parents", role->parents, role->n_parents),
				  J_STRINGS("dns_names", role->dns_names, role->n_dns_names),
				  J_STRINGS("federates_with", role->federates_with, role->n_federates_with),
				  J_STRINGS("agents", role->agents, role->n_agents));
	}
	json_write(out, J_END_ARRAY);
}

static enum code fetch_status(struct session *session, const struct feed_copy *last __attribute__((unused)),
			      struct feed_copy *next, struct err *err)
{
	struct overview overview;
	OWN_BUF json = { 0 };

	TRY(collect_status(session, &overview, err));
	if (overview.report.status != NULL) {
		servers_learn(session->servers, overview.report.status);
		servers_set_quorum(session->servers, overview.report.status->quorum);
		status_report_put_json(&json, &overview.report);
	} else {
		json_write_object(&json, J_STR("trust_domain", overview.roles->td),
				  J_STR("denied", overview.denial.text));
	}
	json.len--; /* reopens the object */
	put_roles(&json, overview.roles);
	json_write(&json, J_STR("user", overview.user), J_STR("credentials", overview.credentials),
		   J_RAW("connection", session->console->connection), J_END_OBJECT);
	next->data = arena_strdup(next->arena, buf_text(&json));
	return CODE_OK;
}

const struct feed_source status_source = { fetch_status, 1000, LIVE_TIMEOUT_MS, 0 };

/* A server without a quorum may be the only one that is cut off. But the other servers may hang, so the search has its
 * own feed, and the console moves only to a server that has a quorum. */
static enum code find_better_server(struct session *session, const struct feed_copy *last __attribute__((unused)),
				    struct feed_copy *next __attribute__((unused)),
				    struct err *err __attribute__((unused)))
{
	session->declined[0] = "AgentContacts";
	for (size_t i = 0; (session->only_address = servers_alternative(session->servers, i)) != NULL; i++) {
		struct status_report report;
		struct err ignored = { 0 };

		if (status_report_collect(&session->cli, &report, &ignored) == CODE_OK && report.status->quorum)
			servers_choose(session->servers, session->only_address);
		session_disconnect(session);
	}
	return CODE_OK;
}

const struct feed_source better_server_source = { find_better_server, 2000, LIVE_TIMEOUT_MS, 0, PERMIT_CLUSTER_READ };

/* --- the others --- */

static enum code fetch_connected(struct session *session, const struct feed_copy *last __attribute__((unused)),
				 struct feed_copy *next, struct err *err)
{
	Pb__AgentContacts *counts;

	TRY(agent_contacts_count(&session->cli, &counts, err));
	next->data = json_object_text(next->arena, J_NUM("connected", counts->connected),
				      J_STRINGS("silent", counts->silent, counts->n_silent));
	return CODE_OK;
}

const struct feed_source connected_source = { fetch_connected, 2000, TIMEOUT_MS, 2, PERMIT_AGENTS_READ };

static enum code fetch_contacts(struct session *session, const struct feed_copy *last __attribute__((unused)),
				struct feed_copy *next, struct err *err)
{
	Pb__AgentContacts *contacts;

	TRY(agent_contacts_fetch(&session->cli, &contacts, err));
	add_to_digest(next, contacts->n_silent);
	for (size_t i = 0; i < contacts->n_contacts; i++) {
		const Pb__AgentFacts *facts = contacts->contacts[i]->facts;

		add_to_digest(next, contacts->contacts[i]->connected);
		add_to_digest(next, facts != NULL ? facts->refused : 0);
		add_to_digest(next, facts != NULL ? facts->n_attestors + facts->discovers_paths : 0);
	}
	next->data = contacts;
	return CODE_OK;
}

const struct feed_source contacts_source = { fetch_contacts, 2000, TIMEOUT_MS, 5, PERMIT_AGENTS_READ };

static enum code fetch_authorities(struct session *session, const struct feed_copy *last __attribute__((unused)),
				   struct feed_copy *next, struct err *err)
{
	const Pb__Authorities *all;
	OWN_BUF json = { 0 };

	TRY(authorities_collect(&session->cli, &all, err));
	authorities_put_json(&json, all);
	next->data = arena_strdup(next->arena, buf_text(&json));
	return CODE_OK;
}

const struct feed_source authorities_source = { fetch_authorities, 2000, TIMEOUT_MS, 2, PERMIT_CLUSTER_READ };

static enum code fetch_doctor(struct session *session, const struct feed_copy *last __attribute__((unused)),
			      struct feed_copy *next, struct err *err)
{
	bool has_roles = servers_has_roles(session->servers);
	struct evidence evidence;
	OWN_BUF members = { 0 };

	session->declined[0] = "AgentContacts";
	session->declined[1] = has_roles ? "Diagnostics" : NULL;
	TRY(doctor_collect(&session->cli, &evidence, err));
	doctor_put_json(&members, checklist_assess(&evidence, (struct strings){ 0 }, next->arena));
	next->data = json_object_text(next->arena, J_FROM(&members));
	return CODE_OK;
}

/* The interval is long, because the audit log records each run. */
const struct feed_source doctor_source = { fetch_doctor, 30 * 1000, 2 * TIMEOUT_MS, 0, PERMIT_CLUSTER_READ };

static enum code put_refusals(struct cli *cli, const char *agent_id, struct buf *out, struct err *err)
{
	const Pb__RefusedWorkloads *refusals;

	TRY(refusals_fetch(cli, agent_id, REFUSALS_SHOWN, false, &refusals, err));
	refusals_put_json(out, refusals);
	return CODE_OK;
}

static enum code fetch_refusals(struct session *session, const struct feed_copy *last, struct feed_copy *next,
				struct err *err)
{
	OWN_BUF members = { 0 };

	if (!source_inputs_changed(session->console, last, next))
		return CODE_OK;
	TRY(put_refusals(&session->cli, NULL, &members, err));
	next->data = json_object_text(next->arena, J_FROM(&members));
	return CODE_OK;
}

const struct feed_source refusals_source = { fetch_refusals, 2000, TIMEOUT_MS, 10, PERMIT_AGENTS_READ };

enum code query_agent_refusals(const struct console *console, struct cli *cli, const char *query, struct buf *out,
			       struct err *err)
{
	TRY(servers_check_permission(console->servers, PERMIT_AGENTS_READ, err));
	TRY(put_refusals(cli, query_parameter(query, "id", cli->arena), out, err));
	console_hide_tokens(console, out);
	return CODE_OK;
}
