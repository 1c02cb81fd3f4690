/* SPDX-License-Identifier: Apache-2.0 */
/* history {}: how long the change history keeps records, and how many. */
#include "config/config_raw.h"

#include <inttypes.h>

enum { RECORDS_MIN = 100, RECORDS_MAX = 10 * 1000 * 1000 };

enum code check_history(struct check *c, struct err *err)
{
	const struct raw_history *raw = &c->raw->history;
	int64_t given = raw->max_records == INT64_MAX ? 0 : raw->max_records; /* OPTION_LIMIT stores 0 as INT64_MAX */

	TRY(read_seconds("history.keep", raw->keep, &c->out->history.keep_s, err));
	if (given < RECORDS_MIN || given > RECORDS_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "history.max_records: expected a number from %d to %d, got %" PRId64 "%s", RECORDS_MIN,
			       RECORDS_MAX, given, given == 0 ? "; to stop the recording, set keep = \"0\"" : "");
	c->out->history.max_records = (uint64_t)given;
	return CODE_OK;
}
