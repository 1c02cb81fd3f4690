/* SPDX-License-Identifier: Apache-2.0 */
#include "api/auth/may_sign.h"

#include "authority/sign.h"
#include "availability/availability.h"
#include "server/server.h"

#include <string.h>

enum code call_may_sign(struct call *call)
{
	return availability_may_say_yes(call->server->availability) ? CODE_OK : call_confirm(call, NULL);
}

enum code call_keyring(struct call *call, struct keyring **out)
{
	TRY(call_may_sign(call));
	*out = sign_own(call->server, AUTHORITY_X509);
	if (has_no_cluster(call->server->availability) && (*out == NULL || (*out)->x509 == NULL))
		return err_set(call->err, CODE_INTERNAL, "X509 CA is not available for signing");
	return CODE_OK;
}

static bool is_under(const char *path, const char *prefix)
{
	size_t len = strlen(prefix);

	while (len > 0 && prefix[len - 1] == '/')
		len--;
	return strncmp(path, prefix, len) == 0 && (path[len] == '\0' || path[len] == '/');
}

enum code call_check_fail_closed(struct call *call, const char *id, const char *path, struct err *err)
{
	const struct strings *prefixes = &call->server->config->cluster.fail_closed;

	if (prefixes->n == 0 || has_no_cluster(call->server->availability) || availability_has_leader(call->server))
		return CODE_OK;
	for (size_t i = 0; i < prefixes->n; i++)
		if (is_under(path, prefixes->items[i]))
			return err_set(err, CODE_UNAVAILABLE,
				       "cannot sign '%s': the ID matches fail_closed, and this node has no contact "
				       "with the leader",
				       id);
	return CODE_OK;
}
