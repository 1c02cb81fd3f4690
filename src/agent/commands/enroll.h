/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_COMMANDS_ENROLL_H
#define AGENT_COMMANDS_ENROLL_H

#include "agent/sync/one_shot.h"
#include "cli/cli.h"
#include "setup/setup.h"

/* The parts of the command `enroll`. */

#define ENROLL_CONFIG "/etc/" NAME "/agent.conf" /* of deploy/trefoil-agent.service */
#define ENROLL_DATA_DIR "/var/lib/" NAME "-agent"
#define ENROLL_SOCKET "/run/" NAME "-agent/public/api.sock"
#define ENROLL_AGAIN "run this command again (the token was not used)"
#define ENROLL_NEW_TOKEN "create a new token with `" NAME " agent token` on a server"

struct enroll_options {
	struct cli_flags cli;
	const char *config, *data_dir, *socket_path;
	bool dry_run, no_start, force, replace;
};

struct enrollment {
	const struct enroll_options *options;
	struct setup setup;
	int64_t timeout_ms; /* of each wait; 0: no limit */
	const char *token_text;
	struct enrollment_token token;
	const char *agent_id;
	const char *replaced_id; /* of the unexpired identity that the machine had before; NULL: none */

	/* Set by enroll_plan_config: */
	const char *config_path;
	struct config config;    /* what the agent will run with: its servers and its paths */
	const char *config_text; /* NULL: the operator's file stays */
	bool replaces_own_file;  /* -force applies to a file that the operator wrote */
	const char *old_data_dir, *old_keys_path, *old_socket; /* of an agent that may be running */

	const char *staging; /* set by enroll_stage_identity: the open staging directory, as a path below /proc */
};

/* enroll_config.c */
enum code enroll_plan_config(struct enrollment *e, struct err *err); /* changes no file */
enum code enroll_write_config(const struct enrollment *e, bool *changed, struct err *err);

/* enroll_identity.c */
bool enroll_is_own(const struct enrollment *e, struct stored_identity identity); /* it came from this token */
/* Verifies the servers, and attests into a staging directory, unless an earlier run has done that. */
enum code enroll_stage_identity(struct enrollment *e, struct err *err);
enum code enroll_install_identity(const struct enrollment *e, struct err *err); /* no agent may be running */
void enroll_remove_staged(const struct enrollment *e);

#endif
