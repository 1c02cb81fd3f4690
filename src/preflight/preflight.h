/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PREFLIGHT_PREFLIGHT_H
#define PREFLIGHT_PREFLIGHT_H

#include "config/config.h"

/* Checks a configuration against this machine. An error means that the program would not start. A warning means that
 * it would start, but a part of it would not work or could not be checked. All functions block. */

enum preflight_mode {
	PREFLIGHT_RUN,      /* this process is about to start */
	PREFLIGHT_VALIDATE, /* the program may be running, as another user and with other mounts */
	PREFLIGHT_SERVICE,  /* like VALIDATE, but this is a child of the running program, and sees the same files */
	PREFLIGHT_CHECK,    /* like VALIDATE, but an import will fill data_dir before the start */
	PREFLIGHT_IMPORT,   /* like CHECK, and the old server has stopped */
};

enum preflight_impact {
	PREFLIGHT_MINOR,       /* agents are not affected, or the setting could not be checked */
	PREFLIGHT_ATTESTATION, /* the agents of one attestor or Kubernetes cluster cannot attest, if there are any */
	PREFLIGHT_OUTAGE,      /* agents or workloads do not get the bundle, their entries or their certificates */
};

struct preflight_warning {
	enum preflight_impact impact;
	const char *text;  /* the whole warning as one line */
	const char *cause; /* the end of `text`; may be NULL */
	struct preflight_warning *next;
};

struct preflight {
	enum preflight_mode mode;
	const struct config *config;
	struct arena *arena;
	struct preflight_warning *warnings; /* in the order in which they were found */
	bool skips_features;                /* see preflight_feature */
	const char *old_settings; /* a feature whose shared settings differ from these must work; may be NULL */
};

struct preflight_step {
	enum code (*check)(struct preflight *preflight, struct err *err);
	bool predicts; /* `run` skips the step, because it performs the real operation and reports that error */
};

/* Runs the steps, which end with an empty one, until a step fails. Passes each result through preflight_excuse. */
enum code preflight_run(struct preflight *preflight, const struct preflight_step *steps, struct err *err);

/* For the result of an optional feature, whose block is `key`. With `skips_features`, an error is only a warning: the
 * server starts without the feature, which refuses its requests, reports the problem, and keeps retrying. */
enum code preflight_feature(struct preflight *preflight, const char *key, enum code rc, const struct err *err);

/* Logs and records a warning. `key` and `name` identify its subject. They and `cause` may be NULL. */
void preflight_warn(struct preflight *preflight, enum preflight_impact impact, const char *msg, const char *key,
		    const char *name, const char *cause);

/* Records the warnings that loading the configuration has produced. The caller logs them, if it has a log. */
void preflight_add_notes(struct preflight *preflight, const struct config_notes *notes);

/* Whether the program may be able to read a file that this process cannot: the current user has no permission, or
 * the file is a systemd credential or a pod's secret, and this process runs outside that unit or pod. Warns if so.
 * Always false for `run` and its children, and for NULL. */
bool preflight_is_hidden(struct preflight *preflight, const char *path);

/* Returns `rc`, or OK if the error reports a hidden file as "PATH: no such file or directory" or "PATH: permission
 * denied". External plugins and kubeconfigs name files that the configuration does not list, so the text is the only
 * place to find the path. */
enum code preflight_excuse(struct preflight *preflight, enum code rc, const struct err *err);

/* Outside a systemd unit, makes $CREDENTIALS_DIRECTORY expand to a hidden path. Call it before the configuration is
 * loaded, and not for `run`. */
void preflight_assume_credentials(void);

static inline bool preflight_is_migration(const struct preflight *preflight)
{
	return preflight->mode == PREFLIGHT_CHECK || preflight->mode == PREFLIGHT_IMPORT;
}

#endif
