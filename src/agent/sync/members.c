/* SPDX-License-Identifier: Apache-2.0 */
/* The members' API addresses, which the agent learns from News if follow_members allows it.
 *
 * The list only adds candidates. The configured addresses always stay, and a server at a learned address is verified
 * like any other. The saved list is valid only together with the configured addresses that it was learned from.
 *
 * The same file keeps the epoch of the last recovery that the agent has seen. That applies with any configuration. */
#include "agent/sync/inside.h"

#include "agent/sync/one_shot.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/gojson.h"
#include "base/gotext.h"
#include "base/host_name.h"
#include "base/json_writer.h"
#include "base/path.h"
#include "base/string_list.h"
#include "base/sum.h"
#include "base/task.h"

#include <string.h>
#include <unistd.h>

enum { LEARNED_MAX = 16 };

static bool has_address(struct strings list, const char *address)
{
	for (size_t i = 0; address != NULL && i < list.n; i++)
		if (host_same_address(list.items[i], address))
			return true;
	return false;
}

static const char *joined(struct strings list, struct arena *arena)
{
	return strings_join(arena, list.items, list.n, ",");
}

/* --- dialing --- */

static void append_new(struct strings *to, struct strings from, struct arena *arena)
{
	for (size_t i = 0; i < from.n; i++) {
		if (has_address(*to, from.items[i]))
			continue;
		ARENA_PUSH(arena, to->items, to->n, arena_strdup(arena, from.items[i]));
	}
}

/* Returns how many addresses of `out` are preferred. */
static size_t order_addresses(const struct agent *agent, const char *first, struct strings *out, struct arena *arena)
{
	struct strings configured = agent->config->agent->addresses, learned = agent->members.addresses;
	size_t n_preferred;

	*out = (struct strings){ 0 };
	if (first != NULL)
		append_new(out, (struct strings){ &first, 1 }, arena);
	else
		append_new(out, learned.n == 0 || agent->members.prefers_configured ? configured : learned, arena);
	n_preferred = out->n;
	append_new(out, learned, arena);
	append_new(out, configured, arena);
	return n_preferred;
}

struct strings members_dial_list(const struct agent *agent, struct arena *arena)
{
	struct strings all;

	order_addresses(agent, NULL, &all, arena);
	return all;
}

void members_apply(struct agent *agent, const char *first)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct strings all;
	size_t n_preferred = order_addresses(agent, first, &all, arena);

	uplink_set_addresses(agent->uplink, all, n_preferred);
	uplink_set_addresses(agent->stranger, all, n_preferred);
}

/* --- the list --- */

static bool is_usable(const char *address, bool allows_loopback)
{
	char host[HOST_NAME_MAX_BYTES];

	return enrollment_is_address(address) && strspn(host_canonical(address, host), "0.:") != strlen(host) &&
	       (allows_loopback || !host_is_loopback(address));
}

/* Returns the first address that it has skipped, or NULL. The strings of *out are borrowed. */
static const char *select_usable(struct strings given, bool allows_loopback, struct arena *arena, struct strings *out)
{
	const char *skipped = NULL;

	*out = (struct strings){ arena_alloc(arena, LEARNED_MAX * sizeof *out->items) };
	for (size_t i = 0; i < given.n; i++) {
		if (out->n < LEARNED_MAX && is_usable(given.items[i], allows_loopback))
			out->items[out->n++] = given.items[i];
		else if (skipped == NULL)
			skipped = given.items[i];
	}
	out->n = strings_sort_unique(out->items, out->n);
	return skipped;
}

static void set_addresses(struct members *members, struct strings addresses, int64_t learned_at_s)
{
	arena_free(members->arena);
	members->arena = arena_new();
	members->addresses = (struct strings){ 0 };
	append_new(&members->addresses, addresses, members->arena);
	members->learned_at_s = learned_at_s;
}

/* --- the file --- */

static enum code write_file(const struct agent *agent, struct err *err)
{
	const struct members *members = &agent->members;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF text = { 0 };

	json_write_object(&text, J_STR("configured", joined(agent->config->agent->addresses, arena)),
			  J_STRINGS("members", members->addresses.items, members->addresses.n),
			  J_BOOL("prefers_configured", members->prefers_configured),
			  J_NUM("history_id", members->history_id), J_NUM("revision", members->revision),
			  J_NUM("learned_at", members->learned_at_s),
			  J_OPT("epoch", epoch_text(&members->fence.seen, arena)));
	return file_replace(path_join(arena, agent->config->data_dir, AGENT_MEMBERS_FILE), buf_span(&text), NULL, err);
}

/* A task, so that a hung disk delays no sync. After a failure, the next News starts it again. */
static void save(void *arg)
{
	struct agent *agent = arg;
	struct members *members = &agent->members;
	enum code rc = CODE_OK;
	struct err err = { 0 };

	while (members->is_unsaved && rc == CODE_OK) {
		members->is_unsaved = false;
		rc = write_file(agent, &err);
	}
	if (rc != CODE_OK && !members->has_logged_failure)
		log_warn("Cannot save the members' addresses; the agent uses them until it restarts", MANAGER,
			 KV("error", err.text));
	members->is_unsaved = members->has_logged_failure = rc != CODE_OK;
	members->is_saving = false;
}

static void save_soon(struct agent *agent)
{
	if (agent->members.is_unsaved && !agent->members.is_saving)
		agent->members.is_saving = task_spawn(loop_self(), "save the members' addresses", save, agent) != NULL;
}

static void on_new_epoch(void *ctx)
{
	struct agent *agent = ctx;

	log_info("Learned the cluster's epoch; refusing members with an earlier one", MANAGER,
		 KV("cluster_id", agent->members.fence.seen.cluster_id),
		 KV_NUM("epoch", (int64_t)agent->members.fence.seen.number));
	agent->members.is_unsaved = true;
	save_soon(agent);
}

static bool read_number(const struct json *object, const char *name, uint64_t *out)
{
	const struct json *value = json_get(object, name);

	return value != NULL && value->kind == JSON_NUMBER && json_uint64(value, out);
}

static enum code read_file(struct agent *agent, const char *path, struct arena *arena, struct err *err)
{
	struct members *members = &agent->members;
	struct strings given = { 0 }, usable;
	uint64_t history_id, revision, learned_at_s;
	const struct json *saved, *prefers;
	struct span text;

	TRY(file_read(path, arena, &text, err));
	TRY(json_parse((const char *)text.data, text.len, arena, &saved, err));
	members->fence.seen = epoch_parse(json_text_of(saved, "epoch"));
	for (const struct json *at = json_first(saved, "members", JSON_ARRAY); at != NULL; at = at->next)
		ARENA_PUSH(arena, given.items, given.n, at->kind == JSON_STRING ? at->text : "");
	if (agent->config->agent->follow == FOLLOW_NEVER || (given.n == 0 && members->fence.seen.number != 0))
		return CODE_OK;
	if (select_usable(given, true, arena, &usable) != NULL || usable.n == 0 ||
	    !read_number(saved, "history_id", &history_id) || !read_number(saved, "revision", &revision) ||
	    !read_number(saved, "learned_at", &learned_at_s) || learned_at_s > UINT32_MAX)
		return err_set(err, CODE_DATA_LOSS, "a field is missing or invalid");
	if (strcmp(json_text_of(saved, "configured"), joined(agent->config->agent->addresses, arena)) != 0)
		return CODE_OK;
	set_addresses(members, usable, (int64_t)learned_at_s);
	prefers = json_get(saved, "prefers_configured");
	members->prefers_configured = prefers != NULL && prefers->truth;
	members->history_id = history_id;
	members->revision = revision;
	return CODE_OK;
}

void members_load(struct agent *agent)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = path_join(arena, agent->config->data_dir, AGENT_MEMBERS_FILE);
	struct err err = { 0 };

	agent->members.fence = (struct fence){ .on_change = on_new_epoch, .ctx = agent };
	uplink_set_fence(agent->uplink, &agent->members.fence);
	uplink_set_fence(agent->stranger, &agent->members.fence);
	if (access(path, F_OK) == 0 && read_file(agent, path, arena, &err) != CODE_OK)
		log_warn("Ignoring the saved addresses of the members; starting with server_address", MANAGER,
			 KV("path", path), KV("error", err.text));
	members_apply(agent, NULL);
}

/* --- learning --- */

static bool follows(const struct agent *agent, struct strings listed)
{
	const struct config_agent *config = agent->config->agent;

	if (config->follow != FOLLOW_IF_DIRECT)
		return config->follow == FOLLOW_ALWAYS;
	for (size_t i = 0; i < config->addresses.n; i++)
		if (has_address(listed, config->addresses.items[i]))
			return true;
	return agent->members.addresses.n > 0;
}

/* Revisions of different histories cannot be compared. A leaderless server may be left over from the older one. */
static bool is_outdated(const struct members *members, const Pb__News *news)
{
	if (members->addresses.n == 0)
		return false;
	return news->history_id == members->history_id ? news->revision < members->revision : news->leaderless;
}

void members_learn(struct agent *agent, const Pb__News *news, const char *target, const char *address)
{
	const struct strings listed = { news->members, news->n_members };
	struct members *members = &agent->members;
	OWN_STRUCT(arena) arena = arena_new();
	const char *text = joined(listed, arena), *skipped;
	uint64_t sum = sum_add(0, text, strlen(text));
	struct strings usable;
	bool is_indirect;

	save_soon(agent); /* after a failure */
	if (!follows(agent, listed) || is_outdated(members, news) || address == NULL)
		return;
	skipped = select_usable(listed, host_is_loopback(address), arena, &usable);
	if (skipped != NULL && sum != members->warned_sum) {
		log_warn("Skipping unusable addresses of members; check their api_advertise", MANAGER,
			 KV("address", go_quoted(arena, skipped)));
		members->warned_sum = sum;
	}
	if (usable.n == 0)
		return;
	/* Behind NAT or a firewall, each attempt at a member's own address would end in a timeout. */
	is_indirect = has_address(agent->config->agent->addresses, target) && !has_address(usable, target) &&
		      !has_address(usable, address);
	members->is_unsaved |= is_indirect != members->prefers_configured || news->history_id != members->history_id;
	members->prefers_configured = is_indirect;
	members->history_id = news->history_id;
	members->revision = news->revision;
	if (strcmp(joined(usable, arena), joined(members->addresses, arena)) != 0) {
		set_addresses(members, usable, clock_wall_s());
		members->is_unsaved = true;
		log_info("Learned the members' addresses", MANAGER, KV("addresses", joined(usable, arena)));
	}
	save_soon(agent);
}
