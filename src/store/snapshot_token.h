/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SNAPSHOT_TOKEN_H
#define STORE_SNAPSHOT_TOKEN_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "store/db.h"

/* The agent of a join token has the token in its id, and entries name that id before it has attested: parent, or the
 * selector of an alias. Who reads a snapshot could attest with it. So there the token's digest stands in its place, as
 * long as nobody has used the token; and a running cluster, which knows the token, puts it back. */

/* The entry as a snapshot may hold it; *out is `entry` itself if it names no unused token of `db`. */
enum code snapshot_hide_token(struct db *db, struct span entry, struct arena *arena, struct span *out, struct err *err);
/* The same for a text, such as the ID of an agent. */
enum code snapshot_hide_token_in(struct db *db, const char *text, struct arena *arena, const char **out,
				 struct err *err);

/* The tokens that `db` can tell by their digests: of its agents, and of entries for those that are yet to come. */
struct known_tokens;
enum code known_tokens_read(struct db *db, struct arena *arena, struct known_tokens **out, struct err *err);
/* The same without a database. */
struct known_tokens *known_tokens_new(struct arena *arena);
void known_tokens_add_agent(struct known_tokens *known, const char *id);
void known_tokens_add_entry(struct known_tokens *known, struct span entry);

bool snapshot_may_hide_in(const char *text);
bool snapshot_hides_token(struct span entry);
struct span snapshot_show_token(const struct known_tokens *known, struct span entry, struct arena *arena);

#endif
