/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/logger.h"

#include "base/gotext.h"
#include "logger.pb-c.h"

#include <stdio.h>
#include <strings.h>

static const struct {
	const char *word, *also;
	Pb__LogLevel level;
} levels[] = {
	{ "panic", NULL, PB__LOG_LEVEL__PANIC }, { "fatal", NULL, PB__LOG_LEVEL__FATAL },
	{ "error", NULL, PB__LOG_LEVEL__ERROR }, { "warning", "warn", PB__LOG_LEVEL__WARN },
	{ "info", NULL, PB__LOG_LEVEL__INFO },   { "debug", NULL, PB__LOG_LEVEL__DEBUG },
	{ "trace", NULL, PB__LOG_LEVEL__TRACE },
};

enum { LEVELS = sizeof levels / sizeof levels[0] };

static const char *word_of(Pb__LogLevel level)
{
	for (size_t i = 0; i < LEVELS; i++)
		if (levels[i].level == level)
			return levels[i].word;
	return NULL;
}

static enum code finish(struct cli *cli, const Pb__Logger *logger, struct err *err)
{
	const char *current = word_of(logger->current_level), *launch = word_of(logger->launch_level);

	if (cli_json(cli))
		return cli_print_json(logger, err);
	if (current == NULL || launch == NULL)
		return err_set(err, CODE_INTERNAL, "the response has an unknown log level (current %d, launch %d)",
			       logger->current_level, logger->launch_level);
	printf("Logger Level : %s\nLaunch Level : %s\n\n", current, launch);
	return CODE_OK;
}

enum code cli_logger_get(struct cli *cli, logger_call_fn *call, struct err *err)
{
	Pb__GetLoggerRequest request = PB__GET_LOGGER_REQUEST__INIT;
	Pb__Logger *logger;
	enum code rc = call(cli, RPC(GetLogger, &request, &logger), err);

	return rc == CODE_OK ? finish(cli, logger, err) : err_wrap(err, rc, "error fetching logger");
}

enum code cli_logger_reset(struct cli *cli, logger_call_fn *call, struct err *err)
{
	Pb__ResetLogLevelRequest request = PB__RESET_LOG_LEVEL_REQUEST__INIT;
	Pb__Logger *logger;
	enum code rc = call(cli, RPC(ResetLogLevel, &request, &logger), err);

	return rc == CODE_OK ? finish(cli, logger, err) : err_wrap(err, rc, "failed to reset logger");
}

enum code cli_logger_set(struct cli *cli, logger_call_fn *call, const struct logger_options *o, struct err *err)
{
	Pb__SetLogLevelRequest request = PB__SET_LOG_LEVEL_REQUEST__INIT;
	Pb__Logger *logger;
	enum code rc;

	if (o->level[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "a value (-level) must be set");
	for (size_t i = 0; i < LEVELS; i++)
		if (strcasecmp(o->level, levels[i].word) == 0 ||
		    (levels[i].also != NULL && strcasecmp(o->level, levels[i].also) == 0))
			request.new_level = levels[i].level;
	if (request.new_level == PB__LOG_LEVEL__UNSPECIFIED)
		return err_set(err, CODE_INVALID_ARGUMENT, "the value %s is not a valid setting",
			       go_quoted(cli->arena, o->level));
	rc = call(cli, RPC(SetLogLevel, &request, &logger), err);
	return rc == CODE_OK ? finish(cli, logger, err) : err_wrap(err, rc, "failed to set log level");
}
