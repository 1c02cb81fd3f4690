/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SETUP_CONFIG_TEXT_H
#define SETUP_CONFIG_TEXT_H

#include "base/arena.h"
#include "base/err.h"

/* The text of the configuration files that setup commands write, and who wrote an existing file. */

/* Returns an HCL string, with its quotes, that parses as exactly `value`, also with -expandEnv. */
const char *config_quote(struct arena *arena, const char *value);

/* Returns `body` behind a comment that names `command` ("trefoil init") and has a checksum of `body`. */
const char *config_stamp(struct arena *arena, const char *command, const char *body);

enum config_origin {
	CONFIG_ABSENT,    /* missing or empty */
	CONFIG_SAMPLE,    /* has exactly the settings of a packaged sample of this or an earlier release */
	CONFIG_GENERATED, /* from config_stamp, and unchanged */
	CONFIG_OPERATOR,  /* anything else, and any symbolic link: never replace it without being asked */
};

/* Fails if the file exists and cannot be read. A service may be running with a sample, so also look for its data. */
enum code config_origin_of(const char *path, struct arena *arena, enum config_origin *out, struct err *err);

#endif
