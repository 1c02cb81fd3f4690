/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/report.h"

#include "backup/schedule.h"
#include "proto/pb.h"

#include <string.h>

enum { NAME_MAX_LEN = 63, DECODED_MAX = 256 << 10 };
#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
#define TIME_MAX_S INT64_C(253402300799) /* the end of the year 9999 */

static int64_t clamp_seconds(int64_t s)
{
	return s < 0 ? 0 : s > TIME_MAX_S ? TIME_MAX_S : s;
}

static const char *sanitize_text(const char *text, struct arena *arena)
{
	char *copy = arena_strndup(arena, text, strnlen(text, BACKUP_TEXT_MAX - 1));

	for (char *c = copy; *c != '\0'; c++)
		if (*c < ' ' || *c > '~')
			*c = '?';
	return copy;
}

bool backup_report_sanitize(Pb__BackupState *block, struct arena *arena)
{
	size_t name_len = strlen(block->name);

	block->problem = sanitize_text(block->problem, arena);
	/* A report has space for one text in each block. */
	block->warning = block->problem[0] == '\0' ? sanitize_text(block->warning, arena) : "";
	block->interval_s = clamp_seconds(block->interval_s);
	block->started_at = clamp_seconds(block->started_at);
	block->taken_at = clamp_seconds(block->taken_at);
	block->usable_until = clamp_seconds(block->usable_until);
	block->expires_at = clamp_seconds(block->expires_at);
	/* The name becomes part of a command that an operator may copy into a shell. */
	return name_len > 0 && name_len <= NAME_MAX_LEN && strspn(block->name, NAME_CHARACTERS) == name_len;
}

void backup_report_encode(const Pb__BackupOverview *own, struct buf *out)
{
	Pb__BackupOverview report = PB__BACKUP_OVERVIEW__INIT;

	report.now = own->now > 0 ? own->now : 1; /* a report without blocks must not be empty */
	report.blocks = own->blocks;
	report.n_blocks = own->n_blocks < BACKUP_REPORT_BLOCKS_MAX ? own->n_blocks : BACKUP_REPORT_BLOCKS_MAX;
	pb_encode(&report, out);
}

bool backup_report_decode(struct span report, const char *node, struct arena *arena, Pb__BackupOverview *out)
{
	const Pb__BackupOverview *decoded;
	struct err ignored = { 0 };
	void *message;

	if (report.len == 0 || pb_parse_within(&pb__backup_overview__descriptor, report, arena, DECODED_MAX, &message,
					       &ignored) != CODE_OK)
		return false;
	decoded = message;
	for (size_t i = 0; i < decoded->n_blocks && i < BACKUP_REPORT_BLOCKS_MAX; i++) {
		Pb__BackupState *block = decoded->blocks[i];

		if (!backup_report_sanitize(block, arena))
			continue;
		block->node = node;
		block->unreachable = false;
		ARENA_PUSH(arena, out->blocks, out->n_blocks, block);
	}
	return true;
}
