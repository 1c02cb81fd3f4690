/* SPDX-License-Identifier: Apache-2.0 */
#include "config/generated.h"

#include "base/sum.h"
#include "base/utf8.h"

#include <inttypes.h>
#include <string.h>

#define STAMP_START "# Written by `"
#define OLD_NOTE "You can edit this file." /* of `init` and `join` up to 0.6.0 */

const char *config_quote(struct arena *arena, const char *value)
{
	OWN_BUF text = { 0 };
	size_t left = strlen(value);

	while (left > 0) {
		uint32_t rune;
		size_t size = utf8_next(value, left, &rune);

		/* HCL does not unescape anything after "${". */
		if (size == 0 || rune < ' ' || rune == 0x7F || rune == '$') {
			buf_printf(&text, "\\x%02x", (unsigned char)*value);
			size = 1;
		} else {
			if (rune == '"' || rune == '\\')
				buf_put(&text, '\\');
			buf_append(&text, value, size);
		}
		value += size;
		left -= size;
	}
	return arena_printf(arena, "\"%s\"", buf_text(&text));
}

static const char *stamp_end(struct arena *arena, const char *body)
{
	return arena_printf(arena, " Checksum as written: %016" PRIx64 "\n", sum_add(0, body, strlen(body)));
}

const char *config_stamp(struct arena *arena, const char *command, const char *note, const char *body)
{
	return arena_printf(arena, STAMP_START "%s`. %s%s%s", command, note, stamp_end(arena, body), body);
}

bool config_is_stamped(struct span file, struct arena *arena)
{
	const char *text = (const char *)file.data, *body = strchr(text, '\n'), *end;

	if (strlen(text) != file.len || body == NULL || strncmp(text, STAMP_START, strlen(STAMP_START)) != 0)
		return false;
	end = stamp_end(arena, ++body);
	return (size_t)(body - text) > strlen(end) && strncmp(body - strlen(end), end, strlen(end)) == 0;
}

/* --- the files of `init` and `join` --- */

static void remove_old_default(struct hcl_value *server)
{
	for (struct hcl_item **at = &server->items; *at != NULL; at = &(*at)->next) {
		const struct hcl_value *value = (*at)->value;

		if (strcmp((*at)->keys[0].text, "agent_ttl") == 0 && value->kind == HCL_STRING &&
		    strcmp(value->text, NODE_AGENT_TTL) == 0) {
			*at = (*at)->next;
			return;
		}
	}
}

bool config_take_node_default(const char *text, struct hcl_value *tree)
{
	const char *stamp = strstr(text, STAMP_START NAME " init`") ?: strstr(text, STAMP_START NAME " join`");

	if (stamp == NULL)
		return false;
	if (memmem(stamp, strcspn(stamp, "\n"), OLD_NOTE, strlen(OLD_NOTE)) != NULL)
		for (struct hcl_item *item = tree->items; item != NULL; item = item->next)
			if (strcmp(item->keys[0].text, "server") == 0)
				remove_old_default(item->value);
	return true;
}
