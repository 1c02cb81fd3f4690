/* SPDX-License-Identifier: Apache-2.0 */
/* Logger: the level of the log while the server runs (spire-api.md 4.7). */
#include "api/handlers/svc.h"
#include "grpc/logger_service.h"
#include "server/server.h"

enum code logger_get(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	logger_fill_reply(call->server->launch_level, reply);
	return CODE_OK;
}

enum code logger_set(struct call *call, const void *request, void *reply)
{
	enum log_level level;

	TRY(logger_requested_level(request, &level, call->err));
	CALL_AUDIT_ADD(call, KV("new_log_level", log_level_name(level)));
	logger_change_level(level, call->caller->uid);
	logger_fill_reply(call->server->launch_level, reply);
	return CODE_OK;
}

enum code logger_reset(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	logger_change_level(call->server->launch_level, call->caller->uid);
	logger_fill_reply(call->server->launch_level, reply);
	return CODE_OK;
}
