/* SPDX-License-Identifier: Apache-2.0 */
/* Lexical processing of file paths. Nothing here accesses the file system. */
#include "base/path.h"

#include "base/buf.h"

#include <stdbool.h>
#include <string.h>

/* Drops the last segment of `out` for a ".."; false: there is none to drop. */
static bool drop_segment(struct buf *out, bool rooted)
{
	size_t len = out->len, start = rooted ? 1 : 0;

	if (len <= start ||
	    (len >= 2 && memcmp(out->data + len - 2, "..", 2) == 0 && (len == 2 || out->data[len - 3] == '/')))
		return rooted; /* "/.." is "/" */
	while (len > start && out->data[len - 1] != '/')
		len--;
	out->len = len > start ? len - 1 : len;
	return true;
}

const char *path_join(struct arena *arena, const char *dir, const char *name)
{
	const char *whole = name == NULL ? dir : arena_printf(arena, "%s%s%s", dir, dir[0] != '\0' ? "/" : "", name);
	bool rooted = whole[0] == '/';
	OWN_BUF out = { 0 };

	if (rooted)
		buf_put(&out, '/');
	for (const char *at = whole; *at != '\0';) {
		size_t len = strcspn(at, "/");
		bool up = len == 2 && at[0] == '.' && at[1] == '.';

		if (len > 0 && !(len == 1 && at[0] == '.') && !(up && drop_segment(&out, rooted))) {
			if (out.len > 0 && out.data[out.len - 1] != '/')
				buf_put(&out, '/');
			buf_append(&out, at, len);
		}
		at += len + (at[len] == '/' ? 1 : 0);
	}
	return out.len == 0 ? "." : arena_strndup(arena, buf_text(&out), out.len);
}
