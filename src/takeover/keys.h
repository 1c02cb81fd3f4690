/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TAKEOVER_KEYS_H
#define TAKEOVER_KEYS_H

#include "ca/key_cipher.h"
#include "ca/key_manager.h"
#include "command.pb-c.h"
#include "config/config.h"

/* The keys that the configuration leads to; of a KeyManager that is a program their public halves. */
struct keys {
	struct key_table spires; /* what a SPIRE server finds */
	struct key_table ours;   /* made by `-publish` */
	const char *place;       /* of `spires`, for people */
	struct key_cipher cipher; /* of the configuration */
};
/* `file`: SPIRE's are in that one, whatever the configuration says; NULL: no. */
enum code keys_read(const struct config *config, const char *file, struct arena *arena, struct keys *out, struct err *err);
void keys_done(struct keys *keys);
#define OWN_KEYS __attribute__((cleanup(keys_done))) struct keys

/* Under the id of its slot. */
bool keys_have_ca(const struct key_table *table, const Pb__Journal__X509Authority *ca);
bool keys_have_jwt(const struct key_table *table, const Pb__Journal__JWTAuthority *jwt);

/* The KeyManager of the configuration has these from now on. What its file held is kept in FILE.spire, or FILE.spire.2
 * and so on. With an encryption key, each file that is written is encrypted. */
enum code keys_install(const struct config *config, const struct key_table *table, struct err *err);
/* The same with keys->spires for a SPIRE server, which cannot read an encrypted file. Only the copy is encrypted. */
enum code keys_install_for_spire(const struct config *config, const struct keys *keys, struct err *err);

/* For the way back: `spires` gets what the journal signs with, from wherever KeyManager "disk" has put it. *changed: it lacked some. */
enum code keys_gather(const struct config *config, const char *node, const Pb__Journal *journal, struct keys *keys, bool *changed,
		      struct err *err);

/* `use` runs in a task, as calls of plugins have to; `manager` is NULL unless it is a program. */
typedef enum code keys_use_fn(void *ctx, struct key_manager *manager, struct err *err);
enum code keys_with_manager(const struct config *config, keys_use_fn *use, void *ctx, struct err *err);

#endif
