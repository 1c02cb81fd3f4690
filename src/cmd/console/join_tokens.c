/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/console/join_tokens.h"

#include <string.h>

#define JOIN_TOKEN_FLAG "-joinToken "
#define SEGMENT "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

static const char *find_token(const char *text)
{
	const char *in_path = strstr(text, JOIN_TOKEN_PATH), *in_flag = strstr(text, JOIN_TOKEN_FLAG);

	if (in_flag != NULL && (in_path == NULL || in_flag < in_path))
		return in_flag + strlen(JOIN_TOKEN_FLAG);
	return in_path != NULL ? in_path + strlen(JOIN_TOKEN_PATH) : NULL;
}

void join_tokens_hide(struct buf *out, const char *text, join_token_used_fn *is_used, const void *ctx)
{
	OWN_BUF path = { 0 };
	const char *token;

	while ((token = find_token(text)) != NULL) {
		size_t len = strspn(token, SEGMENT);

		path.len = 0;
		buf_puts(&path, JOIN_TOKEN_PATH);
		buf_append(&path, token, len);
		buf_append(out, text, (size_t)(token - text));
		if (len == 0 || is_used(ctx, buf_text(&path)))
			buf_append(out, token, len);
		else
			buf_puts(out, "(hidden)");
		text = token + len;
	}
	buf_puts(out, text);
}
