/* SPDX-License-Identifier: Apache-2.0 */
/* Shows a failure to systemd at once, and to the agent if it lasts. The agent forgets a report that is not repeated, so
 * the problem of a process that has exited disappears, and a restarted agent catches up. */
#include "agent/files/files.h"
#include "agent_status.pb-c.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/systemd.h"

enum { GRACE_MS = 10 * 1000, REPEAT_MS = 15 * 1000 };

/* Returns the earliest stage that fails, or NULL. The agent already knows of a caller without any identity. */
static const struct files_retry *describe(struct files *files, Pb__FilesReport *out)
{
	bool waits = files->watching.error.code == CODE_NOT_FOUND;
	const struct svid_choice *choice = &files->options->choice;

	out->directory = files->directory.path;
	out->spiffe_id = waits && files->spiffe_id.len == 0 ? choice->spiffe_id : buf_text(&files->spiffe_id);
	out->hint = waits ? choice->hint : buf_text(&files->hint);
	if (files->watching.since_ms != 0) {
		out->state = waits ? PB__FILES_REPORT__STATE__WAITING : PB__FILES_REPORT__STATE__WORKING;
		return &files->watching;
	}
	if (files->writing.since_ms != 0) {
		out->state = PB__FILES_REPORT__STATE__WRITE_FAILING;
		return &files->writing;
	}
	out->state = files->reloading.since_ms != 0 ? PB__FILES_REPORT__STATE__RELOAD_FAILING : out->state;
	return files->reloading.since_ms != 0 ? &files->reloading : NULL;
}

void files_report_task(void *arg)
{
	Pb__FilesReport__State reported = PB__FILES_REPORT__STATE__WORKING;
	int64_t next_ms = INT64_MAX, repeat_ms = 0;
	struct files *files = arg;
	bool is_supported = true;

	while (files_wait(&files->wake_reporter, next_ms)) {
		Pb__FilesReport report = PB__FILES_REPORT__INIT;
		const struct files_retry *failure = describe(files, &report);
		OWN_STRUCT(arena) arena = arena_new();
		Pb__Empty *reply;

		report.error = failure != NULL ? failure->error.text : "";
		systemd_say("", failure != NULL
					? arena_printf(arena, "%s: %s", failure->logged, printable(report.error))
					: "");
		if (failure == NULL || report.state == PB__FILES_REPORT__STATE__WORKING)
			next_ms = report.state != reported ? 0 : INT64_MAX;
		else
			next_ms = report.state != reported ? failure->since_ms + job_time_ms(GRACE_MS) : repeat_ms;
		if (clock_mono_ms() < next_ms)
			continue;
		is_supported = is_supported && files_call(files, RPC(ReportFiles, &report, &reply), arena,
							  &(struct err){ 0 }) != CODE_UNIMPLEMENTED;
		reported = report.state;
		next_ms = repeat_ms = clock_mono_ms() + job_time_ms(REPEAT_MS);
	}
}
