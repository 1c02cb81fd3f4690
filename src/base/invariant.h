/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_INVARIANT_H
#define BASE_INVARIANT_H

#include <stdatomic.h>
#include <stdbool.h>

/* For the function that checks a module's state after each change. A violation aborts a test build. A release build
 * logs it once and continues, because a wrong check must not stop all members at once. That line fails an end-to-end
 * test. The condition must have no side effect. */
#define INVARIANT(condition)                                                                                           \
	do {                                                                                                           \
		static atomic_bool is_logged_;                                                                         \
		if (!(condition))                                                                                      \
			invariant_violated(#condition, __FILE__, &is_logged_);                                         \
	} while (0)

void invariant_violated(const char *condition, const char *file, atomic_bool *is_logged);

/* True under the sanitizers, and in unit tests and simulators. Expensive checks run only then. */
extern bool invariants_are_strict;

#endif
