/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_BLOCKING_H
#define BASE_BLOCKING_H

#include <stdbool.h>

/* Declares when an event loop may block or have a long turn. Only the test library tests/e2e/lib/loopguard.c reads
 * these declarations; see docs/design/event-loops.md. */

/* True from the end of start-up to the beginning of shutdown. No loop may block in that time. */
void blocking_forbid(bool forbidden);

/* The exception: this thread may block until the end of the enclosing scope. A task must not wait inside that scope. */
#define BLOCKING_ALLOWED __attribute__((cleanup(blocking_allow_end), unused)) int blocking_scope = blocking_allow()
int blocking_allow(void);
void blocking_allow_end(const int *scope);

/* The CPU time until the end of the enclosing scope does not count toward the length of the loop's turn. A task must
 * not wait inside that scope. */
#define LONG_TURN_ALLOWED __attribute__((cleanup(long_turn_allow_end), unused)) int long_turn_scope = long_turn_allow()
int long_turn_allow(void);
void long_turn_allow_end(const int *scope);

#endif
