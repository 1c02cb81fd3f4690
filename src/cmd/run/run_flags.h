/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_RUN_RUN_FLAGS_H
#define CMD_RUN_RUN_FLAGS_H

#include "cli/flags.h"
#include "config/config.h"

/* The flags that `run` and `validate` share (spire-operation.md 1.8): options are a struct config_flags. A
 * command with more of its own puts RUN_FLAGS(its struct, the member) in its table:
 *
 *   struct options { struct config_flags config; bool bootstrap; };
 *   static const struct flag flags[] = { RUN_FLAGS(struct options, config), FLAG_BOOL(...), FLAG_END }; */
#define RUN_FLAGS(type_, member)                                                                                       \
	FLAG_STRING(type_, member.bind_address, "bindAddress", "", "IP address or DNS name to listen on"),             \
		FLAG_INT(type_, member.server_port, "serverPort", 0, "API port to listen on"),                         \
		FLAG_STRING(type_, member.config, "config", "",                                                        \
			    "Path of the configuration file; conf/server/server.conf if unset"),                       \
		FLAG_STRING(type_, member.data_dir, "dataDir", "", "Path of the data directory"),                      \
		FLAG_STRING(type_, member.log_file, "logFile", "", "Write the log to this file"),                      \
		FLAG_STRING(type_, member.log_format, "logFormat", "", "Log format: text or json"),                    \
		FLAG_BOOL(type_, member.log_source_location, "logSourceLocation",                                      \
			  "Ignored: log lines never include a source location"),                                       \
		FLAG_STRING(type_, member.log_level, "logLevel", "", "Log level: debug, info, warn or error"),         \
		FLAG_STRING(type_, member.trust_domain, "trustDomain", "", "Trust domain of the server"),              \
		FLAG_BOOL(type_, member.expand_env, "expandEnv",                                                       \
			  "Expand environment variables ($NAME) in the configuration file"),                           \
		FLAG_STRING(type_, member.socket_path, "socketPath", "", "Path of the local API socket")

extern const struct flag_set validate_flags; /* validate.c has their struct */
extern const struct flag_set run_flags;      /* run.c has their struct */

int cmd_validate(int argc, char **argv); /* argv begins behind the word "validate" */
int cmd_run(int argc, char **argv);      /* the same behind "run" */

#endif
