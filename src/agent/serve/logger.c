/* SPDX-License-Identifier: Apache-2.0 */
/* SPIRE's Logger service for agents. Only the permissions of the admin socket restrict its callers. */
#include "agent/serve/rpc.h"

#include "grpc/logger_service.h"

static enum code get_logger(struct rpc_call *call, const void *request __attribute__((unused)),
			    struct arena *arena __attribute__((unused)), struct err *err)
{
	Pb__Logger out = PB__LOGGER__INIT;

	logger_fill_reply(call->agent->configured_log_level, &out);
	return rpc_send(call, &out, err);
}

static enum code set_level(struct rpc_call *call, const void *request, struct arena *arena, struct err *err)
{
	enum log_level level;

	TRY(logger_requested_level(request, &level, err));
	logger_change_level(level, rpc_caller(call)->is.uid);
	return get_logger(call, request, arena, err);
}

static enum code reset_level(struct rpc_call *call, const void *request, struct arena *arena, struct err *err)
{
	logger_change_level(call->agent->configured_log_level, rpc_caller(call)->is.uid);
	return get_logger(call, request, arena, err);
}

static const struct rpc_method methods[] = {
	{ "GetLogger", GRPC_UNARY, &pb__get_logger_request__descriptor, get_logger },
	{ "SetLogLevel", GRPC_UNARY, &pb__set_log_level_request__descriptor, set_level },
	{ "ResetLogLevel", GRPC_UNARY, &pb__reset_log_level_request__descriptor, reset_level },
	{ 0 },
};
const struct rpc_service logger_service = { "spire.api.agent.logger.v1.Logger", "Logger", NULL, NULL, false, methods };
