/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/serve/selectors_log.h"

#include "agent/cache/texts.h"
#include "base/gojson.h"

enum {
	/* Bytes of JSON. The text format can take five times as many, and journald splits a line at 48 KiB. */
	LIST_MAX = 8 << 10,
	SELECTOR_MAX = 1 << 10, /* one long value must not displace all the others */
};

static bool append_selector(struct buf *list, const char *selector)
{
	size_t before = list->len, type_len = strcspn(selector, ":");
	OWN_BUF type = { 0 };

	if (strlen(selector) > SELECTOR_MAX)
		return false;
	buf_append(&type, selector, type_len);
	buf_puts(list, before > 0 ? ",{\"type\":" : "{\"type\":");
	json_put_string(list, buf_text(&type));
	buf_puts(list, ",\"value\":");
	json_put_string(list, selector + type_len + (selector[type_len] == ':'));
	buf_put(list, '}');
	if (list->len <= LIST_MAX)
		return true;
	list->len = before;
	return false;
}

struct logged_selectors selectors_for_log(const char *selectors, struct arena *arena)
{
	struct logged_selectors out = { .omitted = KV("selectors_omitted", NULL) };
	OWN_BUF list = { 0 };
	int64_t omitted = 0;

	TEXTS_FOR (selector, selectors)
		omitted += !append_selector(&list, selector);
	out.json = arena_printf(arena, "[%s]", buf_text(&list));
	if (omitted > 0)
		out.omitted = (struct log_pair)KV_NUM("selectors_omitted", omitted);
	return out;
}
