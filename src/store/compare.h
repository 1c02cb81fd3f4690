/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_COMPARE_H
#define STORE_COMPARE_H

#include "store/state.h"

/* Decides what a CompareAndSet command would do, without writing. The applier and the dry run share it. Private to the
 * store. */

struct compared_write {
	const Pb__ObjectWrite *write;
	ProtobufCBinaryData identity; /* a digest of the stored entry's SPIFFE ID, parent and selectors; or empty */
	bool unchanged;               /* it already has the new content */
	Pb__WriteProblem *problem;    /* NULL: none */
};

/* *out has one element for each write, in the arena. */
enum code compare_writes(struct db *db, const Pb__CompareAndSet *command, struct arena *arena,
			 struct compared_write **out, struct err *err);

/* Sets `written`, and lists at most `max_problems` problems. */
void compare_summarize(const struct compared_write *writes, size_t n, size_t max_problems, struct arena *arena,
		       Pb__CompareAndSetResult *out);

#endif
