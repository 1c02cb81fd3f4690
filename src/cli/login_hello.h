/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_LOGIN_HELLO_H
#define CLI_LOGIN_HELLO_H

#include "access.pb-c.h"
#include "cli/client.h"
#include "cli/context.h"

/* How a login authenticates a server without knowing any CA. Before each connection, the client asks for the current
 * trust bundle on an unverified connection, and the server proves the answer with the login's proof key. The client
 * then connects again, and verifies the server's SVID with that bundle. */

/* Asks the server at options->tcp, and sets the roots in `options`, which live in the arena. `token_key` is the proof
 * key of the login's token, or NULL to use that of the login.
 *
 * PERMISSION_DENIED: the server does not know the login, or cannot prove that it does; another address may.
 * UNAUTHENTICATED: the login has expired or was revoked. Both texts have the cause and the remedy. */
enum code login_hello(const struct context *context, const uint8_t *token_key, struct client_options *options,
		      struct arena *arena, const Pb__LoginFacts **out, struct err *err);

#endif
