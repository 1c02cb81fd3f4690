/* SPDX-License-Identifier: Apache-2.0 */
/* Messages of peers. An accepted Raft message encodes to the same bytes. A backup report yields only printable text. */
#include "api/status/cluster_backups.h"
#include "backup/report.h"
#include "raft/consensus/codec.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_printable(const char *text)
{
	for (const char *c = text; *c != '\0'; c++)
		if (*c < ' ' || *c > '~')
			abort();
}

static void read_backup_report(struct span report)
{
	Pb__BackupOverview overview = PB__BACKUP_OVERVIEW__INIT;
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
	OWN_STRUCT(arena) arena = arena_new();

	overview.now = 1800000000;
	if (!backup_report_decode(report, "n2", arena, &overview))
		return;
	if (overview.n_blocks > BACKUP_REPORT_BLOCKS_MAX)
		abort();
	status.backups = &overview;
	cluster_add_backup_problems(arena, &status);
	for (size_t i = 0; i < status.n_problems; i++) {
		check_printable(status.problems[i]->text);
		check_printable(status.problems[i]->remedy);
		if (status.problems[i]->degrades)
			abort();
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct peer_message message;
	struct err err = { 0 };
	OWN_BUF back = { 0 };

	read_backup_report((struct span){ data, size });
	if (peer_decode(data, size, 2, 1, &message, &err) != CODE_OK) {
		if (err.text[0] == '\0')
			abort(); /* every refusal has a reason */
		return 0;
	}
	peer_encode(&message, &back);
	if (back.len != size || memcmp(back.data, data, size) != 0)
		abort();
	peer_message_done(&message);
	return 0;
}
