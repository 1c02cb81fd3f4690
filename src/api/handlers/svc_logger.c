/* SPDX-License-Identifier: Apache-2.0 */
/* Logger: the level of the log while the server runs (spire-api.md 4.7). */
#include "api/handlers/svc.h"
#include "base/log.h"
#include "logger.pb-c.h"
#include "server/server.h"

/* LogLevel on the wire is base/log.h's order, from 1. */
static void fill(struct call *call, Pb__Logger *reply)
{
	reply->current_level = (Pb__LogLevel)log_get_level();
	reply->launch_level = (Pb__LogLevel)call->server->launch_level;
}

/* On record also without an audit log: whoever reads the log later has to see why lines are missing. */
static void change(struct call *call, enum log_level level)
{
	enum log_level old = log_get_level();

	if (level == old)
		return;
	log_set_level(level);
	log_record(RECORD_LOG_LEVEL, (const struct log_pair[]){ KV("old_log_level", log_level_name(old)),
								KV("new_log_level", log_level_name(level)),
								KV_NUM("caller_uid", call->caller->uid),
								KV("subsystem_name", "api"),
								{ 0 } });
}

enum code logger_get(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	fill(call, reply);
	return CODE_OK;
}

enum code logger_set(struct call *call, const void *request, void *reply)
{
	const Pb__SetLogLevelRequest *req = request;

	if (req->new_level == PB__LOG_LEVEL__UNSPECIFIED)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "newLevel value cannot be LogLevel_UNSPECIFIED");
	if (req->new_level < PB__LOG_LEVEL__PANIC || req->new_level > PB__LOG_LEVEL__TRACE)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "unsupported log level");
	CALL_AUDIT_ADD(call, KV("new_log_level", log_level_name((enum log_level)req->new_level)));
	change(call, (enum log_level)req->new_level);
	fill(call, reply);
	return CODE_OK;
}

enum code logger_reset(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	change(call, call->server->launch_level);
	fill(call, reply);
	return CODE_OK;
}
