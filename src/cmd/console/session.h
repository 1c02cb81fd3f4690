/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_SESSION_H
#define CMD_CONSOLE_SESSION_H

#include "cli/cli.h"
#include "cluster.pb-c.h"
#include "cmd/caller_roles.h"

/* The console's connections. Each thread has its own session, and all sessions call the same server. Only a request for
 * the status leads to another server, so a slow listing never moves the live view. */
struct servers;

/* Takes the addresses and the credentials of a command that has made a call. The result lives in cli->arena. */
struct servers *servers_new(struct cli *cli);
/* Adds the members' addresses, unless the operator has chosen the addresses. */
void servers_learn(struct servers *servers, const Pb__ClusterStatus *status);
void servers_choose_next(struct servers *servers);
void servers_choose(struct servers *servers, const char *address); /* a result of servers_alternative */
void servers_set_quorum(struct servers *servers, bool has_quorum); /* of the chosen server */
/* The other addresses, while the chosen server has no quorum. NULL: there are no more. */
const char *servers_alternative(struct servers *servers, size_t index);
size_t servers_count(struct servers *servers); /* 0: the console uses the socket */

/* Copies the caller's roles. The console then avoids the calls that a server would deny, and log each time. */
void servers_set_roles(struct servers *servers, const struct roles *roles);
/* PERMISSION_DENIED, with a text for the page, unless the roles have one of the permissions. 0 needs none. */
enum code servers_check_permission(struct servers *servers, unsigned permissions, struct err *err);
bool servers_has_roles(struct servers *servers);
/* Changes with the caller's roles or login, and with servers_doubt_access. Older data and connections are invalid. */
uint64_t servers_access_version(struct servers *servers);
void servers_doubt_access(struct servers *servers); /* after a server has refused the caller */
/* Notices a logout or another login under the same name, which an open connection would outlast. */
void servers_check_login(struct servers *servers, struct arena *arena);

enum { DECLINED_MAX = 2 };

struct session {
	struct cli cli; /* for cli_call; the owner sets its arena */
	struct servers *servers;
	const struct console *console; /* of a feed, which may read other feeds */
	int64_t timeout_ms;
	int64_t work_ms;                    /* the sum of the calls' durations, without long waits */
	const char *only_address;           /* NULL: calls go to the chosen server */
	const char *declined[DECLINED_MAX]; /* methods whose calls fail immediately, or NULL */
	const char *address;                /* of `client`; NULL: the socket */
	struct arena *arena;                /* of `reach` */
	struct reach *reach;
	struct client *client;
	uint64_t access_version; /* of `client` */
};

void session_init(struct session *session, struct servers *servers, int64_t timeout_ms);
void session_disconnect(struct session *session);

#endif
