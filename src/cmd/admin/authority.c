/* SPDX-License-Identifier: Apache-2.0 */
/* localauthority x509|jwt and upstreamauthority: a row a command. The replies of one kind differ in the name of their
 * one field alone, so they are read by their descriptors. With -cluster each member is named in turn, by metadata of
 * the call: the one that is asked has it done there. */
#include "api/status/cluster_decode.h"
#include "base/gotime.h"
#include "cli/cli.h"
#include "cli/interrupt.h"
#include "cli/print.h"
#include "cli/print_json.h"
#include "cmd/admin/authority_advice.h"
#include "cmd/ca/authorities.h"
#include "cmd/cluster/cluster_print.h"

#include "cluster.pb-c.h"
#include "localauthority.pb-c.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

struct authority_options {
	struct cli_flags cli;
	const char *id; /* -authorityID, -subjectKeyID */
	bool cluster;
};

/* What a command does beside its call. */
struct action {
	const char *kind;        /* "X.509", "JWT", "X.509 upstream" */
	const char *verb, *done; /* "taint", "Tainted" */
	struct rpc rpc;
	const ProtobufCMessageDescriptor *request; /* no field, or the one that takes the id */
};

/* The member of a message's only field. */
static void *only_field(const ProtobufCMessage *message)
{
	assert(message->descriptor->n_fields == 1);
	return (char *)message + message->descriptor->fields[0].offset;
}

static void show_authority(const Pb__AuthorityState *authority, bool upstream)
{
	char when[GO_TIME_MAX];

	printf("  Authority ID: %s\n", authority->authority_id);
	printf("  Expires at: %s\n", go_time_utc(authority->expires_at, when));
	if (!upstream)
		return;
	if (authority->upstream_authority_subject_key_id[0] != '\0')
		printf("  Upstream authority Subject Key ID: %s\n", authority->upstream_authority_subject_key_id);
	else
		printf("  Upstream authority ID: No upstream authority\n");
}

static bool does(const struct action *action, const char *verb)
{
	return strcmp(action->verb, verb) == 0;
}

static bool is_x509(const struct action *action)
{
	return strcmp(action->kind, "X.509") == 0;
}

/* A node continues an operation after the call has timed out or its connection was lost. */
static enum code call_change(struct cli *cli, const struct action *action, const ProtobufCMessage *request,
			     ProtobufCMessage **reply, struct err *err)
{
	enum code rc = cli_call(cli, rpc_with(action->rpc, request, reply), err);
	bool unknown = cli->sent && (rc == CODE_DEADLINE_EXCEEDED || (rc == CODE_UNAVAILABLE && cli->lost));

	if (!unknown || flags_are_spires())
		return rc;
	return err_set(err, rc, "%s%s. Check with `" NAME " ca list`", arena_strdup(cli->arena, err->text),
		       err->reason != REASON_IN_DOUBT ? "; the operation may still complete (outcome unknown)" : "");
}

static enum code call_action(struct cli *cli, const struct action *action, const char *id, ProtobufCMessage **reply,
			     struct err *err)
{
	ProtobufCMessage *request = arena_alloc(cli->arena, action->request->sizeof_message);
	enum code rc = is_x509(action) && does(action, "revoke") ? advise_against_revoking(cli, id, err) : CODE_OK;

	if (does(action, "activate"))
		advise_against_activating(cli, id);
	action->request->message_init(request);
	if (action->request->n_fields > 0)
		*(const char **)only_field(request) = id;
	if (rc == CODE_OK)
		rc = call_change(cli, action, request, reply, err);
	return rc == CODE_OK ? rc : err_wrap(err, rc, "could not %s %s authority", action->verb, action->kind);
}

static enum code show_done(struct cli *cli, const struct action *action, const ProtobufCMessage *reply, struct err *err)
{
	const Pb__AuthorityState *authority = *(Pb__AuthorityState **)only_field(reply);

	printf("%s %s authority:\n", action->done, action->kind);
	if (authority == NULL)
		return err_set(err, CODE_INTERNAL, "server response missing the authority");
	show_authority(authority, is_x509(action));
	if (is_x509(action) && does(action, "taint"))
		advise_of_old(cli, authority->authority_id, true);
	return CODE_OK;
}

static enum code run_everywhere(struct cli *cli, const struct action *action, const char *id, struct err *err);

/* prepare, activate, taint, revoke of a local authority. */
static enum code run_local(struct cli *cli, const struct action *action, const struct authority_options *options,
			   struct err *err)
{
	const char *id = options->id == NULL ? "" : options->id;
	ProtobufCMessage *reply;

	if (options->cluster)
		return run_everywhere(cli, action, id, err);
	if (action->request->n_fields > 0 && id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "an authority ID is required");
	TRY(call_action(cli, action, id, &reply, err));
	if (cli_json(cli))
		return cli_print_json(reply, err);
	TRY(show_done(cli, action, reply, err));
	if (does(action, "prepare"))
		advise_of_waiting(cli, is_x509(action), false);
	return CODE_OK;
}

/* Both replies to a Get have the same three fields, in two structs. */
struct slots {
	const Pb__AuthorityState *active, *prepared, *old;
};

static enum code get_slots(struct cli *cli, bool x509, ProtobufCMessage **reply, struct slots *out, struct err *err)
{
	Pb__GetX509AuthorityStateRequest x509_request = PB__GET_X509_AUTHORITY_STATE_REQUEST__INIT;
	Pb__GetJWTAuthorityStateRequest jwt_request = PB__GET_JWTAUTHORITY_STATE_REQUEST__INIT;

	if (x509) {
		const Pb__GetX509AuthorityStateResponse *got;
		enum code rc = cli_call(cli, RPC(GetX509AuthorityState, &x509_request, &got), err);

		if (rc != CODE_OK)
			return err_wrap(err, rc, "could not get X.509 authorities");
		*out = (struct slots){ got->active, got->prepared, got->old };
		*reply = (ProtobufCMessage *)got;
	} else {
		const Pb__GetJWTAuthorityStateResponse *got;

		TRY(cli_call(cli, RPC(GetJWTAuthorityState, &jwt_request, &got), err));
		*out = (struct slots){ got->active, got->prepared, got->old };
		*reply = (ProtobufCMessage *)got;
	}
	return CODE_OK;
}

/* Those whose SVIDs lead to that root are of the old authority below it: others cannot be revoked. */
static void tell_who_is_below(struct cli *cli, const char *id)
{
	ProtobufCMessage *reply;
	struct err err = { 0 };
	struct slots slots;

	if (get_slots(cli, true, &reply, &slots, &err) == CODE_OK && slots.old != NULL &&
	    (strcasecmp(slots.old->upstream_authority_subject_key_id, id) == 0 ||
	     (slots.active != NULL && /* `id` may be the root above the old CA's intermediate CA */
	      strcmp(slots.old->upstream_authority_subject_key_id, slots.active->upstream_authority_subject_key_id) !=
		      0)))
		advise_against_revoking(cli, slots.old->authority_id, &err);
}

static enum code run_upstream(struct cli *cli, const struct action *action, const struct authority_options *options,
			      struct err *err)
{
	const char *id = options->id == NULL ? "" : options->id;
	ProtobufCMessage *reply;

	if (id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the Subject Key ID of the X.509 upstream authority is required");
	if (does(action, "revoke"))
		tell_who_is_below(cli, id);
	TRY(call_action(cli, action, id, &reply, err));
	if (cli_json(cli))
		return cli_print_json(reply, err);
	printf("%s %s authority:\n  Subject Key ID: %s\n", action->done, action->kind,
	       *(const char **)only_field(reply));
	return CODE_OK;
}

static void show_slot(const char *title, const char *name, const char *kind, const Pb__AuthorityState *authority,
		      bool upstream)
{
	printf("%s %s authority:\n", title, kind);
	if (authority != NULL)
		show_authority(authority, upstream);
	else
		printf("  No %s %s authority found\n", name, kind);
}

static void show_slots(struct cli *cli, const struct slots *slots, bool x509)
{
	const char *kind = x509 ? "X.509" : "JWT";

	show_slot("Active", "active", kind, slots->active, x509);
	printf("\n");
	show_slot("Prepared", "prepared", kind, slots->prepared, x509);
	printf("\n");
	show_slot("Old", "old", kind, slots->old, x509);
	if (x509 && slots->old != NULL && slots->active != NULL)
		advise_of_old(cli, slots->old->authority_id,
			      slots->old->upstream_authority_subject_key_id[0] == '\0' &&
				      slots->active->upstream_authority_subject_key_id[0] == '\0');
}

/* --- on all members --- */

/* What became of it on one: a line or a block, or an element of the JSON list. */
struct told {
	const char *node;
	const ProtobufCMessage *reply; /* NULL: */
	const char *error;             /* why not; NULL: there was nothing to do */
};

static enum code members(struct cli *cli, Pb__ClusterStatus **out, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;

	return cli_call(cli, RPC(Status, &request, out), err);
}

/* The authority that the action is about: by its slot, and by `id`, if one is given. */
static const char *chosen(const struct action *action, const struct slots *slots, const char *id)
{
	const Pb__AuthorityState *slot = does(action, "activate") ? slots->prepared : slots->old;

	return slot == NULL || (id[0] != '\0' && strcmp(slot->authority_id, id) != 0) ? NULL : slot->authority_id;
}

static enum code act_on(struct cli *cli, const struct action *action, const char *id, struct told *out, struct err *err)
{
	ProtobufCMessage *reply;
	struct slots slots;

	if (action->request->n_fields > 0) {
		TRY(get_slots(cli, is_x509(action), &reply, &slots, err));
		id = chosen(action, &slots, id);
		if (id == NULL)
			return CODE_OK;
	}
	TRY(call_action(cli, action, id, &reply, err));
	out->reply = reply;
	return CODE_OK;
}

static void print_told_json(struct buf *out, const struct told *told)
{
	OWN_BUF reply = { 0 };

	if (told->reply != NULL)
		print_json(&reply, told->reply);
	json_write_object(out, J_STR("node", told->node), J_IF(told->reply != NULL, J_RAW("reply", buf_text(&reply))),
			  J_IF(told->reply == NULL && told->error != NULL, J_STR("error", told->error)));
}

static enum code print_told(struct cli *cli, const struct action *action, const struct told *told, struct err *err)
{
	printf("Node %s:\n", told->node);
	if (told->error != NULL)
		printf("  %s\n", plain_error(told->error));
	else if (told->reply == NULL)
		printf("  Nothing to %s\n", action->verb);
	else
		return show_done(cli, action, told->reply, err);
	return CODE_OK;
}

/* One after the other, whatever became of the one before. */
static enum code run_everywhere(struct cli *cli, const struct action *action, const char *id, struct err *err)
{
	Pb__ClusterStatus *status;
	unsigned done = 0, failed = 0;
	OWN_BUF json = { 0 };

	TRY(members(cli, &status, err));
	interrupt_defer(); /* else the members would be at different steps */
	for (size_t i = 0; i < status->n_members; i++) {
		struct told told = { .node = status->members[i]->name };
		struct err why = { 0 };

		if (member_state_of(status->members[i]) == STATE_REMOVED)
			continue;
		cli->node = told.node;
		if (act_on(cli, action, id, &told, &why) != CODE_OK)
			told.error = arena_strdup(cli->arena, why.text);
		failed += told.error != NULL;
		done += told.reply != NULL;
		if (cli_json(cli))
			print_told_json(&json, &told);
		else
			TRY(print_told(cli, action, &told, err));
	}
	if (cli_json(cli))
		print_object(stdout, J_ARRAY("nodes", J_FROM(&json)));
	else if (does(action, "prepare"))
		advise_of_waiting(cli, is_x509(action), true);
	if (failed > 0)
		return err_set(
			err, CODE_UNAVAILABLE, "the command failed on %u of the nodes%s", failed,
			does(action, "prepare")
				? "; run `prepare` again before you activate, or those nodes keep their current keys"
				: "");
	if (done == 0)
		return err_set(
			err, CODE_NOT_FOUND,
			"no node has %s %s authority to %s; the order of the steps is prepare, activate, taint, revoke",
			id[0] == '\0' ? "any" : "a matching", action->kind, action->verb);
	return CODE_OK;
}

static enum code show_everywhere(struct cli *cli, bool x509, struct err *err)
{
	Pb__ClusterStatus *status;
	OWN_BUF json = { 0 };
	unsigned failed = 0;

	TRY(members(cli, &status, err));
	for (size_t i = 0; i < status->n_members; i++) {
		struct told told = { .node = status->members[i]->name };
		struct err why = { 0 };
		struct slots slots;
		ProtobufCMessage *reply;

		if (member_state_of(status->members[i]) == STATE_REMOVED)
			continue;
		cli->node = told.node;
		if (get_slots(cli, x509, &reply, &slots, &why) == CODE_OK)
			told.reply = reply;
		else
			told.error = arena_strdup(cli->arena, why.text);
		failed += told.error != NULL;
		if (cli_json(cli)) {
			print_told_json(&json, &told);
			continue;
		}
		printf("%sNode %s:\n", i == 0 ? "" : "\n", told.node);
		if (told.reply != NULL)
			show_slots(cli, &slots, x509);
		else
			printf("  %s\n", plain_error(told.error));
	}
	if (cli_json(cli)) {
		OWN_BUF orphans = { 0 };

		for (size_t i = 0; i < status->n_stray_authorities; i++)
			if (strcmp(status->stray_authorities[i]->kind, x509 ? "x509" : "jwt") == 0)
				cluster_put_orphan(&orphans, status->stray_authorities[i]);
		print_object(stdout, J_ARRAY("nodes", J_FROM(&json)), J_ARRAY("stray_authorities", J_FROM(&orphans)));
	} else {
		advise_of_waiting(cli, x509, true);
	}
	for (size_t i = 0; i < status->n_stray_authorities && !cli_json(cli); i++)
		if (strcmp(status->stray_authorities[i]->kind, x509 ? "x509" : "jwt") == 0)
			cluster_print_stray(stdout, status->stray_authorities[i], status->quorum);
	return failed == 0 ? CODE_OK
			   : err_set(err, CODE_UNAVAILABLE, "cannot get the authorities from %u of the nodes", failed);
}

/* --- show --- */

static enum code show_table(struct cli *cli, bool x509, bool all_nodes, struct err *err)
{
	const Pb__Authorities *all;

	TRY(authorities_collect(cli, &all, err));
	authorities_print_table(all, x509 ? "x509" : "jwt", all_nodes ? NULL : all->node);
	return CODE_OK;
}

static enum code run_show(struct cli *cli, const struct authority_options *options, bool x509, struct err *err)
{
	struct slots slots;
	ProtobufCMessage *reply;

	if (cli_table(cli))
		return show_table(cli, x509, options->cluster, err);
	if (options->cluster)
		return show_everywhere(cli, x509, err);
	TRY(get_slots(cli, x509, &reply, &slots, err));
	if (cli_json(cli))
		return cli_print_json(reply, err);
	show_slots(cli, &slots, x509);
	advise_of_waiting(cli, x509, false);
	return CODE_OK;
}

static enum code run_x509_show(struct cli *cli, const void *options, struct err *err)
{
	return run_show(cli, options, true, err);
}

static enum code run_jwt_show(struct cli *cli, const void *options, struct err *err)
{
	return run_show(cli, options, false, err);
}

#define FLAG_CLUSTER                                                                                                   \
	CLI_OURS(struct authority_options, cluster, "cluster", FLAG_TYPE_BOOL, NULL, 0,                                \
		 "Run on every member in turn; without -authorityID, use each member's prepared or old authority")

static const struct flag show_flags[] = { CLI_TABLE_FLAGS(struct authority_options), FLAG_CLUSTER, FLAG_END };
static const struct flag no_id[] = { CLI_FLAGS(struct authority_options), FLAG_CLUSTER, FLAG_END };
static const struct flag local_id[] = {
	CLI_FLAGS(struct authority_options),
	FLAG_STRING(struct authority_options, id, "authorityID", "", "ID of the authority, as printed by `show`"),
	FLAG_CLUSTER,
	FLAG_END,
};
static const struct flag upstream_id[] = {
	CLI_FLAGS(struct authority_options),
	FLAG_STRING(struct authority_options, id, "subjectKeyID", "", "Subject Key ID of the upstream authority"),
	FLAG_END,
};

#define SHOW(name, words, function)                                                                                    \
	const struct cli_command cmd_##name = { { words, show_flags }, sizeof(struct authority_options), function }

#define ARGUMENT_no_id NULL
#define ARGUMENT_local_id "[ID]", .argument = "authorityID"
#define ARGUMENT_upstream_id "[ID]", .argument = "subjectKeyID"

/* A command of one call: its C name, its words, who runs it, its flags, what it says, its method and messages. */
#define ACTION(name, words, runner, flags, kind, verb, done, method, message)                                          \
	static enum code run_##name(struct cli *cli, const void *options, struct err *err)                             \
	{                                                                                                              \
		static const struct action action = { kind, verb, done, RPC_METHOD(method),                            \
						      &pb__##message##_request__descriptor };                          \
                                                                                                                       \
		return runner(cli, &action, options, err);                                                             \
	}                                                                                                              \
	const struct cli_command cmd_##name = { { words, flags, ARGUMENT_##flags },                                    \
						sizeof(struct authority_options),                                      \
						run_##name }

#define X509(verb, done, method, message, flags)                                                                       \
	ACTION(x509_##verb, "localauthority x509 " #verb, run_local, flags, "X.509", #verb, done, method, message)
#define JWT(verb, done, method, message, flags)                                                                        \
	ACTION(jwt_##verb, "localauthority jwt " #verb, run_local, flags, "JWT", #verb, done, method, message)
#define UPSTREAM(verb, done, method, message)                                                                          \
	ACTION(upstreamauthority_##verb, "upstreamauthority " #verb, run_upstream, upstream_id, "X.509 upstream",      \
	       #verb, done, method, message)

SHOW(x509_show, "localauthority x509 show", run_x509_show);
X509(prepare, "Prepared", PrepareX509Authority, prepare_x509_authority, no_id);
X509(activate, "Activated", ActivateX509Authority, activate_x509_authority, local_id);
X509(taint, "Tainted", TaintX509Authority, taint_x509_authority, local_id);
X509(revoke, "Revoked", RevokeX509Authority, revoke_x509_authority, local_id);
SHOW(jwt_show, "localauthority jwt show", run_jwt_show);
JWT(prepare, "Prepared", PrepareJWTAuthority, prepare_jwtauthority, no_id);
JWT(activate, "Activated", ActivateJWTAuthority, activate_jwtauthority, local_id);
JWT(taint, "Tainted", TaintJWTAuthority, taint_jwtauthority, local_id);
JWT(revoke, "Revoked", RevokeJWTAuthority, revoke_jwtauthority, local_id);
UPSTREAM(taint, "Tainted", TaintX509UpstreamAuthority, taint_x509_upstream_authority);
UPSTREAM(revoke, "Revoked", RevokeX509UpstreamAuthority, revoke_x509_upstream_authority);
