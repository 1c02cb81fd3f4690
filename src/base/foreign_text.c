/* SPDX-License-Identifier: Apache-2.0 */
#include "base/foreign_text.h"

#include "base/string_list.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

/* The first row that matches decides. */
static const struct {
	enum foreign_source source;
	int reason;
	const char *pattern;
} known[] = {
	{ FOREIGN_SPIRE, 0, "authorization denied for method *: *" }, /* Trefoil has added the cause */
	{ FOREIGN_SPIRE, REASON_NOT_ALLOWED, "authorization denied for method *" },
	{ FOREIGN_SPIRE, REASON_NO_IDENTITY, "no identity issued" },
	{ FOREIGN_SPIRE, REASON_TOKEN_USED, "*has already been used*" },
	{ FOREIGN_SPIRE, REASON_TOKEN_EXPIRED, "*join token expired*" },
	{ FOREIGN_SERVICE, REASON_RESTART_DELAYED, "Restarting in * s: *" }, /* agent/restart_delay.c */
	{ FOREIGN_SERVICE, REASON_NAME_TAKEN, "*a member named*" },
	{ FOREIGN_SERVICE, REASON_ADDRESS_TAKEN, "*is already running at*" },
	{ FOREIGN_SERVICE, REASON_PORT_TAKEN, "*address already in use*" },
	{ FOREIGN_SERVICE, REASON_NOT_CONTACTED, "No member has connected to this node*" },
	{ FOREIGN_KUBERNETES, REASON_NOT_ALLOWED, "* is forbidden*" },
	{ FOREIGN_KUBERNETES, REASON_FUTURE_VERSION, "*Too large resource version*" },
	{ FOREIGN_DUMP_TOOL, 0, "*dump tablespaces*" }, /* without the PROCESS privilege; the dump is complete */
	{ FOREIGN_DUMP_TOOL, REASON_DUMP_FAILED, "*: error*" },
	{ FOREIGN_DUMP_TOOL, REASON_DUMP_FAILED, "*: Got error*" },
	{ FOREIGN_DUMP_TOOL, REASON_DUMP_FAILED, "*: Couldn't *" },
	{ FOREIGN_ERRNO, REASON_FILE_ACCESS, ": no such file or directory*" },
	{ FOREIGN_ERRNO, REASON_FILE_ACCESS, ": permission denied*" },
};

int foreign_reason(enum foreign_source source, const char *text)
{
	for (size_t i = 0; i < sizeof known / sizeof known[0]; i++)
		if (known[i].source == source && fnmatch(known[i].pattern, text, FNM_CASEFOLD) == 0)
			return known[i].reason;
	return 0;
}

/* The length of the wrapper "rpc error: code = NAME desc = " at the start of `text`, or 0. */
static size_t status_wrapper(const char *text)
{
	int len = 0;

	(void)sscanf(text, "rpc error: code = %*s desc =%n", &len);
	return len > 0 && text[len] == ' ' ? (size_t)len + 1 : 0;
}

const char *foreign_rpc_message(const char *text)
{
	const char *at = strstr(text, "rpc error: ");

	return at != NULL ? at + status_wrapper(at) : text;
}

static bool skip_prefix(const char **text, const char *prefix)
{
	bool found = strncmp(*text, prefix, strlen(prefix)) == 0;

	*text += found ? strlen(prefix) : 0;
	return found;
}

bool foreign_is_wrapped(const char *text)
{
	return strstr(text, "rpc error: code = ") != NULL || strstr(text, "connection error: desc = \"") != NULL;
}

bool foreign_is_unknown_rpc(const char *text)
{
	return skip_prefix(&text, "unknown service ") || skip_prefix(&text, "unknown method ");
}

void foreign_unwrap(char *text)
{
	const char *in = text;
	bool quoted = false;

	while (*in != '\0') {
		if (status_wrapper(in) > 0) {
			in += status_wrapper(in);
		} else if (!quoted && skip_prefix(&in, "connection error: desc = \"")) {
			skip_prefix(&in, "transport: ");
			skip_prefix(&in, "Error while dialing: ");
			quoted = true;
		} else if (quoted && skip_prefix(&in, "\"")) {
			quoted = false;
		} else {
			in += quoted && in[0] == '\\' && (in[1] == '"' || in[1] == '\\');
			*text++ = *in++;
		}
	}
	*text = '\0';
}

const char *foreign_reword_stored(const char *text, struct arena *arena)
{
	static const char *const rewordings[][2] = {
		{ "no numbers are left for entries", "the internal sequence numbers for entries are exhausted" },
		{ "a join token needs a SHA-256 of 32 bytes, not of ",
		  "the hash of a join token must have 32 bytes, not " },
		{ "a restore names its snapshot by a digest of ", "a restore needs a snapshot digest of " },
		{ "the snapshot is of trust domain ", "the snapshot belongs to trust domain " },
		{ "', this cluster of '", "', but this cluster's trust domain is '" },
	};

	for (size_t i = 0; i < sizeof rewordings / sizeof rewordings[0]; i++)
		text = string_replace(arena, text, rewordings[i][0], rewordings[i][1]);
	return text;
}
