/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CHECKS_EXPLAIN_SELECTORS_H
#define API_CHECKS_EXPLAIN_SELECTORS_H

#include "base/arena.h"
#include "contacts.pb-c.h"
#include "types.pb-c.h"

#include <stdbool.h>

struct selector_verdict {
	enum { SELECTOR_FINE, SELECTOR_CONDITIONAL, SELECTOR_DOUBTFUL, SELECTOR_IMPOSSIBLE } state;
	const char *finding, *remedy; /* the remedy may be NULL */
};

/* Whether any agent can produce selector `index` of the entry, together with the earlier ones. */
struct selector_verdict explain_selector(const Pb__Entry *entry, size_t index, struct arena *arena);
/* Whether the agent `name`, which has reported these facts, can produce the selector. The result depends only on the
 * selector's type and kind. */
struct selector_verdict explain_selector_at(const Pb__Selector *selector, const char *name, const Pb__AgentFacts *facts,
					    struct arena *arena);

size_t selector_kind_len(const Pb__Selector *selector); /* of the "uid" in unix:uid:0 */

/* Whether a remedy may contain the selector. Backticks and line breaks delimit the commands that the console offers. */
bool explain_may_repeat(const Pb__Selector *selector);

#endif
