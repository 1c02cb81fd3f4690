/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_KEY_MANAGER_H
#define CA_KEY_MANAGER_H

#include "base/err.h"
#include "ca/key.h"

/* A KeyManager: where this node's keys are, by id ("x509-CA-A", "JWT-Signer-B"; spire-operation.md 3.1). One per process; any thread
 * may use it. Each is a plugin in a file of its own, authority/keys_*.c, whose check (config/plugin.h) sets config->key_manager.
 *
 * Where a function waits it does so by task_wait if it is in a task: no view may be open, and all else on the loop goes on. Texts of
 * errors are for callers and for the log. */

/* What the state knows of a node's keys: by id, the newest first. */
struct key_claim {
	const char *id;
	EVP_PKEY *public_key;
	const uint8_t *key_id; /* replaces `public_key` in the key process, which parses no key from the server */
};
bool key_claim_matches(const struct key_claim *claim, EVP_PKEY *key);

#define KEY_NEXT_SUFFIX ".new"         /* of a local KeyManager's key between `prepare` and `noted` */
#define KEY_ACME_PREFIX "bundle-acme-" /* of the keys that no journal notes */

struct key_table;      /* ca/keyfile.h */
struct key_encryption; /* ca/key_cipher.h */

struct key_manager {
	const struct key_manager_ops *ops;
};

struct key_manager_ops {
	/* Once, before any other: `known` are the keys of this node that the state knows. After OK the manager has at hand what `get`
	 * answers. Waits. NULL: there is nothing to do. */
	enum code (*claim)(struct key_manager *manager, const char *node, const struct key_claim *known, size_t n,
			   struct err *err);
	/* Replaces the common rule of authority/missing_keys.h with a stricter one. OK: the server may replace these
	 * unexpired authorities, whose keys are missing. After an error it exits. May be NULL. */
	enum code (*allow_missing)(struct key_manager *manager, const char *const *authority_ids, size_t n,
				   struct err *err);
	/* At once, also while the place where the keys are is not in reach. NOT_FOUND: there is none of that id. */
	enum code (*get)(struct key_manager *manager, const char *id, struct key **out, struct err *err);
	/* The same as a SPIRE server would be answered there. NULL: it keeps no private keys for one. */
	enum code (*get_spires)(struct key_manager *manager, const char *id, struct key **out, struct err *err);
	/* A new key, for which the state has yet to note that `id` is this one. Waits. */
	enum code (*prepare)(struct key_manager *manager, const char *id, enum key_type type, struct key **out,
			     struct err *err);
	/* It has. A manager that can keeps the former key of that id until now, and `get` answers it: whenever the process ends, the key that
	 * the state says is there. Waits. NULL: `prepare` has replaced it. */
	enum code (*noted)(struct key_manager *manager, const char *id, struct err *err);
	/* For a backup: copies the private keys that this process has, without waiting. Before `claim` has succeeded,
	 * the table is empty. NULL: this manager's keys are not backed up. */
	void (*copy_keys)(struct key_manager *manager, struct key_table *out);
	/* Writes a deleted key file again, and then sets *restored. DATA_LOSS: the next start would not find the keys.
	 * Waits. NULL: it has no such file. */
	enum code (*check_stored)(struct key_manager *manager, bool *restored, struct err *err);
	/* With `keeps_private`: finds or creates a key for ACME and TLS. Waits. NULL: it stores no such keys. */
	enum code (*acme_key)(const char *id, EVP_PKEY **out, struct err *err);
	void (*close)(struct key_manager *manager); /* when all loops have ended, and all keys are gone; may be NULL */
	bool keeps_private; /* private keys never leave it: it is of no use for TLS, which does not wait for signatures */
};

enum code key_manager_claim(struct key_manager *manager, const char *node, const struct key_claim *known, size_t n,
			    struct err *err);
enum code key_manager_get(struct key_manager *manager, const char *id, struct key **out, struct err *err);
enum code key_manager_prepare(struct key_manager *manager, const char *id, enum key_type type, struct key **out,
			      struct err *err);
enum code key_manager_noted(struct key_manager *manager, const char *id, struct err *err);
void key_manager_close(struct key_manager *manager); /* NULL is fine */

/* For a key that no state notes: the former one of that id is gone once this returns OK. */
enum code key_manager_generate(struct key_manager *manager, const char *id, enum key_type type, struct key **out,
			       struct err *err);

/* What the configuration says of it. */
struct config;
struct key_manager_plugin {
	const char *name; /* "disk" */
	const void *keys; /* as the check has found them good */
	/* Before anything is written, and outside of any loop: reads what is there already, and makes nothing. */
	enum code (*open)(const struct config *config, const void *keys, struct key_manager **out, struct err *err);
	/* Like `open`, but also succeeds while the key store is unreachable. `claim` then fails, and can be repeated.
	 * NULL: the key store is local. */
	enum code (*open_unreachable)(const struct config *config, const void *keys, struct key_manager **out,
				      struct err *err);
	/* For `validate`: what a start would stumble over, and, in the log, what it would do that is worth a word. `node`: this node's id; "":
	 * it has none yet. NULL: there is nothing to look at. */
	enum code (*look)(const struct config *config, const void *keys, const char *node, struct err *err);
	/* For an offline restore: stores the keys of the node `table->node` so that the next start finds them. It
	 * destroys no key that is already there, and blocks. NULL: this manager cannot take keys from a backup. */
	enum code (*restore)(const struct config *config, const void *keys, const struct key_table *table,
			     struct err *err);
	const char *file; /* that has the keys (ca/keyfile.h); NULL: none */
	const struct key_encryption *encryption; /* of its key files; NULL: none */
	bool external;
	bool is_volatile; /* a restart loses its keys */
	bool is_local; /* it has the private keys in memory, so it belongs in the key process */
};

#endif
