/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_ENTRY_PAST_H
#define CMD_ADMIN_ENTRY_PAST_H

#include "cmd/history_point.h"
#include "entry.pb-c.h"

/* `entry show -at`: derives the entries of an earlier time from the current ones and the history. */

/* Refuses a point after which records are missing. */
enum code entry_past_position(struct cli *cli, const struct history_point *at, struct history_position *out,
			      struct err *err);

/* `list` has the current entries that match the filter and, unless it is empty, `entry_id`. Replaces them with those
 * that matched at the position. Omits the registrar's entries, and says so. */
enum code entry_past_rewind(struct cli *cli, struct history_position position,
			    const Pb__ListEntriesRequest__Filter *filter, const char *entry_id,
			    Pb__ListEntriesResponse *list, struct err *err);

#endif
