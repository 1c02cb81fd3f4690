/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Settings and Cluster.SettingsChange. Nothing is proposed until every member has checked the new settings.
 * Each member then applies them automatically (daemon/settings_task.h). */
#include "api/call/features.h"
#include "api/cluster/ask_members.h"
#include "api/cluster/cluster_status.h"
#include "api/cluster/member_calls.h"
#include "api/handlers/svc.h"
#include "base/cond.h"
#include "base/string_list.h"
#include "config/settings.h"
#include "server/settings_report.h"
#include "store/shared_settings.h"
#include "store/store.h"

#include <string.h>

enum { CHECK_MS = 45 * 1000 }; /* this node and the others check one after the other */

static enum code read_text(struct call *call, const char **text)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	TRY(view_shared_settings(view, call->arena, text, call->err));
	*text = *text ?: "";
	return CODE_OK;
}

enum code cluster_settings(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	struct replica_member *members;
	struct replica_cluster cluster;
	Pb__Settings *out = reply;
	struct settings settings;
	const char *text;
	size_t n;

	replica_survey(call->server->replica, cluster_deadline_ms(call), call->arena, &cluster, NULL); /* new reports */
	n = replica_members(call->server->replica, call->arena, &members);
	TRY(read_text(call, &text));
	settings = settings_split(text, call->arena);
	out->settings = arena_alloc(call->arena, settings.n * sizeof(Pb__Setting *));
	for (size_t i = 0; i < settings.n; i++) {
		Pb__Setting *setting = pb_new(&pb__setting__descriptor, call->arena);

		setting->key = settings.items[i].key;
		setting->value = settings.items[i].value;
		out->settings[out->n_settings++] = setting;
	}
	out->members = arena_alloc(call->arena, n * sizeof(Pb__MemberSettings *));
	for (size_t i = 0; i < n; i++)
		out->members[out->n_members++] = settings_progress(
			&members[i], settings_report_of(call->server, &members[i], call->arena), text, call->arena);
	return CODE_OK;
}

/* --- checking on every member --- */

static enum code check_here(struct call *call, const Pb__SettingsCheckRequest *request, Pb__SettingsChecked **out)
{
	const struct settings_checker *checker = call->server->settings_checker;

	*out = pb_new(&pb__settings_checked__descriptor, call->arena);
	return checker == NULL ? CODE_OK : checker->check(checker->ctx, request, call->arena, *out, call->err);
}

enum code settings_answer(struct call *call, const void *request, struct buf *out)
{
	Pb__SettingsChecked *checked;

	TRY(check_here(call, request, &checked));
	pb_encode(checked, out);
	return CODE_OK;
}

static const char *name_of(const struct call *call, const struct replica_member *member)
{
	return call->server->config->cluster.enabled ? member->name : "the server";
}

static enum code refuse(struct call *call, const struct replica_member *member, enum code code, const char *why)
{
	if (code == CODE_INVALID_ARGUMENT)
		return err_set(call->err, code, "nothing was changed, because %s cannot use the new settings: %s",
			       name_of(call, member), why);
	return err_set(call->err, CODE_FAILED_PRECONDITION,
		       "nothing was changed, because %s has not checked the new settings: %s; every member must be "
		       "up, so follow the remedies in `" NAME " status` first",
		       name_of(call, member), why);
}

static void add_warnings(struct call *call, const Pb__SettingsChecked *checked, Pb__SettingsChanged *out)
{
	for (size_t i = 0; i < checked->n_warnings; i++)
		ARENA_PUSH(call->arena, out->warnings, out->n_warnings, checked->warnings[i]);
}

/* Different files would put a second root into the trust bundle. */
static enum code compare_roots(struct call *call, const struct replica_member *members,
			       const struct member_answer *answers, size_t n)
{
	const char *first = NULL, *first_name = NULL;

	for (size_t i = 0; i < n; i++) {
		const char *roots = ((const Pb__SettingsChecked *)answers[i].reply)->upstream_roots;

		if (roots[0] != '\0' && first != NULL && strcmp(roots, first) != 0)
			return err_set(call->err, CODE_FAILED_PRECONDITION,
				       "nothing was changed, because the upstream CA of %s has the root %s, but that "
				       "of %s has the root %s; copy the same files to every node",
				       first_name, first, members[i].name, roots);
		if (roots[0] != '\0' && first == NULL) {
			first = roots;
			first_name = members[i].name;
		}
	}
	return CODE_OK;
}

/* This node checks first, so that a simple mistake needs no other member. */
static enum code check_everywhere(struct call *call, const Pb__SettingsCheckRequest *request, Pb__SettingsChanged *out)
{
	const struct member_request question = { REPLICA_SETTINGS, request, &pb__settings_checked__descriptor,
						 .deadline_ms = clock_sooner(cluster_deadline_ms(call), CHECK_MS) };
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	struct member_answer *answers = arena_zalloc(call->arena, n * sizeof *answers);

	for (size_t i = 0; i < n; i++) {
		answers[i].member = members[i].self ? 0 : members[i].id;
		if (members[i].self && check_here(call, request, (Pb__SettingsChecked **)&answers[i].reply) != CODE_OK)
			return refuse(call, &members[i], call->err->code, arena_strdup(call->arena, call->err->text));
	}
	for (size_t i = 0; i < n; i++)
		if (!members[i].self && members[i].state == STATE_UNREACHABLE)
			return refuse(call, &members[i], CODE_UNAVAILABLE, "it is unreachable");
	TRY(ask_members(call, &question, answers, n, call->arena));
	for (size_t i = 0; i < n; i++) {
		if (answers[i].reply == NULL)
			return refuse(call, &members[i], answers[i].code, answers[i].error);
		add_warnings(call, answers[i].reply, out);
	}
	out->n_warnings = strings_sort_unique(out->warnings, out->n_warnings);
	return compare_roots(call, members, answers, n);
}

/* --- the change --- */

static enum code edit(struct call *call, const Pb__SettingsChangeRequest *in, struct settings *settings)
{
	if (in->n_set + in->n_unset > SETTINGS_KEYS_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the limit is %d keys", SETTINGS_KEYS_MAX);
	for (size_t i = 0; i < in->n_unset; i++)
		TRY(settings_remove(settings, in->unset[i], call->err));
	for (size_t i = 0; in->replace_blocks && i < in->n_set; i++)
		settings_unset_block(settings, in->set[i]->key);
	for (size_t i = 0; i < in->n_set; i++)
		TRY(settings_set(settings, in->set[i]->key, in->set[i]->value, call->err));
	if (!call->server->config->cluster.enabled && settings_have(settings, "cluster"))
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a single server has no cluster block");
	return settings_parse(&(struct settings){ call->arena }, settings_text(settings), call->err); /* the size */
}

static void list_changes(struct call *call, const char *before, const char *after, Pb__SettingsChanged *out)
{
	struct setting_change *changes;
	size_t n = settings_compare(before, after, call->arena, &changes);
	const char **keys = arena_alloc(call->arena, n * sizeof *keys);

	out->changes = arena_alloc(call->arena, n * sizeof(Pb__SettingChange *));
	for (size_t i = 0; i < n; i++) {
		Pb__SettingChange *change = pb_new(&pb__setting_change__descriptor, call->arena);

		keys[i] = change->key = changes[i].key;
		change->before = changes[i].before ?: "";
		change->after = changes[i].after ?: "";
		out->changes[out->n_changes++] = change;
	}
	CALL_AUDIT_ADD(call, KV("keys", strings_join(call->arena, keys, n, ",")));
}

enum code cluster_settings_change(struct call *call, const void *request, void *reply)
{
	const Pb__SettingsChangeRequest *in = request;
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_SETTINGS_SET);
	Pb__SettingsSet *set = command->settings_set = pb_new(&pb__settings_set__descriptor, call->arena);
	Pb__SettingsCheckRequest check = PB__SETTINGS_CHECK_REQUEST__INIT;
	Pb__SettingsChanged *out = reply;
	struct settings settings;
	Pb__Outcome *outcome;

	CALL_AUDIT_ADD(call, KV_BOOL("dry_run", in->dry_run));
	TRY(call_require_features(call, FEATURE_SETTINGS, "shared settings"));
	TRY(call_may_propose(call));
	TRY(replica_barrier(call->server->replica, cluster_deadline_ms(call), call->err));
	TRY(read_text(call, &set->expected));
	settings = settings_split(set->expected, call->arena);
	TRY(edit(call, in, &settings));
	check.text = set->text = settings_text(&settings);
	list_changes(call, set->expected, set->text, out);
	check.retry = !in->dry_run && out->n_changes == 0;
	/* A repeated command may find a member restarting. Its check still makes a member that has failed try again. */
	if (check_everywhere(call, &check, out) != CODE_OK && out->n_changes > 0)
		return call->err->code;
	if (in->dry_run || out->n_changes == 0)
		return CODE_OK;
	TRY(call_propose(call, command, &outcome));
	CALL_LOG(call, LOG_INFO, "Shared settings changed", KV_NUM("keys", (int64_t)out->n_changes));
	return call_await_members(call);
}
