/* SPDX-License-Identifier: Apache-2.0 */
/* The lines of a call in the log, and its records in the audit log, with the fields that SPIRE gives them
 * (spire-api.md 4.0, spire-operation.md 7.4). */
#include "api/call/call.h"

#include "base/log_queue.h"
#include "base/rand.h"
#include "grpc/metadata.h"
#include "server/server.h"
#include "store/role.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FIELDS_MAX = 96, VALUE_MAX = 2048 };

const char *route_service(const struct route *route)
{
	static const char *const prefixes[] = { "spire.api.server.logger.v1.", "spire.api.server.", "grpc.health.v1.",
						NAME "." };

	for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++)
		if (strncmp(route->service, prefixes[i], strlen(prefixes[i])) == 0)
			return route->service + strlen(prefixes[i]);
	return route->service;
}

/* The name is built on first use and never freed. */
const char *route_metric(const struct route *route)
{
	char words[128], name[2 * sizeof words + sizeof "rpc."], *none = NULL, *copy;

	if (route->metrics->name != NULL)
		return route->metrics->name;
	snprintf(words, sizeof words, "%s.%s", route_service(route), route->method);
	strcpy(name, "rpc");
	for (char *rest = words; rest != NULL;)
		metric_snake_case(strsep(&rest, "."), stpcpy(name + strlen(name), "."));
	copy = xstrdup(name);
	if (!atomic_compare_exchange_strong(&route->metrics->name, &none, copy))
		free(copy);
	return route->metrics->name;
}

struct pairs pairs_new(struct call *call, size_t max)
{
	return (struct pairs){ arena_zalloc(call->arena, (max + 1) * sizeof(struct log_pair)), .max = max };
}

void pairs_add(struct pairs *pairs, struct log_pair pair)
{
	if (pairs->n < pairs->max)
		pairs->items[pairs->n++] = pair;
}

static void add_all(struct pairs *pairs, const struct log_pair *more)
{
	for (; more != NULL && more->kind != LOG_KIND_END; more++)
		pairs_add(pairs, *more);
}

static const char *class_name(enum who as)
{
	switch (as) {
	case WHO_ANY:
		return "nobody";
	case WHO_LOCAL:
		return "local";
	case WHO_ADMIN:
		return "admin";
	case WHO_DOWNSTREAM:
		return "downstream";
	case WHO_AGENT:
		return "agent";
	case WHO_OPERATOR:
		return "operator";
	case WHO_ROLE:
		return "role";
	}
	return NULL; /* not authorized (yet): the field is left out */
}

static const char *request_id(struct call *call)
{
	char id[37];

	if (call->request_id == NULL || call->request_id[0] == '\0') {
		rand_uuid4(id);
		call->request_id = arena_strdup(call->arena, id);
	}
	return call->request_id;
}

/* The names of the caller's roles that have a permission for the call. */
static const char *role_names(struct call *call)
{
	const struct roles *roles = call->caller->roles;
	OWN_BUF names = { 0 };

	for (size_t i = 0; i < roles->n && names.len < VALUE_MAX; i++)
		if (role_permissions(roles->items[i]) & call->route->permissions)
			buf_printf(&names, "%s%s", names.len > 0 ? "," : "", roles->items[i]->name);
	return arena_strdup(call->arena, buf_text(&names));
}

/* What every line of a call has. */
static void add_common(struct pairs *pairs, struct call *call)
{
	const struct caller *caller = call->caller;
	const char *as = class_name(caller->as);

	PAIR(pairs, KV("authorized_as", as));
	PAIR(pairs, KV("authorized_via", as != NULL ? caller->via : NULL));
	if (caller->as == WHO_ROLE)
		PAIR(pairs, KV("caller_roles", role_names(call)));
	if (!caller->local) {
		PAIR(pairs, KV("caller_addr", caller->address));
		PAIR(pairs, KV("caller_id", caller->id));
	}
	if (call->route != NULL) {
		PAIR(pairs, KV("method", call->route->method));
		PAIR(pairs, KV("service", route_service(call->route)));
	}
	PAIR(pairs, KV("request_id", request_id(call)));
	PAIR(pairs, KV("subsystem_name", "api"));
}

/* Limits the lines about failures of all callers, and the lines about successes of agents and downstream servers. */
static bool is_within_quota(const struct caller *caller, enum log_level level)
{
	bool is_admin = caller->local || (caller->as & (WHO_ADMIN | WHO_OPERATOR)) != 0;

	if (level > ((caller->as & (WHO_AGENT | WHO_DOWNSTREAM)) != 0 ? LOG_INFO : LOG_WARN))
		return true;
	if (caller->local)
		return quota_may_log(QUOTA_LOCAL, "", is_admin);
	return quota_may_log(caller->id != NULL ? QUOTA_KNOWN : QUOTA_ANONYMOUS, caller->id ?: caller->ip, is_admin);
}

/* A value can come from the request, and be megabytes long. */
static void shorten(struct call *call, struct log_pair *pair)
{
	int len = VALUE_MAX;

	if (pair->kind != LOG_KIND_TEXT || pair->text == NULL || strnlen(pair->text, VALUE_MAX + 1) <= VALUE_MAX)
		return;
	while (len > 0 && (pair->text[len] & 0xc0) == 0x80) /* inside a UTF-8 character */
		len--;
	pair->text = arena_printf(call->arena, "%.*s...", len, pair->text);
}

void call_log(struct call *call, enum log_level level, const char *msg, const struct log_pair *pairs)
{
	struct pairs all = { .items = (struct log_pair[FIELDS_MAX + 1]){ { 0 } }, .max = FIELDS_MAX };

	if (!log_enabled(level) || !is_within_quota(call->caller, level))
		return;
	add_common(&all, call);
	add_all(&all, call->fields);
	add_all(&all, pairs);
	for (size_t i = 0; i < all.n; i++)
		shorten(call, &all.items[i]);
	log_write(level, msg, all.items);
}

/* --- the audit log --- */

bool call_audits(const struct call *call)
{
	return call->server->config->audit_log_enabled; /* whatever the level: who sets it could hide by it */
}

static void record(struct call *call, enum code code, const char *text, const struct log_pair *pairs)
{
	struct pairs all = { .items = (struct log_pair[FIELDS_MAX + 1]){ { 0 } }, .max = FIELDS_MAX };

	add_common(&all, call);
	if (call->caller->local) {
		PAIR(&all, KV_NUM("caller_uid", call->caller->uid));
		PAIR(&all, KV_NUM("caller_gid", call->caller->gid));
		PAIR(&all, KV("caller_path", call->caller->program));
	}
	if (call->server->config->audit_log_chain)
		PAIR(&all, KV("state_revision", header_find(call->trailers, TRAILER_REVISION)));
	PAIR(&all, KV("type", "audit"));
	PAIR(&all, KV("status", code == CODE_OK ? "success" : "error"));
	if (code != CODE_OK) {
		PAIR(&all, KV_CODE("status_code", code));
		PAIR(&all, KV("status_message", text));
	}
	add_all(&all, pairs);
	log_record(RECORD_CALL, all.items);
}

void call_audit_add(struct call *call, const struct log_pair *pairs)
{
	struct log_pair *all;
	size_t n = 0;

	if (!call_audits(call))
		return;
	while (pairs[n].kind != LOG_KIND_END)
		n++;
	all = arena_zalloc(call->arena, (call->n_audit + n + 1) * sizeof *all);
	if (call->n_audit > 0)
		memcpy(all, call->audit, call->n_audit * sizeof *all);
	for (size_t i = 0; i < n; i++) {
		struct log_pair *pair = &all[call->n_audit + i];

		*pair = pairs[i];
		pair->key = arena_strdup(call->arena, pair->key);
		if (pair->text != NULL)
			pair->text = arena_strdup(call->arena, pair->text);
	}
	call->audit = all;
	call->n_audit += n;
}

void call_audit_item(struct call *call, enum code code, const char *text, const struct log_pair *pairs)
{
	if (call_audits(call))
		record(call, code, text, pairs);
}

/* The renewals and signatures within a Sync have their own records (dispatch_part). */
static bool is_excluded_sync(const struct call *call)
{
	static const char *methods[] = { "GetBundle", "GetFederatedBundle", "GetAuthorizedEntries",
					 "SyncAuthorizedEntries", "Sync" };

	return call->server->config->audit_log_exclude_agent_sync &&
	       strings_have(&(struct strings){ methods, sizeof methods / sizeof *methods }, call->route->method);
}

void call_audit(struct call *call, enum code code)
{
	if (call_audits(call) && (code != CODE_OK || (call->route->audit && !is_excluded_sync(call))))
		record(call, code, call->err->text, call->audit);
}

/* A batch has a record for each item. Calls such as the health check have one only if they fail, and do not wait. */
void call_audit_await(struct call *call)
{
	if (call_audits(call) && (call->route->audit || strncmp(call->route->method, "Batch", strlen("Batch")) == 0))
		log_await_records(call->deadline_ms);
}
