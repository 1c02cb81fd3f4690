/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_AUTH_LOGIN_H
#define API_AUTH_AUTH_LOGIN_H

#include "api/auth/auth.h"

/* Callers with a login (docs/design/logins.md). The TLS handshake proves that the caller has the login's key, and each
 * call checks that the login has not ended. */

/* The part of auth_verify_client for a certificate that names the login `id`. */
enum code auth_login_identify(struct api_loop *api, const char *id, X509 *leaf, struct arena *arena,
			      struct auth_peer *out, struct err *err);

bool auth_is_login(const struct caller *caller);

/* UNAUTHENTICATED with the cause if the caller's login is no longer valid. No view may be open. Sets *has_role
 * unless the login has full rights. */
enum code auth_login_check(struct call *call, bool *has_role);

/* The time by which logins expire. After a clock jump it is the earlier of the two times (V13). */
int64_t auth_login_now_s(const struct server *server);

#endif
