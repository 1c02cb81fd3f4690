/* SPDX-License-Identifier: Apache-2.0 */
#include "base/invariant.h"

#include "base/log.h"
#include "base/sanitize.h"

#include <stdio.h>
#include <stdlib.h>

#define MESSAGE "An invariant is violated"

#if defined WITH_ASAN || defined WITH_TSAN
bool invariants_are_strict = true;
#else
bool invariants_are_strict;
#endif

void invariant_violated(const char *condition, const char *file, atomic_bool *is_logged)
{
	if (invariants_are_strict) { /* the log's thread would not get to write the line */
		fprintf(stderr, MESSAGE ": %s in %s\n", condition, file);
		abort();
	}
	if (!atomic_exchange(is_logged, true))
		log_error(MESSAGE "; please report this bug", KV("condition", condition), KV("file", file));
}
