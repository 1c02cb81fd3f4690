/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SETUP_CONFIG_TEXT_H
#define SETUP_CONFIG_TEXT_H

#include "base/arena.h"
#include "base/err.h"
#include "config/generated.h"

/* Who wrote an existing configuration file. */

enum config_origin {
	CONFIG_ABSENT,    /* missing or empty */
	CONFIG_SAMPLE,    /* has exactly the settings of a packaged sample of this or an earlier release */
	CONFIG_GENERATED, /* from config_stamp, and unchanged */
	CONFIG_OPERATOR,  /* anything else, and any symbolic link: never replace it without being asked */
};

/* Fails if the file exists and cannot be read. A service may be running with a sample, so also look for its data. */
enum code config_origin_of(const char *path, struct arena *arena, enum config_origin *out, struct err *err);

#endif
