/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_CONTEXT_H
#define CLI_CONTEXT_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "ca/login_keys.h"
#include "config/config.h"
#include "grpc/epoch.h"

/* A context is the client's half of a login: one file in ~/.config/trefoil/contexts that only its owner can read. The
 * file `current` beside that directory names the context that commands use by default. Each file is replaced
 * atomically, and changes are serialized by a lock on the directory. */

#define CONTEXT_LOCAL "local" /* in place of a context's name: the socket of this machine */
enum { CONTEXT_ADDRESSES_MAX = 32 };

struct context {
	const char *name;
	const char *trust_domain, *login_id, *login_name;
	const char *role;         /* of the login; "" or NULL: full admin rights */
	int64_t expires_at;       /* Unix seconds; 0 until the token is redeemed */
	struct strings addresses; /* at least one; the one that answered last is first */
	bool fixed_addresses;     /* the members' addresses do not replace them */
	struct span key_pem;      /* the client key */
	uint8_t proof_key[LOGIN_KEY_LEN];
	struct epoch epoch; /* of the last recovery that a command has seen */
};

/* By this machine's clock, and by the server's rule: the second `expires_at` is the first one without the login. */
bool context_has_expired(const struct context *context);

/* A login's role for a table. No role can have the name that stands for full admin rights. */
const char *login_role_cell(const char *role);

const char *context_path(const char *name, struct arena *arena);
/* Decodes the text of a context's file, but does not set the name. INVALID_ARGUMENT. */
enum code context_parse(struct span text, struct arena *arena, struct context *out, struct err *err);
/* NOT_FOUND if there is no such context. */
enum code context_read(const char *name, struct arena *arena, struct context *out, struct err *err);
enum code context_write(const struct context *context, struct err *err);
/* Stores new addresses, unless the file has been deleted or has another login by now. A failure is ignored. */
void context_update_addresses(const struct context *context, struct strings addresses);
/* The same for the epoch. Other commands may store one at any time, so each connection reads it again. */
void context_update_epoch(const char *name, const char *login_id, const struct epoch *epoch);
struct epoch context_stored_epoch(const char *name, const char *login_id);
/* Also unsets the current context if it is this one. */
enum code context_delete(const char *name, struct err *err);

/* Sorted. Names that begin with a dot belong to unfinished logins, and are left out. */
struct strings context_names(struct arena *arena);

const char *context_current(struct arena *arena); /* CONTEXT_LOCAL if none is set */
enum code context_set_current(const char *name, struct err *err);

#endif
