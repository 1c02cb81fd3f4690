/* SPDX-License-Identifier: Apache-2.0 */
/* Any text, as a log and as a configuration. Secrets that follow the text on a line of their own never get out. */
#include "config/hcl.h"
#include "config/redact.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const char secret[] = "Planted0Secret1Value2";
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF text = { 0 }, out = { 0 };
	struct redactor redactor = { 0 };
	struct err err = { 0 };
	struct hcl_value *root;

	if (hcl_parse((const char *)data, size, arena, &root, &err) == CODE_OK)
		config_redact(&(struct config){ .tree = root }, arena, &redactor, &out);
	if (size > 0 && memmem(data, size, secret, strlen(secret)) != NULL)
		return 0;
	buf_append(&text, data, size);
	buf_printf(&text, "\n/spire/agent/join_token/%s https://a:%s@b/?%s join1.%s", secret, secret, secret, secret);
	redact(&redactor, buf_span(&text), &out);
	if (strstr(buf_text(&out), secret) != NULL)
		abort();
	return 0;
}
