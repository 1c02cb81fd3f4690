/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_LOGIN_H
#define STORE_LOGIN_H

#include "command.pb-c.h"
#include "store/view.h"

/* The logins of remote administrators (docs/design/logins.md). Snapshot files omit them, so that a restore cannot bring
 * back a revoked one. */

enum { LIMIT_LOGINS = 10000, LIMIT_LOGIN_DAYS = 366, LIMIT_LOGIN_TOKEN_DAYS = 7 };

enum code view_login(struct view *view, const char *id, struct arena *arena, Pb__Login **out,
		     struct err *err); /* *out is NULL if there is none */
enum code view_logins(struct view *view, struct arena *arena, Pb__Login ***out, size_t *n, struct err *err);

bool login_has_ended(const Pb__Login *login, int64_t now_s);   /* revoked or expired, also as an unused token */
bool login_matches(const Pb__Login *login, const char *which); /* its ID or its name; "" matches all */

/* Whether the login gives rights. `login` may be NULL. UNAUTHENTICATED, with the cause and the remedy. */
enum code login_check(const Pb__Login *login, int64_t now_s, struct err *err);
/* Whether the client with this key may redeem the token, for the first time or again. The same errors. */
enum code login_check_redeem(const Pb__Login *login, struct span key_hash, int64_t now_s, struct err *err);

/* A login's name as a caller, in logs and commands: "login:NAME/ID". */
const char *login_caller(const Pb__Login *login, struct arena *arena);
const char *login_id_of_caller(const char *caller); /* NULL if the caller is not a login */

#endif
