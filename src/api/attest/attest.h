/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_ATTEST_H
#define API_ATTEST_ATTEST_H

#include "api/call/call.h"
#include "base/id.h"
#include "config/plugin.h"
#include "server/server.h"

/* NodeAttestors: attest_*.c, one file each. Its check (config/plugin.h) adds what it can do. */

/* Who the attestor says this is. One that refuses a second use still sets `id` or `possible_ids`, for repeat.h. */
struct attested {
	const char *type;
	struct spiffe_id id;
	struct strings possible_ids;
	Pb__Selector **selectors;
	size_t n_selectors;
	bool can_reattest;
	bool must_be_new; /* the ID may attest only while it has no record */
	bool was_new;     /* it had no record when this call looked */
	uint8_t token_hash[32];
	bool by_token;
};

struct attestor {
	const char *type;     /* "x509pop" */
	bool external;        /* what `open` says is whole: it may also be that the plugin cannot be loaded */
	const void *keys;     /* as the check has found them good */
	struct strings files; /* that `open` reads; some may be NULL */
	enum code (*open)(const struct config *config, const void *keys, void **self, struct err *err);
	void (*close)(void *self);
	/* Straight-line code of the call's task: it may wait. The codes and texts are what the agent gets. */
	enum code (*attest)(const struct attestor *attestor, struct call *call, struct span payload, struct attested *out);
	/* Starts tasks on that loop, which go on until it stops; `close` comes later. NULL: it has none. */
	void (*run)(void *self, struct loop *loop);
	void *self; /* what `open` has made; used by all loops at once */
	atomic_bool is_off; /* `open` has failed, and attest_run repeats it */
	struct attestor *next;
};
void attest_add(struct check *c, const struct attestor *attestor); /* copied */

const struct attestor *attest_find_builtin(const struct config *config, const char *type); /* or NULL */

/* For `run`, and for `validate`, which closes it at once. The text of an error is SPIRE's: "failed to configure plugin ...". */
enum code attest_open(const struct config *config, struct attestor *attestor, struct err *err);
void attest_close(struct attestor *attestor); /* fine if it is not open */
void attest_run(const struct config *config, struct loop *loop); /* while the server serves */

/* Sends a challenge and waits for the agent's answer to it. */
enum code attest_ask(struct call *call, struct span challenge, struct span *response);

/* For requests to others: that of the call's loop. */
struct fetcher *attest_fetcher(struct call *call);

/* "join_token", which is there without its plugin, too. */
enum code attest_token(struct call *call, struct span payload, struct attested *out);
bool attest_token_is_unknown(struct call *call, struct span payload); /* to this node, without asking the leader */

#endif
