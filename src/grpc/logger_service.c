/* SPDX-License-Identifier: Apache-2.0 */
/* LogLevel on the wire has the values of enum log_level. */
#include "grpc/logger_service.h"

enum code logger_requested_level(const Pb__SetLogLevelRequest *request, enum log_level *out, struct err *err)
{
	if (request->new_level == PB__LOG_LEVEL__UNSPECIFIED)
		return err_set(err, CODE_INVALID_ARGUMENT, "newLevel value cannot be LogLevel_UNSPECIFIED");
	if (request->new_level < PB__LOG_LEVEL__PANIC || request->new_level > PB__LOG_LEVEL__TRACE)
		return err_set(err, CODE_INVALID_ARGUMENT, "unsupported log level");
	*out = (enum log_level)request->new_level;
	return CODE_OK;
}

void logger_change_level(enum log_level level, uid_t caller)
{
	enum log_level old = log_get_level();

	if (level == old)
		return;
	log_set_level(level);
	log_record(RECORD_LOG_LEVEL, (const struct log_pair[]){ KV("old_log_level", log_level_name(old)),
								KV("new_log_level", log_level_name(level)),
								KV_NUM("caller_uid", caller),
								KV("subsystem_name", "api"),
								{ 0 } });
}

void logger_fill_reply(enum log_level configured, Pb__Logger *reply)
{
	reply->current_level = (Pb__LogLevel)log_get_level();
	reply->launch_level = (Pb__LogLevel)configured;
}
