/* SPDX-License-Identifier: Apache-2.0 */
#include "store/expiry.h"

#include "base/sum.h"
#include "store/reader.h"
#include "store/state.h"

#include <sys/param.h>

void reader_set_clock(struct reader *reader, int64_t (*now_ms)(void *ctx), void *ctx)
{
	reader->now_ms = now_ms;
	reader->clock_ctx = ctx;
}

int64_t reader_now_s(const struct reader *reader)
{
	return reader->now_ms != NULL ? reader->now_ms(reader->clock_ctx) / 1000 : 0;
}

struct period period_overlap(struct period a, struct period b)
{
	return (struct period){ MAX(a.from_s, b.from_s), MIN(a.until_s ?: b.until_s, b.until_s ?: a.until_s) };
}

bool period_has_expired(struct period *period, int64_t expires_at_s, int64_t now_s)
{
	bool has_expired = expires_at_s != 0 && expires_at_s <= now_s;

	*period = period_overlap(*period, has_expired ? (struct period){ .from_s = expires_at_s }
						      : (struct period){ .until_s = expires_at_s });
	return has_expired;
}

bool period_is_current(struct period period, const struct reader *reader)
{
	int64_t now_s = period.from_s != 0 || period.until_s != 0 ? reader_now_s(reader) : 0;

	return now_s >= period.from_s && (period.until_s == 0 || now_s < period.until_s);
}

int64_t view_now_s(struct view *view)
{
	if (view->now_s == 0)
		view->now_s = reader_now_s(view->reader);
	return view->now_s;
}

bool view_has_expired(struct view *view, int64_t expires_at_s)
{
	return expires_at_s != 0 && period_has_expired(&view->period, expires_at_s, view_now_s(view));
}

struct period view_period(const struct view *view)
{
	return view->period;
}

uint64_t topic_of_second(int64_t time_s)
{
	return sum_add(0, &time_s, sizeof time_s);
}

enum code view_caller_rights(struct view *view, const char *spiffe_id, bool *admin, bool *downstream, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(view->db, SQL_ENTRY_RIGHTS_AT, CELLS(TEXT(spiffe_id), INT(view_now_s(view))), &q, &row, err));
	*admin = row && column_int(&q, 0) != 0;
	*downstream = row && column_int(&q, 1) != 0;
	return CODE_OK;
}

enum code view_stored_rights(struct view *view, const char *spiffe_id, bool *admin, bool *downstream, struct err *err)
{
	return rights_by_entry(view->db, spiffe_id, admin, downstream, err);
}
