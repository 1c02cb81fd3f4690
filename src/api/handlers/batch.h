/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_BATCH_H
#define API_HANDLERS_BATCH_H

#include "api/call/call.h"
#include "command.pb-c.h"

/* Batch RPCs (spire-api.md 4.0): each item is checked, the commands of those that passed are carried out
 * together, each on its own, and every item gets its status. */
struct batch_item {
	enum code code;                /* of its Status so far */
	const char *text;              /* "OK", or as the client sees it */
	const struct log_pair *fields; /* of its lines in the log */
	Pb__Command *command;          /* NULL: it failed before */
	Pb__Outcome *outcome;          /* of the command */
};

/* All "OK", without a command. Charges the memory that the items will need to the caller. RESOURCE_EXHAUSTED: there are
 * too many items, or the caller is over its quota. */
enum code batch_new(struct call *call, size_t n, struct batch_item **out);

/* A loop over the items that lets other callers run in between. */
#define BATCH_FOR(i, n) for (size_t i = 0; i < (n); i++, task_yield_slice())

/* The item has failed: "msg" or "msg: inner" (NOT_FOUND: "msg"), with its line in the log. `inner` may be NULL. */
void batch_fail(struct call *call, struct batch_item *item, enum code code, const char *msg, const char *inner);

/* The same for an error that is a status of its own in SPIRE (of its datastore): the log shows it as grpc-go prints
 * one. */
void batch_fail_status(struct call *call, struct batch_item *item, enum code code, const char *msg,
		       enum code inner_code, const char *inner);

/* Carries out what has a command. Not OK is the whole call's failure: nothing is known of the items. */
enum code batch_run(struct call *call, struct batch_item *items, size_t n);

/* Call this before using the objects of the outcomes. Reads those that the store has abridged (store/outcome.h), with
 * the fields in `set`. Once they take LIMIT_DECODED, the remaining objects have only their names. */
enum code batch_complete(struct call *call, struct batch_item *items, size_t n, uint32_t set);

/* If the state refused the item: as a failure with `msg`, `not_found` instead of it for NOT_FOUND. */
void batch_refused(struct call *call, struct batch_item *item, const char *msg, const char *not_found);

Pb__Status *batch_status(struct call *call, const struct batch_item *item);
void batch_audit(struct call *call, const struct batch_item *item, const struct log_pair *pairs);

#endif
