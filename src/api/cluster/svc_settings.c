/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Settings and Cluster.SettingsChange. Nothing is proposed until the running members have checked the new
 * settings. Each member then applies them automatically (daemon/settings_task.h). */
#include "api/call/ask_members.h"
#include "api/call/member_calls.h"
#include "api/handlers/svc.h"
#include "api/status/cluster_status.h"
#include "base/cond.h"
#include "base/string_list.h"
#include "config/oidc.h"
#include "config/settings.h"
#include "server/loaded_config.h"
#include "server/settings_report.h"
#include "store/shared_settings.h"
#include "store/store.h"

#include <fnmatch.h>
#include <string.h>

enum { CHECK_MS = 45 * 1000 }; /* this node and the others check one after the other */
enum { QUICK_MS = 2000 };      /* a hung member must not delay the removal of an access */

static enum code read_text(struct call *call, const char **text)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	TRY(view_shared_settings(view, call->arena, text, call->err));
	*text = *text ?: "";
	return CODE_OK;
}

/* --- asking the members --- */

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

struct round {
	struct replica_member *members;
	const Pb__SettingsReport **reports;
	struct member_answer *answers;
	size_t n, self;
};

static struct round round_new(struct call *call)
{
	struct round round = { 0 };

	round.n = replica_members(call->server->replica, call->arena, &round.members);
	round.reports = arena_alloc(call->arena, round.n * sizeof(Pb__SettingsReport *));
	round.answers = arena_zalloc(call->arena, round.n * sizeof *round.answers);
	for (size_t i = 0; i < round.n; i++) {
		round.reports[i] = settings_report_of(call->server, &round.members[i], call->arena);
		if (round.members[i].self)
			round.self = i;
	}
	return round;
}

static void ask_self(struct call *call, const Pb__SettingsCheckRequest *request, const struct round *round)
{
	struct member_answer *answer = &round->answers[round->self];
	Pb__SettingsChecked *checked;

	answer->code = check_here(call, request, &checked);
	answer->reply = answer->code == CODE_OK ? checked : NULL;
	answer->error = arena_strdup(call->arena, call->err->text);
}

static enum code ask_others(struct call *call, const Pb__SettingsCheckRequest *request, const struct round *round)
{
	bool is_quick = request->only_parse || request->n_keys > 0;
	const struct member_request question = {
		REPLICA_SETTINGS, request, &pb__settings_checked__descriptor,
		.deadline_ms = clock_sooner(cluster_deadline_ms(call), is_quick || request->retry ? QUICK_MS : CHECK_MS)
	};

	for (size_t i = 0; i < round->n; i++)
		if (i != round->self && settings_member_is_up(&round->members[i]))
			round->answers[i].member = round->members[i].id;
	return ask_members(call, &question, round->answers, round->n, call->arena);
}

static enum code add_members(struct call *call, const Pb__SettingsRequest *in, const char *text, Pb__Settings *out)
{
	Pb__SettingsCheckRequest request = PB__SETTINGS_CHECK_REQUEST__INIT;
	const struct round round = round_new(call);

	request.text = text;
	request.keys = in->keys;
	request.n_keys = in->n_keys;
	if (in->n_keys > SETTINGS_KEYS_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the limit is %d keys", SETTINGS_KEYS_MAX);
	out->compares = in->n_keys > 0;
	if (out->compares) {
		ask_self(call, &request, &round);
		TRY(ask_others(call, &request, &round));
	}
	for (size_t i = 0; i < round.n; i++) {
		Pb__MemberSettings *member = settings_progress(&round.members[i], round.reports[i], text, call->arena);
		const Pb__SettingsChecked *checked = round.answers[i].reply;
		const Pb__SettingsReport *report = round.reports[i];
		bool is_on_trial = report == NULL || (report->restarts && report->ticket == 0);

		member->compared = checked != NULL && !is_on_trial; /* it may not serve yet, and can still fall back */
		member->differences = checked != NULL ? checked->differences : NULL;
		member->n_differences = checked != NULL ? checked->n_differences : 0;
		ARENA_PUSH(call->arena, out->members, out->n_members, member);
	}
	return CODE_OK;
}

enum code cluster_settings(struct call *call, const void *request, void *reply)
{
	struct replica_cluster cluster;
	Pb__Settings *out = reply;
	struct settings settings;
	struct strings warnings;
	const char *text;

	replica_survey(call->server->replica, cluster_deadline_ms(call), call->arena, &cluster, NULL); /* new reports */
	TRY(read_text(call, &text));
	settings = settings_split(text, call->arena);
	out->settings = arena_alloc(call->arena, settings.n * sizeof(Pb__Setting *));
	for (size_t i = 0; i < settings.n; i++) {
		Pb__Setting *setting = pb_new(&pb__setting__descriptor, call->arena);

		setting->key = settings.items[i].key;
		setting->value = settings.items[i].value;
		out->settings[out->n_settings++] = setting;
	}
	warnings = issuer_warnings(server_loaded(call->server, call->arena), call->arena);
	out->warnings = warnings.items;
	out->n_warnings = warnings.n;
	return add_members(call, request, text, out);
}

/* --- checking a change --- */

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
		       "nothing was changed, because %s has not checked the new settings: %s; run "
		       "the command again, or on another node",
		       name_of(call, member), why);
}

static void add_warnings(struct call *call, const Pb__SettingsChecked *checked, Pb__SettingsChanged *out)
{
	for (size_t i = 0; i < checked->n_warnings; i++)
		ARENA_PUSH(call->arena, out->warnings, out->n_warnings, checked->warnings[i]);
	for (size_t i = 0; i < checked->n_closed_endpoints; i++)
		ARENA_PUSH(call->arena, out->closed_endpoints, out->n_closed_endpoints, checked->closed_endpoints[i]);
}

/* Different files would put a second root into the trust bundle. */
static enum code compare_roots(struct call *call, const struct replica_member *members,
			       const struct member_answer *answers, size_t n)
{
	const char *first = NULL, *first_name = NULL;

	for (size_t i = 0; i < n; i++) {
		const Pb__SettingsChecked *checked = answers[i].reply;
		const char *roots = checked != NULL ? checked->upstream_roots : "";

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

/* This node checks first, so that a simple mistake needs no other member. A member that is silent checks the settings
 * before it applies them. A quick check needs only one member that can use them. */
static enum code check_everywhere(struct call *call, const Pb__SettingsCheckRequest *request, const struct round *round,
				  Pb__SettingsChanged *out)
{
	const struct member_answer *answers = round->answers, *own = &answers[round->self];
	bool is_accepted = false;

	ask_self(call, request, round);
	if (request->only_parse ? own->reply == NULL : own->reply != NULL)
		TRY(ask_others(call, request, round));
	for (size_t i = 0; i < round->n; i++) {
		if (answers[i].code == CODE_INVALID_ARGUMENT && !request->only_parse)
			return refuse(call, &round->members[i], answers[i].code, answers[i].error);
		is_accepted |= answers[i].reply != NULL;
		if (answers[i].reply != NULL)
			add_warnings(call, answers[i].reply, out);
		else if (!request->only_parse && !request->retry)
			ARENA_PUSH(call->arena, out->warnings, out->n_warnings,
				   arena_printf(call->arena, "%s has not checked the new settings: %s",
						round->members[i].name, answers[i].error ?: "it is not connected"));
	}
	if (!is_accepted)
		return refuse(call, &round->members[round->self], own->code, own->error);
	out->n_warnings = strings_sort_unique(out->warnings, out->n_warnings);
	out->n_closed_endpoints = strings_sort_unique(out->closed_endpoints, out->n_closed_endpoints);
	return compare_roots(call, round->members, answers, round->n);
}

/* No file or service may block a change of rules or administrators, or a return to settings that a member still has. */
static bool needs_only_parsing(const Pb__SettingsSet *set, const Pb__SettingsChanged *changed,
			       const struct round *round)
{
	uint64_t checksum = settings_restart_checksum(set->text);

	for (size_t i = 0; i < changed->n_changes; i++) {
		const Pb__SettingChange *change = changed->changes[i];

		if (change->after[0] == '"' && (setting_traits(change->key) & SETTING_LIVE) &&
		    fnmatch("*.@(url|ca_file|jwks_file)", change->key, FNM_EXTMATCH) == 0)
			return false;
	}
	for (size_t i = 0; i < round->n; i++)
		if (round->reports[i] != NULL && round->reports[i]->started == checksum)
			return true;
	return checksum == settings_restart_checksum(set->expected);
}

/* --- the change --- */

static enum code edit(struct call *call, const Pb__SettingsChangeRequest *in, struct settings *settings,
		      Pb__SettingsChanged *out)
{
	if (in->n_set + in->n_unset > SETTINGS_KEYS_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the limit is %d keys", SETTINGS_KEYS_MAX);
	for (size_t i = 0; i < in->n_unset; i++)
		if (!settings_have(settings, in->unset[i])) {
			TRY(setting_check_key(in->unset[i], call->err));
			ARENA_PUSH(call->arena, out->unmatched, out->n_unmatched, in->unset[i]);
		}
	for (size_t i = 0; i < in->n_unset; i++)
		settings_unset(settings, in->unset[i]);
	for (size_t i = 0; in->replace_blocks && i < in->n_set; i++)
		settings_unset(settings, setting_unit(in->set[i]->key, call->arena));
	for (size_t i = 0; i < in->n_set; i++) {
		TRY(settings_set(settings, in->set[i]->key, in->set[i]->value, call->err));
		TRY(settings_check_new_value(settings, in->set[i]->key, call->err));
	}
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

/* Another command must not resume a rollout that has halted. */
static bool may_need_restart(const Pb__SettingsChangeRequest *in)
{
	for (size_t i = 0; i < in->n_unset; i++)
		if ((setting_traits(in->unset[i]) & SETTING_LIVE) == 0)
			return true;
	for (size_t i = 0; i < in->n_set; i++) /* the first issuer needs a restart */
		if ((setting_traits(in->set[i]->key) & SETTING_LIVE) == 0 || fnmatch("*.url", in->set[i]->key, 0) == 0)
			return true;
	return false;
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
	struct round round;

	CALL_AUDIT_ADD(call, KV_BOOL("dry_run", in->dry_run));
	TRY(call_may_propose(call));
	TRY(replica_barrier(call->server->replica, cluster_deadline_ms(call), call->err));
	TRY(read_text(call, &set->expected));
	settings = settings_split(set->expected, call->arena);
	TRY(edit(call, in, &settings, out));
	round = round_new(call);
	check.text = set->text = settings_text(&settings);
	list_changes(call, set->expected, set->text, out);
	check.retry = !in->dry_run && out->n_changes == 0 && may_need_restart(in);
	check.only_parse = !check.retry && needs_only_parsing(set, out, &round);
	/* A repeated command may find a member restarting. Its check still makes a member that has failed try again. */
	if (check_everywhere(call, &check, &round, out) != CODE_OK && out->n_changes > 0)
		return call->err->code;
	if (!settings_differ_in(set->expected, set->text, ENDPOINT_KEY)) /* an earlier change closes them */
		out->n_closed_endpoints = 0;
	if (in->dry_run || out->n_changes == 0 || (in->keep_endpoints && out->n_closed_endpoints > 0))
		return CODE_OK;
	TRY(call_propose(call, command, &outcome));
	CALL_LOG(call, LOG_INFO, "Shared settings changed", KV_NUM("keys", (int64_t)out->n_changes));
	return call_await_members(call);
}
