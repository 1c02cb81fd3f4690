/* SPDX-License-Identifier: Apache-2.0 */
/* Answers questions about settings: from the member that handles a command, and from this node's own join. */
#include "daemon/settings_inside.h"

#include "authority/upstream.h"
#include "base/clock.h"
#include "ca/key_manager.h"
#include "config/oidc.h"
#include "config/settings_effect.h"
#include "daemon/settings_check.h"
#include "keys/client.h"
#include "proto/pb.h"
#include "server/loaded_config.h"

#include <string.h>

enum { POLL_MS = 50 };

enum code settings_check_text(const struct settings_task *task, enum handover_purpose purpose, const char *text,
			      struct arena *arena, Pb__SettingsChecked *out, struct err *err)
{
	const struct key_manager_plugin *keys = task->server->config->key_manager;
	struct handover handover = reloader_texts(task->reloader, arena);
	bool needs_restart = false;

	if (purpose != HANDOVER_JOIN && !keys->external && strcmp(keys->name, "memory") == 0)
		TRY(reloader_try_settings(task->reloader, text, &needs_restart, err));
	if (needs_restart)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the change needs a restart, in which KeyManager \"memory\" would lose its keys; use "
			       "KeyManager \"disk\"");
	handover.purpose = purpose;
	handover.settings = text;
	TRY(settings_check(task->server->config, &handover, arena, out, err));
	return purpose == HANDOVER_PROPOSAL ? reloader_check_files(task->reloader, text, err) : CODE_OK;
}

static void compare(const struct settings_task *task, const char *text, struct strings keys, struct arena *arena,
		    Pb__SettingsChecked *out)
{
	const struct config *loaded = server_loaded(task->server, arena);
	struct setting_difference *found;
	size_t n = settings_differences(task->server->config, loaded, text, keys, arena, &found);

	for (size_t i = 0; i < n; i++) {
		Pb__SettingDifference *difference = pb_new(&pb__setting_difference__descriptor, arena);

		difference->key = found[i].key;
		difference->value = found[i].value ?: "";
		difference->file = found[i].line > 0 ? reloader_path(task->reloader) : "";
		difference->line = (uint32_t)found[i].line;
		difference->affects_access = found[i].affects_access;
		difference->needs_restart = found[i].needs_restart;
		ARENA_PUSH(arena, out->differences, out->n_differences, difference);
	}
}

/* A change of an issuer's rules skips the preflight, which would have warned of them. */
static enum code only_parse(const struct settings_task *task, const char *text, struct arena *arena,
			    Pb__SettingsChecked *out, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	const struct config *config = server_loaded(task->server, arena);
	struct strings warnings;

	if (strcmp(text, config->settings) != 0)
		TRY(reloader_parse_settings(task->reloader, text, scratch, &config, err));
	warnings = issuer_warnings(config, arena);
	out->warnings = warnings.items;
	out->n_warnings = warnings.n;
	return CODE_OK;
}

/* The check reports settings that do not parse. */
static void list_closed_endpoints(const struct settings_task *task, const char *text, struct arena *arena,
				  Pb__SettingsChecked *out)
{
	const struct config_endpoint_port *ports = task->server->config->bundle_endpoint.ports;
	OWN_STRUCT(arena) scratch = arena_new();
	const struct config *next;

	if (!task->server->config->bundle_endpoint.enabled ||
	    !settings_differ_in(task->server->config->settings, text, ENDPOINT_KEY) ||
	    reloader_parse_settings(task->reloader, text, scratch, &next, &(struct err){ 0 }) != CODE_OK)
		return;
	for (size_t i = 0; i < ENDPOINT_PROFILES; i++) {
		const struct config_endpoint_port *after = &next->bundle_endpoint.ports[i];

		if (ports[i].is_served && ports[i].number != 0 &&
		    (!after->is_served || after->number != ports[i].number))
			ARENA_PUSH(arena, out->closed_endpoints, out->n_closed_endpoints,
				   arena_printf(arena, "%s on port %d", config_profile_name(i), ports[i].number));
	}
}

enum code settings_handle(void *arg, const Pb__SettingsCheckRequest *request, struct arena *arena,
			  Pb__SettingsChecked *out, struct err *err)
{
	struct settings_task *task = arg;
	const char *text = settings_for_role(request->text, replica_is_signer(task->server->replica), arena);

	if (request->n_keys > 0 && task->saved_checksum != settings_checksum(request->text))
		return err_set(err, CODE_UNAVAILABLE, "it has not saved these settings yet");
	if (request->n_keys > 0) {
		compare(task, text, (struct strings){ request->keys, request->n_keys }, arena, out);
		return CODE_OK;
	}
	list_closed_endpoints(task, text, arena, out);
	if (request->only_parse)
		return only_parse(task, text, arena, out, err);
	if (!request->retry)
		return settings_check_text(task, HANDOVER_PROPOSAL, text, arena, out, err);
	task->must_retry = true;
	for (int64_t end_ms = clock_mono_ms() + ASK_MS; task->must_retry && clock_mono_ms() < end_ms;)
		TRY(task_sleep(POLL_MS)); /* afterwards, a reported failure is a new one */
	return CODE_OK;
}

/* --- joining --- */

/* Its first CA would put another root into the trust bundle. The node's file has the last word even here. A node
 * without an UpstreamAuthority may join, because it creates no CA (rotation_needs_upstream). */
static enum code check_same_upstream(const struct config *config, const struct join_offer *offer, struct arena *arena,
				     struct err *err)
{
	const struct settings shared = settings_split(config->settings, arena);
	const struct settings applied = settings_split(config->applied_settings, arena);
	Pb__SettingsReport *theirs;
	const char *roots;

	if (config->upstream == NULL ||
	    pb_parse(&pb__settings_report__descriptor, offer->report, arena, (void **)&theirs, NULL) != CODE_OK ||
	    theirs->upstream[0] == '\0' || !settings_have(&shared, "plugins.UpstreamAuthority"))
		return CODE_OK;
	if (settings_have(&applied, "plugins.UpstreamAuthority") &&
	    strcmp(config->upstream->name, theirs->upstream) != 0)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"%s has UpstreamAuthority \"%s\" in its own configuration file, and without it this node "
			"would add a root to the trust bundle; run `" NAME " settings import` on %s, or give this "
			"node the same plugin (docs/operate/settings.md)",
			offer->member, theirs->upstream, offer->member);
	roots = key_process_upstream_roots(config, arena);
	if (roots[0] != '\0' && theirs->upstream_roots[0] != '\0' && strcmp(roots, theirs->upstream_roots) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s has the root %s, but the upstream CA of %s has the root %s; copy the files from %s",
			       config->upstream->roots_file, roots, offer->member, theirs->upstream_roots,
			       offer->member);
	return CODE_OK;
}

static enum code consider_offer(struct settings_task *task, const struct join_offer *offer, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *text = settings_for_role(offer->settings, offer->signer, arena);
	Pb__SettingsChecked checked = PB__SETTINGS_CHECKED__INIT;
	bool is_new = strcmp(text, task->server->config->settings) != 0;

	if (is_new || text[0] != '\0')
		TRY(settings_check_text(task, HANDOVER_JOIN, text, arena, &checked, err));
	if (is_new) {
		settings_plan_restart(task, text, NULL);
		return CODE_OK;
	}
	TRY(check_same_upstream(task->server->config, offer, arena, err));
	return settings_sync_save(&task->sync, text, err);
}

enum code settings_task_accept_offer(void *arg, const struct join_offer *offer, struct err *err)
{
	struct settings_task *task = arg;

	if (consider_offer(task, offer, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "this node has not joined, and its token is still valid");
	if (task->next.file != NULL)
		return err_set(err, CODE_ABORTED, "this node must restart with the cluster's shared settings");
	return CODE_OK;
}
