/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/backup_reports.h"

#include "raft/member_table.h"

/* Under the lock. */
struct backup_reports {
	struct buf own;
	struct backup_record {
		uint64_t member; /* 0: unused */
		struct buf report;
	} others[CONF_MAX];
};

void backup_reports_init(struct replica *r)
{
	r->backup_reports = arena_zalloc(r->arena, sizeof *r->backup_reports);
}

void backup_reports_close(struct replica *r)
{
	buf_done(&r->backup_reports->own);
	for (size_t i = 0; i < CONF_MAX; i++)
		buf_done(&r->backup_reports->others[i].report);
}

static bool is_present(const struct replica *r, uint64_t member)
{
	const Pb__Member *row = member_table_get(r, member);

	return row != NULL && !row->removed;
}

static struct backup_record *find_record(const struct replica *r, uint64_t member)
{
	for (size_t i = 0; i < CONF_MAX; i++)
		if (r->backup_reports->others[i].member == member)
			return &r->backup_reports->others[i];
	return NULL;
}

static void replace(struct buf *stored, struct span report)
{
	stored->len = 0;
	if (report.len > 0)
		buf_append(stored, report.data, report.len);
}

void backup_reports_receive(struct replica *r, uint64_t member, struct span report)
{
	struct backup_record *record = find_record(r, member);

	if (!is_present(r, member) || report.len > BACKUP_REPORT_MAX)
		return;
	for (size_t i = 0; i < CONF_MAX && record == NULL; i++)
		if (!is_present(r, r->backup_reports->others[i].member))
			record = &r->backup_reports->others[i];
	if (record == NULL)
		return;
	pthread_mutex_lock(&r->lock);
	record->member = member;
	replace(&record->report, report);
	pthread_mutex_unlock(&r->lock);
}

void backup_reports_set_own(struct replica *r, struct span report)
{
	pthread_mutex_lock(&r->lock);
	replace(&r->backup_reports->own, report);
	pthread_mutex_unlock(&r->lock);
}

struct span backup_reports_get(struct replica *r, uint64_t member, struct arena *arena)
{
	const struct backup_record *record;
	struct span report = { 0 };

	pthread_mutex_lock(&r->lock);
	record = find_record(r, member);
	if (member == r->id)
		report = buf_span(&r->backup_reports->own);
	else if (record != NULL)
		report = buf_span(&record->report);
	if (report.len > 0)
		report.data = arena_memdup(arena, report.data, report.len);
	pthread_mutex_unlock(&r->lock);
	return report;
}
