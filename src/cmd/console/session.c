/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/console/session.h"

#include "base/clock.h"
#include "base/token_text.h"
#include "cli/context.h"
#include "cli/reach.h"
#include "grpc/metadata.h"
#include "proto/pb.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ADDRESSES_MAX = 128, CONNECT_MS = 3000, LOGIN_ID_MAX = 64 };
/* A call that takes longer has waited for a leader or for a member, which is no load for the server. */
enum { CALL_WORK_MAX_MS = 250 };

struct servers {
	struct cli_flags flags;
	bool has_login, learns;
	atomic_bool lacks_quorum, has_roles;
	pthread_mutex_t lock; /* for the following fields */
	struct arena *arena;
	const char *addresses[ADDRESSES_MAX];
	size_t n, chosen;
	struct buf roles, roles_text; /* `roles` is encoded, and empty for an administrator */
	unsigned permissions;
	_Atomic uint64_t access_version;
	char login_id[LOGIN_ID_MAX]; /* only servers_check_login uses it */
};

/* --- servers --- */

struct servers *servers_new(struct cli *cli)
{
	struct servers *servers = arena_zalloc(cli->arena, sizeof *servers);
	const struct context *context = reach_context(cli->reach);
	const char *listed = getenv(CLI_SERVERS_VARIABLE), *address;

	pthread_mutex_init(&servers->lock, NULL);
	servers->arena = cli->arena;
	while (servers->n < ADDRESSES_MAX && (address = reach_server(cli->reach, servers->n)) != NULL)
		servers->addresses[servers->n++] = address;
	servers->has_login = context != NULL;
	servers->learns = context != NULL && !context->fixed_addresses && cli->flags->servers[0] == '\0' &&
			  (listed == NULL || listed[0] == '\0');
	/* A later `context use` must not move the console to another cluster. */
	servers->flags = *cli->flags;
	if (context != NULL) {
		servers->flags.context = context->name;
		snprintf(servers->login_id, sizeof servers->login_id, "%s", context->login_id);
	} else if (servers->n == 0) {
		servers->flags.context = CONTEXT_LOCAL;
		servers->flags.instance = "";
		servers->flags.socket_path = reach_socket(cli->reach);
	}
	return servers;
}

static void add_address(struct servers *servers, const char *address)
{
	pthread_mutex_lock(&servers->lock);
	if (servers->learns && servers->n < ADDRESSES_MAX && token_is_address(address) &&
	    !strings_have(&(struct strings){ servers->addresses, servers->n }, address))
		servers->addresses[servers->n++] = arena_strdup(servers->arena, address);
	pthread_mutex_unlock(&servers->lock);
}

void servers_learn(struct servers *servers, const Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_members; i++)
		if (status->members[i]->voter)
			add_address(servers, status->members[i]->api_address);
}

void servers_choose_next(struct servers *servers)
{
	pthread_mutex_lock(&servers->lock);
	if (servers->n > 0)
		servers->chosen = (servers->chosen + 1) % servers->n;
	pthread_mutex_unlock(&servers->lock);
}

void servers_choose(struct servers *servers, const char *address)
{
	pthread_mutex_lock(&servers->lock);
	for (size_t i = 0; i < servers->n; i++)
		if (servers->addresses[i] == address)
			servers->chosen = i;
	pthread_mutex_unlock(&servers->lock);
	servers->lacks_quorum = false;
}

void servers_set_quorum(struct servers *servers, bool has_quorum)
{
	servers->lacks_quorum = !has_quorum;
}

const char *servers_alternative(struct servers *servers, size_t index)
{
	const char *address = NULL;

	pthread_mutex_lock(&servers->lock);
	if (servers->lacks_quorum && index + 1 < servers->n)
		address = servers->addresses[(servers->chosen + 1 + index) % servers->n];
	pthread_mutex_unlock(&servers->lock);
	return address;
}

size_t servers_count(struct servers *servers)
{
	size_t n;

	pthread_mutex_lock(&servers->lock);
	n = servers->n;
	pthread_mutex_unlock(&servers->lock);
	return n;
}

void servers_set_roles(struct servers *servers, const struct roles *roles)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF encoded = { 0 };
	unsigned permissions = 0;

	for (size_t i = 0; roles != NULL && i < roles->n; i++) {
		pb_encode(roles->items[i], &encoded);
		permissions |= role_permissions(roles->items[i]);
	}
	pthread_mutex_lock(&servers->lock);
	if (encoded.len != servers->roles.len ||
	    (encoded.len > 0 && memcmp(encoded.data, servers->roles.data, encoded.len) != 0)) {
		servers->roles.len = servers->roles_text.len = 0;
		if (roles != NULL) {
			buf_append(&servers->roles, encoded.data, encoded.len);
			buf_printf(&servers->roles_text, "%s %s", caller_roles_text(roles, arena),
				   cli_plural(roles->n, "lacks", "lack"));
		}
		servers->permissions = permissions;
		servers->has_roles = roles != NULL;
		servers->access_version++;
	}
	pthread_mutex_unlock(&servers->lock);
}

enum code servers_check_permission(struct servers *servers, unsigned permissions, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	enum code rc = CODE_OK;

	pthread_mutex_lock(&servers->lock);
	if (permissions != 0 && servers->roles.len > 0 && (servers->permissions & permissions) == 0)
		rc = err_set(err, CODE_PERMISSION_DENIED, "%s the permission %s", buf_text(&servers->roles_text),
			     permissions_text(permissions, arena));
	pthread_mutex_unlock(&servers->lock);
	return rc;
}

bool servers_has_roles(struct servers *servers)
{
	return servers->has_roles;
}

uint64_t servers_access_version(struct servers *servers)
{
	return servers->access_version;
}

void servers_doubt_access(struct servers *servers)
{
	servers->access_version++;
}

void servers_check_login(struct servers *servers, struct arena *arena)
{
	struct context now;

	if (!servers->has_login)
		return;
	if (context_read(servers->flags.context, arena, &now, &(struct err){ 0 }) != CODE_OK)
		now.login_id = "";
	if (strncmp(servers->login_id, now.login_id, LOGIN_ID_MAX - 1) != 0)
		servers_doubt_access(servers);
	snprintf(servers->login_id, sizeof servers->login_id, "%s", now.login_id);
}

static const char *chosen_address(struct servers *servers)
{
	const char *address;

	pthread_mutex_lock(&servers->lock);
	address = servers->addresses[servers->chosen];
	pthread_mutex_unlock(&servers->lock);
	return address;
}

/* --- sessions --- */

void session_disconnect(struct session *session)
{
	client_close(TAKE(session->client));
	reach_free(TAKE(session->reach));
	arena_free(TAKE(session->arena));
}

/* Each connection reads the credentials again, so the console follows a renewed SVID, a new login, and the addresses
 * that other commands have stored in the context. */
static enum code open_connection(struct session *session, const char *address, struct err *err)
{
	enum code rc;

	session_disconnect(session);
	session->arena = arena_new();
	session->address = address;
	session->access_version = session->servers->access_version;
	rc = reach_new(&session->servers->flags, session->arena, &session->reach, err);
	/* `logout` has deleted the context, or the SVID is no longer valid. An agent that is down proves nothing. */
	if (rc != CODE_OK && rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED)
		rc = err->code = CODE_UNAUTHENTICATED;
	TRY(rc);
	for (size_t i = 0; reach_server(session->reach, i) != NULL; i++)
		add_address(session->servers, reach_server(session->reach, i));
	return reach_connect(session->reach, address, CONNECT_MS, &session->client, err);
}

static enum code attempt(struct session *session, const char *address, struct rpc rpc, struct err *err)
{
	const struct cli *cli = &session->cli;
	int64_t began_ms, took_ms;
	enum code rc;

	if (session->client == NULL || session->address != address ||
	    session->access_version != session->servers->access_version)
		TRY(open_connection(session, address, err));
	client_metadata(session->client, METADATA_NODE, cli->node);
	client_timeout(session->client, session->timeout_ms);
	began_ms = clock_mono_ms();
	rc = client_rpc(session->client, rpc, cli_replies(cli), err);
	took_ms = clock_mono_ms() - began_ms;
	session->work_ms += took_ms < CALL_WORK_MAX_MS ? took_ms : CALL_WORK_MAX_MS;
	if (rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED || rc == CODE_UNAUTHENTICATED ||
	    rc == CODE_PERMISSION_DENIED)
		session_disconnect(session);
	if (rc == CODE_DEADLINE_EXCEEDED)
		return err_set(err, rc, "%s did not answer within %d s", address != NULL ? address : "the server",
			       (int)(session->timeout_ms / 1000));
	return rc;
}

static bool is_declined(const struct session *session, const char *method)
{
	for (size_t i = 0; i < DECLINED_MAX; i++)
		if (session->declined[i] != NULL && strcmp(session->declined[i], method) == 0)
			return true;
	return false;
}

static enum code call(struct cli *cli, struct rpc rpc, struct err *err)
{
	struct session *session = (struct session *)cli;
	const char *first = chosen_address(session->servers), *second;
	enum code rc;

	if (is_declined(session, strrchr(rpc.method, '/') + 1))
		return err_set(err, CODE_CANCELLED, "this session does not call %s", rpc.method);
	if (session->only_address != NULL)
		return attempt(session, session->only_address, rpc, err);
	rc = attempt(session, first, rpc, err);
	second = chosen_address(session->servers);
	/* Another session may have found a working server meanwhile. */
	if (second == first || (rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED))
		return rc;
	return attempt(session, second, rpc, err);
}

void session_init(struct session *session, struct servers *servers, int64_t timeout_ms)
{
	*session = (struct session){
		.cli = { .flags = &servers->flags, .call = call },
		.servers = servers,
		.timeout_ms = timeout_ms,
	};
}
