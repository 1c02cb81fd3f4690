/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/serve/selectors_log.h"

#include "agent/attest/selector_filter.h"
#include "agent/cache/texts.h"
#include "base/json_writer.h"

enum {
	/* Bytes of JSON. The text format can take five times as many, and journald splits a line at 48 KiB. */
	LIST_MAX = 8 << 10,
	SELECTOR_MAX = 1 << 10, /* one long value must not displace all the others */
	SYNTAX_MIN = 16,        /* less than what JSON adds to a selector */
};

static bool append_selector(struct buf *list, const char *selector, struct strings kinds, struct arena *arena)
{
	size_t before = list->len, type_len;

	if (strlen(selector) > SELECTOR_MAX || before + strlen(selector) + SYNTAX_MIN > LIST_MAX)
		return false;
	selector = selector_filter(selector, kinds, arena);
	if (selector == NULL)
		return false;
	type_len = strcspn(selector, ":");
	json_write_object(list, J_STRN("type", selector, type_len),
			  J_STR("value", selector + type_len + (selector[type_len] == ':')));
	if (list->len <= LIST_MAX)
		return true;
	list->len = before;
	return false;
}

struct logged_selectors selectors_for_log(const struct config_agent *config, const char *selectors, struct arena *arena)
{
	struct logged_selectors out = { .omitted = KV("selectors_omitted", NULL) };
	OWN_BUF list = { 0 };
	int64_t omitted = 0;

	TEXTS_FOR (selector, selectors)
		omitted += !append_selector(&list, selector, config->log_selectors, arena);
	out.json = json_text(arena, J_ARRAY(NULL, J_FROM(&list)));
	if (omitted > 0)
		out.omitted = (struct log_pair)KV_NUM("selectors_omitted", omitted);
	return out;
}
