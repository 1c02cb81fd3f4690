/* SPDX-License-Identifier: Apache-2.0 */
/* The entries only decide whether a caller waits. They never add a selector. */
#include "agent/attest/starting_pod.h"

#include "base/span_text.h"

enum match { MATCH_NEVER, MATCH_NOW, MATCH_LATER };

static bool is_from_status(const char *selector)
{
	return text_after(selector, "k8s:container-") || text_after(selector, "k8s:pod-image") ||
	       text_after(selector, "k8s:pod-init-image");
}

/* Assumes that the selectors of other attestors match. */
static enum match match_entry(const struct record *record, const char *known)
{
	enum match match = MATCH_NEVER;

	TEXTS_FOR (selector, record->selectors) {
		if (!text_after(selector, "k8s:"))
			continue;
		if (is_from_status(selector))
			match = MATCH_LATER;
		else if (!text_after(selector, "k8s:ns-label:") && !texts_have(known, selector))
			return MATCH_NEVER;
		else if (match == MATCH_NEVER)
			match = MATCH_NOW;
	}
	return match;
}

bool starting_pod_select(const struct pod_list *list, const struct container *container, const struct cache *entries,
			 bool may_wait, struct buf *selectors)
{
	OWN_BUF all = { 0 }, known = { 0 };
	bool has_match = false;
	size_t bucket;

	if (!pod_list_select_pod(list, container, &all))
		return false;
	TEXTS_FOR (selector, buf_text(&all))
		if (!is_from_status(selector))
			texts_add(&known, "%s", selector);
	CACHE_FOR (record, bucket, entries) {
		enum match match = match_entry(record, buf_text(&known));

		if (match == MATCH_LATER && may_wait)
			return false;
		has_match |= match == MATCH_NOW;
	}
	if (has_match)
		buf_append(selectors, known.data, known.len);
	return has_match;
}
