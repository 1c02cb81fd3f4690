/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_NAMES_H
#define AGENT_ATTEST_NAMES_H

#include <stdbool.h>

/* The name of a user or a group, from /etc/passwd or /etc/group. `everywhere`: else from whatever NSS has, which takes memory for its modules and
 * may be waited for. Answers are held for a few seconds. NULL: it has none. Good until the next call or wait. */
const char *name_of_id(bool group, unsigned id, bool everywhere);

#endif
