/* SPDX-License-Identifier: Apache-2.0 */
/* Anyone who can create pods in a namespace can get these identities, so they must never carry rights. */
#include "api/attest/account_identity.h"

#include "server/admin_ids.h"
#include "server/server.h"
#include "store/expiry.h"
#include "store/role.h"

enum code account_identity(struct call *call, const struct kube_account *account, struct spiffe_id *out)
{
	const char *path;

	if (id_check_segment(account->namespace, call->err) != CODE_OK ||
	    id_check_segment(account->name, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_UNAUTHENTICATED,
				"the namespace or service account name is not valid in a SPIFFE ID");
	path = arena_printf(call->arena, "/ns/%s/sa/%s", account->namespace, account->name);
	return id_from_parts(call->server->td, path, call->arena, out, call->err);
}

struct known {
	struct view *view;
	struct arena *arena;
	int64_t ttl_s;          /* the shortest of the entries; 0: none has a TTL */
	bool entries, in_reach; /* there are some; one of them has a parent that is not banned */
	bool rights;
};

static enum code is_banned(struct view *view, const char *id, struct arena *arena, bool *out, struct err *err)
{
	struct agent_record agent;
	enum code rc = view_agent(view, id, arena, &agent, err);

	*out = rc == CODE_OK && agent.serial[0] == '\0';
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

static enum code add_entry(const struct entry_row *row, void *ctx, struct err *err)
{
	struct known *known = ctx;
	const Pb__Entry *entry;
	bool banned;

	TRY(pb_parse(&pb__entry__descriptor, row->blob, known->arena, (void **)&entry, err));
	known->rights |= row->admin || row->downstream; /* as in view_stored_rights */
	if (view_has_expired(known->view, entry->expires_at))
		return CODE_OK;
	if (entry->x509_svid_ttl > 0 && (known->ttl_s == 0 || entry->x509_svid_ttl < known->ttl_s))
		known->ttl_s = entry->x509_svid_ttl;
	known->entries = true;
	if (known->in_reach)
		return CODE_OK;
	TRY(is_banned(known->view, row->parent_id, known->arena, &banned, err));
	known->in_reach = !banned;
	return CODE_OK;
}

enum code account_identity_check(struct call *call, struct view *view, const char *id, int64_t *ttl_s)
{
	struct known known = { .view = view, .arena = call->arena };
	const char *agents = call->server->config->attesting_path;
	bool has_role;

	if (agents != NULL && paths_cover(&agents, 1, path_in_trust_domain(id, call->server->td) ?: ""))
		return err_set(call->err, CODE_UNAUTHENTICATED,
			       "'%s' can attest as an agent with x509pop, so it is issued only through agents", id);
	TRY(view_is_role_member(view, id, &has_role, call->err));
	if (has_role)
		return err_set(call->err, CODE_UNAUTHENTICATED,
			       "'%s' is a member of a role on this server, so it is issued only through agents", id);
	TRY(view_entries(view, &(struct entry_filter){ .spiffe_id = id }, 0, 0, add_entry, &known, call->err));
	if (known.rights || admin_ids_have(call->server, id))
		return err_set(
			call->err, CODE_UNAUTHENTICATED,
			"'%s' has admin or downstream rights on this server, so it is issued only through agents", id);
	if (known.entries && !known.in_reach)
		return err_set(call->err, CODE_UNAUTHENTICATED, "all agents that are authorized for '%s' are banned",
			       id);
	if (ttl_s != NULL && known.ttl_s > 0 && known.ttl_s < *ttl_s)
		*ttl_s = known.ttl_s;
	return CODE_OK;
}
