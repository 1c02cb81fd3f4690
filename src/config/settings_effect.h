/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_SETTINGS_EFFECT_H
#define CONFIG_SETTINGS_EFFECT_H

#include "config/settings.h"

/* Which settings a running server has in effect. `started` is the configuration of its start, and `loaded` is that of
 * its last reload. The live keys come from `loaded`, and all others from `started`. */

unsigned settings_live_traits(const struct config *started);

/* The text `base`, in which the keys with one of these traits are replaced by those of `other`. */
const char *settings_combine(const char *base, const char *other, unsigned traits, struct arena *arena);
/* The text `base` with the administrators and the history of `wanted`, and without the issuers that differ there. The
 * result is valid wherever `base` is, and gives no access that `wanted` denies. */
const char *settings_narrow(const char *base, const char *wanted, struct arena *arena);

/* Whether the change from the text `base` to the settings of `next` affects a value that only a restart applies. */
bool settings_need_restart(const struct config *started, const char *base, const struct config *next);

struct setting_difference {
	const char *key;
	const char *value; /* in effect; NULL: none */
	int line;          /* of the cause in the configuration file; 0: the server has yet to apply the settings */
	bool affects_access, needs_restart;
};
/* Compares the settings in effect with the text `wanted`, in and below `keys`. */
size_t settings_differences(const struct config *started, const struct config *loaded, const char *wanted,
			    struct strings keys, struct arena *arena, struct setting_difference **out);

#endif
