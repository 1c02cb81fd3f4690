/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_PKCS11_TOKEN_H
#define AUTHORITY_PKCS11_TOKEN_H

#include "authority/pkcs11_settings.h"
#include "base/err.h"

/* The connection to a PKCS #11 token: a pool of logged-in sessions, which is rebuilt after the token has lost them.
 * Thread-safe. Except for pkcs11_token_new, the functions can block for any length of time, so they run on the threads
 * of pkcs11_workers.h. */
struct pkcs11_token;
struct pkcs11_session; /* pkcs11_session.h */

struct pkcs11_token *pkcs11_token_new(const struct pkcs11_settings *settings);
/* Loads the module, finds the token and logs in. Call it once, before pkcs11_token_run. */
enum code pkcs11_token_connect(struct pkcs11_token *token, struct err *err);
/* Finalizes the module. No other thread may be using the token. */
void pkcs11_token_free(struct pkcs11_token *token);

/* Calls `operation` with a session that no other thread uses. If it returns UNAVAILABLE, the token is reconnected
 * and the operation is called once more, so it must be safe to repeat. */
typedef enum code pkcs11_operation(struct pkcs11_session *session, void *args, struct err *err);
enum code pkcs11_token_run(struct pkcs11_token *token, pkcs11_operation *operation, void *args, struct err *err);

#endif
