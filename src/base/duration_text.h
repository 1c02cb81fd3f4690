/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_DURATION_TEXT_H
#define BASE_DURATION_TEXT_H

#include "base/gotext.h"

#include <stdbool.h>

/* Durations in Trefoil's own messages. go_format_duration is for SPIRE's texts, and for stored or compared values. */

/* For an age or a wait. Rounds down to at most two units: "45s", "12m30s", "3h5m", "2d4h". */
const char *duration_rounded(int64_t seconds, struct arena *arena);
/* For a value that the user can put into a flag or a configuration file: "250ms", "1h30m", "720h". */
const char *duration_exact(int64_t ns, struct arena *arena);

/* Reads what users type: one of Go's durations, or a number of days such as "30d". */
bool duration_parse(const char *text, int64_t *ns);

#endif
