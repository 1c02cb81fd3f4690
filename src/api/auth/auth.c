/* SPDX-License-Identifier: Apache-2.0 */
/* Who may call what (spire-api.md 2.2 to 2.4). One look at the state decides; a yes stands on this replica
 * alone, a no that rests on the state is given only after call_confirm (availability.md "Calls"). The check of a
 * client's certificate at the handshake is auth_tls.c.
 *
 *   authorize ---> look: rights, agent record (one view) ---> yes
 *      ^              | no                         | renewed serial
 *      |              v                            v
 *      +---- newer --- call_confirm             activate (a command; without a leader a note in the journal)
 *      |              | not newer                  | refused: look again
 *      |              v                            v
 *      +--- adopted - auth_late: an SVID          yes
 *                     | that is later than the record
 *                     v
 *                   denied; UNAVAILABLE if a member that is cut off may have given it out (V4),
 *                   or if the state cannot know the SVID
 */
#include "api/auth/auth.h"

#include "api/auth/auth_late.h"
#include "api/auth/auth_login.h"
#include "api/auth/auth_role.h"
#include "api/auth/replay.h"
#include "api/auth/signers.h"
#include "api/call/cached.h"
#include "availability/availability.h"
#include "availability/renewals.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/gotext.h"
#include "command.pb-c.h"
#include "server/admin_ids.h"
#include "server/server.h"
#include "types.pb-c.h"

#include <string.h>

enum {
	LOOKS = 4,         /* a state that changes between each two looks is not waited for forever */
	ACTIVATE_MS = 3000 /* longer than an election */
};

enum answer {
	NO,
	NO_BY_STATE, /* it may be a yes in a newer state */
	YES,
	YES_IF_LED,  /* an admin's right by an entry, or a role */
	YES_ACTIVATE /* once the renewed serial is the current one */
};

/* What one look at the state says. */
struct verdict {
	enum answer answer;
	int reason;                      /* of the agent check */
	const char *line;                /* its line in the log */
	const char *serial, *new_serial; /* the record's */
	struct agent_record record;      /* allowed as an agent: as the state has it */
	bool stranger;                   /* it would have a right, if a member had signed its certificate */
	bool by_signer;                  /* one has, but a signer */
	bool tainted;                    /* it would have a right, if its CA were not tainted */
	bool moved_on;                   /* by this node without a leader: not yet replayed */
	bool has_role;                   /* but none with a permission for this call */
	struct late late;                /* not active */
};

static void admit(struct call *call, enum who as, const char *via)
{
	call->caller->as = as;
	call->caller->via = via;
	call->caller->roles = NULL;
}

static void admit_roles(struct call *call, const struct roles *roles, const char *via)
{
	admit(call, WHO_ROLE, via);
	call->caller->roles = roles;
}

static enum code deny_agent(struct verdict *verdict, enum answer no, int reason, const char *line)
{
	verdict->answer = no;
	verdict->reason = reason;
	verdict->line = line;
	return CODE_OK;
}

/* spire-api.md 2.4. */
static enum code check_agent(struct call *call, struct view **view, struct verdict *verdict)
{
	const struct caller *caller = call->caller;
	struct agent_record agent;
	enum code rc;

	if (auth_is_over(call->server, caller->not_after_s))
		return deny_agent(verdict, NO, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED, "Agent SVID is expired");
	rc = call_agent_record(call, view, &agent, call->err);
	if (rc == CODE_NOT_FOUND)
		return deny_agent(verdict, NO_BY_STATE, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED, "Agent is not attested");
	if (rc != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "unable to look up agent information");
	if (agent.serial[0] == '\0')
		return deny_agent(verdict, NO_BY_STATE, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED, "Agent is banned");
	if (agent.is_bound && caller->peer != NULL && !caller->peer->bound) /* such as a copied serial number */
		return deny_agent(verdict, NO_BY_STATE, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE,
				  "Agent SVID is not the one that was issued to this agent");
	verdict->record = agent;
	verdict->moved_on = renewals_overlay(call->server->renewals, &agent, call->arena);
	if (strcmp(agent.serial, caller->serial) == 0 || strcmp(agent.new_serial, caller->serial) == 0) {
		verdict->answer = strcmp(agent.serial, caller->serial) == 0 ? YES : YES_ACTIVATE;
		admit(call, WHO_AGENT, "datastore");
		return CODE_OK;
	}
	deny_agent(verdict, NO_BY_STATE, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE, "Agent SVID is not active");
	verdict->serial = agent.serial;
	verdict->new_serial = agent.new_serial[0] == '\0' ? NULL : agent.new_serial;
	if (*view == NULL)
		TRY(call_view(call, view));
	return auth_late(call, *view, &verdict->record, &verdict->late);
}

/* Which of the route's classes the configuration gives the caller; 0: none. */
static enum who by_config(const struct call *call)
{
	struct admin_ids ids = admin_ids_get(call->server);

	if ((call->route->who & WHO_ADMIN) && strings_have(&ids.server, call->caller->id))
		return WHO_ADMIN;
	return (call->route->who & WHO_OPERATOR) && strings_have(&ids.cluster, call->caller->id) ? WHO_OPERATOR : 0;
}

/* A member's certificate must meet the same conditions as an administrator's. */
static enum code check_membership(struct call *call, struct view *view, unsigned vouched, struct verdict *verdict)
{
	const struct roles *roles;

	TRY(auth_roles_read(call, view, &roles));
	if (roles == NULL)
		return CODE_OK;
	if (!roles_have(roles, call->route->permissions)) {
		verdict->has_role = true;
	} else if ((vouched & WHO_ADMIN) == 0) {
		verdict->stranger = true;
	} else if (call->caller->tainted) {
		verdict->tainted = true;
	} else {
		verdict->answer = YES_IF_LED;
		admit_roles(call, roles, "membership");
	}
	return CODE_OK;
}

/* One look at the state, for a TCP caller with a certificate. Who is no agent needs one that a member has signed. */
static enum code look(struct call *call, struct verdict *verdict)
{
	unsigned who = call->route->who, rights = WHO_ADMIN | WHO_DOWNSTREAM | WHO_OPERATOR;
	unsigned vouched = (who & rights) == 0 ? 0 : signers_vouch(call->api, call->caller, who & rights);
	enum signers_word word = (who & WHO_AGENT) ? signers_judge(call->api, call->caller) : SIGNERS_BELIEVE;
	enum who configured = by_config(call);
	OWN_STRUCT(view) view = NULL;

	*verdict = (struct verdict){ .stranger = (configured & ~vouched) != 0 };
	verdict->by_signer = vouched != (who & rights) && signers_vouch(call->api, call->caller, WHO_DOWNSTREAM) != 0;
	if ((configured & vouched) != 0 && !call->caller->tainted) {
		verdict->answer = YES;
		admit(call, configured, "config");
		return CODE_OK;
	}
	verdict->tainted = configured != 0 && call->caller->tainted;
	verdict->answer = verdict->stranger ? NO_BY_STATE : NO;
	if (who & (WHO_ADMIN | WHO_DOWNSTREAM)) {
		bool admin, downstream;

		TRY(call_view(call, &view));
		if (view_caller_rights(view, call->caller->id, &admin, &downstream, call->err) != CODE_OK)
			return err_wrap(call->err, CODE_INTERNAL, "failed to fetch caller entries");
		verdict->stranger |= ((admin ? WHO_ADMIN : 0) & who & ~vouched) != 0 || ((downstream ? WHO_DOWNSTREAM : 0) & who & ~vouched) != 0;
		verdict->tainted |= admin && (who & WHO_ADMIN) != 0 && call->caller->tainted;
		admin = admin && (vouched & WHO_ADMIN) != 0 && !call->caller->tainted;
		downstream = downstream && (vouched & WHO_DOWNSTREAM) != 0;
		verdict->answer = admin ? YES_IF_LED : downstream ? YES : NO_BY_STATE;
		if (verdict->answer != NO_BY_STATE) {
			admit(call, admin ? WHO_ADMIN : WHO_DOWNSTREAM, "entries");
			return CODE_OK;
		}
	}
	if (who & WHO_ADMIN)
		TRY(check_membership(call, view, vouched, verdict));
	if (verdict->answer == YES_IF_LED)
		return CODE_OK;
	if (word == SIGNERS_REFUTE)
		return deny_agent(verdict, NO_BY_STATE, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE,
				  "Agent SVID is not the one that was issued to this agent");
	if (who & WHO_AGENT)
		TRY(check_agent(call, &view, verdict));
	if (word == SIGNERS_DOUBT && (verdict->answer == YES || verdict->answer == YES_ACTIVATE))
		return err_set(call->err, CODE_UNAVAILABLE,
			       "the agent's SVID was issued by a signer and has the serial number of another SVID; "
			       "renew it at that signer");
	return CODE_OK;
}

/* The first use of a renewed certificate. *again: the state says no by now. Where the leader cannot be reached the agent is not kept
 * waiting, for what its workloads have ends meanwhile: both serials stay good, and the next use, or renewal, activates it. */
static enum code activate(struct call *call, bool *again)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AgentActivate activate = PB__AGENT_ACTIVATE__INIT;
	const int64_t deadline_ms = call->deadline_ms;
	Pb__Outcome *outcome = NULL;
	enum code rc;

	activate.id = call->caller->id;
	activate.serial = call->caller->serial;
	command.kind_case = PB__COMMAND__KIND_AGENT_ACTIVATE;
	command.agent_activate = &activate;
	call->deadline_ms = clock_sooner(deadline_ms, ACTIVATE_MS);
	rc = call_propose(call, &command, &outcome);
	call->deadline_ms = deadline_ms;
	*again = outcome != NULL && outcome->code != CODE_OK;
	if (rc == CODE_OK || rc == CODE_UNAVAILABLE || *again)
		return CODE_OK;
	call_log_failure(call, rc, "unable to activate the new agent SVID", call->err->text);
	return err_wrap(call->err, rc, "unable to activate the new agent SVID");
}

/* A no that the leader has confirmed. */
static enum code late_or_denied(struct call *call, const struct verdict *verdict, const char *elsewhere, bool *again)
{
	enum late_rule rule = verdict->late.rule;

	if (rule != LATE_NONE && (rule != LATE_OVERTAKEN || elsewhere == NULL))
		TRY(auth_adopt(call, &verdict->record, rule, again));
	if (*again || elsewhere == NULL)
		return CODE_OK;
	return err_set(call->err, CODE_UNAVAILABLE,
		       "the SVID of '%s' may have been renewed by member '%s' while that member had no leader",
		       call->caller->id, elsewhere);
}

/* What follows SPIRE's text. It is empty wherever SPIRE would deny the call too. */
static const char *denial_cause(struct call *call, const struct verdict *verdict)
{
	const struct config *config = call->server->config;
	const struct caller *caller = call->caller;

	if (verdict->stranger && verdict->by_signer)
		return ": the caller's certificate was issued by a signer, which cannot grant these rights; use a "
		       "certificate issued by a voter";
	if (verdict->stranger)
		return ": the caller's certificate was not issued by a current member of this cluster; get a new "
		       "certificate";
	if (verdict->tainted)
		return ": the CA that issued the caller's certificate is tainted; get a new certificate";
	if (caller->id != NULL && call->route->who == WHO_LOCAL)
		return ": only the server's socket accepts this call; run the command on a server";
	if (verdict->has_role && (call->route->permissions & ~PERMIT_ANY_ROLE) != 0)
		return arena_printf(call->arena, ": the caller has no role with the permission %s",
				    permissions_text(call->route->permissions, call->arena));
	if (verdict->has_role)
		return ": no role allows this call";
	if (caller->id != NULL && (call->route->who & (WHO_OPERATOR | WHO_ADMIN)) == WHO_OPERATOR)
		return arena_printf(call->arena, ": %s is not in cluster { admin_ids } on %s", caller->id,
				    config->cluster.enabled ? config->cluster.name : "this server");
	return "";
}

static enum code deny(struct call *call, const struct verdict *verdict)
{
	if (verdict->line != NULL)
		CALL_LOG(call, LOG_ERROR, verdict->line, KV("serial_num", verdict->serial),
			 KV("new_serial_num", verdict->new_serial),
			 KV("svid_serial_num", verdict->serial == NULL ? NULL : call->caller->serial));
	err_set(call->err, CODE_PERMISSION_DENIED, "authorization denied for method %s%s", call->route->path,
		denial_cause(call, verdict));
	call->err->reason = verdict->reason;
	return CODE_PERMISSION_DENIED;
}

/* The first use of a renewed certificate, if there is somebody to tell. */
static enum code activate_if_led(struct call *call, const struct verdict *verdict, bool *again)
{
	if (availability_is_leaderless(call->server->availability))
		replay_note_use(call, &verdict->record); /* or not: both serials stay good, and the next use activates it */
	else if (!verdict->moved_on) /* else the replay comes first */
		TRY(activate(call, again));
	return CODE_OK;
}

static bool has_deferred_chain(const struct caller *caller)
{
	return caller->peer != NULL && caller->peer->deferred != NULL;
}

static enum code check_authority(struct call *call);

/* The record may have changed since check_standing relied on it. A denial then depends on the caller's chain. */
static enum code look_or_verify(struct call *call, struct verdict *verdict)
{
	TRY(look(call, verdict));
	if (verdict->answer != NO_BY_STATE || !has_deferred_chain(call->caller))
		return CODE_OK;
	TRY(check_authority(call));
	return look(call, verdict);
}

static enum code by_state(struct call *call)
{
	const char *elsewhere = NULL; /* as of before the no was confirmed: what was replayed before is seen by then */
	struct verdict verdict;

	for (unsigned n = 0; n < LOOKS; n++) {
		bool again = false;

		TRY(look_or_verify(call, &verdict));
		if (verdict.answer == YES_IF_LED && availability_is_leaderless(call->server->availability))
			return availability_no_leader(call->server, call->err);
		if (verdict.answer == YES_ACTIVATE)
			TRY(activate_if_led(call, &verdict, &again));
		call->caller->record = verdict.record.seq;
		if (verdict.answer >= YES && !again)
			return CODE_OK;
		admit(call, WHO_ANY, "");
		if (n == 0) {
			elsewhere = verdict.late.elsewhere;
			call->confirmed = call->confirmed && !late_is_possible(&verdict.late);
		}
		if (!again && verdict.answer == NO_BY_STATE)
			TRY(call_confirm(call, &again));
		if (!again && late_is_possible(&verdict.late))
			TRY(late_or_denied(call, &verdict, elsewhere, &again));
		if (again)
			continue;
		TRY(auth_check_denial(call, verdict.reason));
		return deny(call, &verdict);
	}
	return err_set(call->err, CODE_UNAVAILABLE, "cannot authorize '%s': its record keeps changing; try again",
		       call->caller->id);
}

/* Like any login, this works without a leader: a change of a role is acknowledged like a revocation (V6). */
static enum code by_login_role(struct call *call)
{
	OWN_STRUCT(view) view = NULL;
	const struct roles *roles;
	enum code rc = CODE_OK;

	TRY(call_view(call, &view));
	do {
		TRY(auth_roles_read(call, view, &roles));
		if (roles != NULL && roles_have(roles, call->route->permissions)) {
			admit_roles(call, roles, "login");
			return CODE_OK;
		}
	} while (call->route->permissions != 0 && call_look_again(call, &view, &rc));
	return rc != CODE_OK ? rc : deny(call, &(struct verdict){ .has_role = true });
}

/* A login without a role has the rights of both admin_ids lists. */
static enum code by_login(struct call *call)
{
	unsigned who = call->route->who;
	bool has_role;

	TRY(auth_login_check(call, &has_role));
	if (has_role)
		return by_login_role(call);
	if (!(who & (WHO_ADMIN | WHO_OPERATOR)))
		return deny(call, &(struct verdict){ 0 });
	admit(call, (who & WHO_ADMIN) ? WHO_ADMIN : WHO_OPERATOR, "login");
	return CODE_OK;
}

static enum code decide(struct call *call)
{
	unsigned who = call->route->who;

	admit(call, WHO_ANY, "");
	if (who & WHO_ANY)
		return CODE_OK;
	if (call->caller->local) {
		if (!(who & WHO_LOCAL))
			return deny(call, &(struct verdict){ 0 });
		admit(call, WHO_LOCAL, "transport");
		return CODE_OK;
	}
	if (auth_is_login(call->caller))
		return by_login(call);
	if (call->caller->id == NULL || !(who & (WHO_ADMIN | WHO_DOWNSTREAM | WHO_AGENT | WHO_OPERATOR)))
		return deny(call, &(struct verdict){ 0 });
	return by_state(call);
}

/* An agent that shows the very SVID of its record. Its authority has been revoked, but that SVID is of no other key
 * than the one that it was given for: the agent goes on until it renews. (A stock agent that is started anew reads its
 * entries first.) */
static bool is_on_record(struct call *call)
{
	const struct caller *caller = call->caller;
	OWN_STRUCT(view) view = NULL;
	struct agent_record agent;

	return caller->peer->bound && (call->route->who & (WHO_AGENT | WHO_ANY)) &&
	       call_agent_record(call, &view, &agent, NULL) == CODE_OK && agent.serial[0] != '\0' &&
	       (strcmp(agent.serial, caller->serial) == 0 || strcmp(agent.new_serial, caller->serial) == 0);
}

/* The authority of the caller's certificate may have been tainted or revoked since the handshake. A tainted one is kept
 * for those that come to get another certificate: agents, servers below us. Their connection is kept, too: an agent that
 * does not know our new authority yet would end at the next handshake. */
static enum code check_authority(struct call *call)
{
	struct caller *caller = call->caller;

	if (has_deferred_chain(caller))
		TRY(auth_verify_deferred(call->api, caller->peer, call->err));
	switch (auth_standing(call->api, caller->id, caller->peer->anchor)) {
	case AUTH_GOOD:
		caller->tainted = false;
		return CODE_OK;
	case AUTH_TAINTED:
		caller->tainted = true;
		return CODE_OK;
	case AUTH_GONE:
		caller->tainted = true;
		break;
	}
	if (is_on_record(call) || (caller->peer->has_recorded_key && (call->route->who & (WHO_AGENT | WHO_ANY))))
		return CODE_OK;
	call->hang_up = true;
	if (call->route->who & WHO_ANY)
		return CODE_OK;
	return err_set(call->err, CODE_UNAUTHENTICATED,
		       "the CA that issued the caller's certificate is no longer trusted");
}

static enum code check_standing(struct call *call)
{
	const struct caller *caller = call->caller;
	bool needs_only_record = call->route->who == WHO_AGENT || (call->route->who & WHO_ANY);

	if (caller->local || caller->id == NULL || caller->peer == NULL || auth_is_login(caller))
		return CODE_OK;
	if (has_deferred_chain(caller) && needs_only_record && is_on_record(call))
		return CODE_OK; /* check_authority would allow this call, whatever the chain is */
	return check_authority(call);
}

/* The GOAWAY makes the client connect again, with the certificate that it has by then. */
static enum code deny_expired(struct call *call)
{
	call->hang_up = true;
	return err_set(call->err, CODE_UNAUTHENTICATED,
		       "the caller's certificate has expired; connect again with a new certificate");
}

enum code authorize(struct call *call)
{
	enum code rc = check_standing(call);

	call->authorized_ms = clock_mono_ms();
	if (rc == CODE_OK)
		rc = decide(call);
	if (rc == CODE_OK && (call->caller->as & (WHO_ADMIN | WHO_OPERATOR | WHO_DOWNSTREAM | WHO_ROLE)) != 0 &&
	    auth_is_over(call->server, call->caller->not_after_s))
		rc = deny_expired(call);

	if (rc != CODE_OK) { /* SPIRE's line has no authorized_as: nobody has been authorized */
		call->caller->as = 0;
		call->logged = true;
		CALL_LOG(call, LOG_ERROR, "Failed to authenticate caller",
			 KV("error", go_status_text(call->arena, rc, call->err->text)));
	}
	return rc;
}

/* It has the record by which it was let in. That cannot be read: it is told elsewhere. */
static bool has_its_record(struct call *call)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record agent;
	enum code rc = call_agent_record(call, &view, &agent, NULL);

	return rc == CODE_OK ? agent.serial[0] != '\0' && agent.seq == call->caller->record : rc != CODE_NOT_FOUND;
}

bool auth_is_due_again(const struct call *call)
{
	return !call->caller->local && !(call->route->who & WHO_ANY) &&
	       clock_mono_ms() - call->authorized_ms >= AUTH_AGAIN_MS;
}

enum code auth_again(struct call *call)
{
	if (!auth_is_due_again(call))
		return CODE_OK;
	call->authorized_ms = clock_mono_ms();
	if (call->caller->as == WHO_AGENT && has_its_record(call))
		return CODE_OK;
	call->confirmed = call->unconfirmed = false; /* that was then */
	return authorize(call);
}

enum code auth_ongoing(struct call *call)
{
	if (!auth_is_due_again(call))
		return CODE_OK;
	if (auth_is_login(call->caller) || !auth_is_over(call->server, call->caller->not_after_s)) {
		TRY(check_standing(call));
		return auth_again(call);
	}
	if (call->caller->as == WHO_AGENT)
		TRY(authorize(call)); /* denies it with the reason that makes an agent attest again */
	return deny_expired(call);
}
