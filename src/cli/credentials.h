/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_CREDENTIALS_H
#define CLI_CREDENTIALS_H

#include "access.pb-c.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/context.h"

#define CLI_EXCHANGE_VARIABLE "TREFOIL_EXCHANGE_URL"

/* What a command presents to a server over TCP, and how it verifies the server: an X509-SVID from files, an agent or
 * the token exchange, or a login. */
struct credentials {
	struct client_options options;
	const struct context *context; /* NULL: an SVID */
	const uint8_t *token_key;      /* set while the login is only a token: see login_hello */
	const char *spiffe_id;
	const char *svid_path, *bundle_path; /* NULL unless the SVID is from files */
	EVP_PKEY *key;
	struct own_svid *svid; /* from an agent */
	bool exchanged;
};

/* Sets out->key, and the chain and roots in out->options. Only the server's program has one: it needs libcurl. */
typedef enum code credentials_exchange_fn(int64_t timeout_ms, struct arena *arena, struct credentials *out,
					  struct err *err);
extern credentials_exchange_fn *credentials_exchange;
bool credentials_use_exchange(const struct cli_flags *flags);
const char *env_text(const char *name); /* empty if the variable is not set */

/* Whether the flags or the environment name an SVID. */
bool credentials_name_svid(const struct cli_flags *flags);

/* `out` must be zeroed, and needs credentials_done even after a failure. INVALID_ARGUMENT for flags that do not fit
 * together, and for files that cannot be used. */
enum code credentials_of_svid(const struct cli_flags *flags, struct arena *arena, struct credentials *out,
			      struct err *err);
enum code credentials_of_context(const struct context *context, struct arena *arena, struct credentials *out,
				 struct err *err);
void credentials_done(struct credentials *credentials);

/* Connects to HOST:PORT, from any thread. For a login, *facts is what the server says about it; otherwise NULL.
 * PERMISSION_DENIED: this address will not accept the credentials. UNAUTHENTICATED: the login is no longer valid. */
enum code credentials_connect(const struct credentials *credentials, const char *address, int64_t timeout_ms,
			      struct arena *arena, const Pb__LoginFacts **facts, struct client **out, struct err *err);

#endif
