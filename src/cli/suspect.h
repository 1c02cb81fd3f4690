/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_SUSPECT_H
#define CLI_SUSPECT_H

#include "cli/flags.h"

/* Values that are valid, but cannot be what the user meant: a time in milliseconds, a list in one string. A command
 * uses such a value as SPIRE does, and warns on standard error. One table has the flags and the keys of JSON files. */

/* Prints the warnings for a command's parsed flags. */
void suspect_flags(const struct flag_set *set, const void *options, struct arena *arena);

/* The warning for the value of a JSON key, or NULL. */
const char *suspect_number(const char *key, int64_t value, struct arena *arena);
const char *suspect_text(const char *key, const char *value, struct arena *arena);
const char *suspect_selector(const char *type, const char *value, struct arena *arena);

#endif
