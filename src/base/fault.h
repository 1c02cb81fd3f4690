/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_FAULT_H
#define BASE_FAULT_H

#include <stdbool.h>

/* Fault injection for tests. The programs read the environment variables below only if FAULT_FLAG is their first
 * argument, so a leftover variable cannot affect a server in production. */
#define FAULT_FLAG "-allowFaultInjection"

void fault_allow(void); /* Reads the variables, before any thread starts. Exits with 2 if one is malformed. */
bool fault_is_allowed(void);
void fault_log(void); /* Logs a warning if injection is allowed, or if a variable is set and ignored. */

/* A point at which a test can make a step fail: `if (fault_at("store.commit")) return ...;`. While no point is armed,
 * this costs a load and a comparison. TREFOIL_FAULT arms one point: "point:n" fails the n-th pass, and "point:n:kill"
 * kills the process there with SIGKILL. A NULL name never fails. */
bool fault_at(const char *name);

void fault_arm(const char *name, unsigned nth); /* the nth pass from now fails (1 = the next), once */
void fault_disarm(void);
bool fault_fired(void); /* since fault_arm */

/* A limit that a test cannot reach in reasonable time. Returns `usual`, unless fault_number_set or TREFOIL_SET
 * ("log.trailing=100,state.checkpoint=16") overrides it. */
long fault_number(const char *name, long usual);
void fault_number_set(const char *name, long value); /* the first time before the threads that ask for it */

#endif
