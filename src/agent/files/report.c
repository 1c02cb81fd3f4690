/* SPDX-License-Identifier: Apache-2.0 */
/* Are the files valid and current? The answer depends on what has been written, so it also covers a task that hangs.
 * systemd learns of a failure at once, and the agent if it harms the files and lasts. The agent forgets a report that
 * is not repeated, so the problem of a process that has exited disappears, and a restarted agent catches up. */
#include "agent/files/files.h"
#include "agent_status.pb-c.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/systemd.h"

#include <sys/param.h>

enum { GRACE_MS = 10 * 1000, REPEAT_MS = 15 * 1000 };
enum { RECHECK_S = 300 }; /* the wall clock can jump */

/* Returns the failing task that is closest to the agent, because the others depend on it. NULL if none fails. */
static const struct files_retry *first_failure(const struct files *files)
{
	if (files->watching.since_ms != 0)
		return &files->watching;
	for (size_t i = 0; i < files->options->jwts.n; i++)
		if (files->tokens[i].fetching.since_ms != 0)
			return &files->tokens[i].fetching;
	if (files->writing.since_ms != 0)
		return &files->writing;
	return files->reloading.since_ms != 0 ? &files->reloading : NULL;
}

static void describe(struct files *files, Pb__FilesReport *out)
{
	const struct svid_choice *choice = &files->options->choice;
	const struct files_retry *failure = first_failure(files);

	out->directory = files->directory.path;
	out->spiffe_id = buf_text(&files->spiffe_id);
	out->hint = buf_text(&files->hint);
	if (files->is_withdrawn) {
		out->state = PB__FILES_REPORT__STATE__WAITING;
		out->spiffe_id = files->spiffe_id.len > 0 ? out->spiffe_id : choice->spiffe_id;
		out->hint = choice->hint;
	} else if (files->writing.since_ms != 0) {
		out->state = PB__FILES_REPORT__STATE__WRITE_FAILING;
		out->error = files->writing.error.text;
	} else if (files->reloading.since_ms != 0) {
		out->state = PB__FILES_REPORT__STATE__RELOAD_FAILING;
		out->error = files->reloading.error.text;
	} else if (clock_wall_s() >= files->current_until_s) {
		out->state = PB__FILES_REPORT__STATE__OUTDATED;
		out->error = failure != NULL ? failure->error.text : "no renewal was written; see the agent's log";
	}
}

/* Sends nothing while all is well, because the wrapped program may set a status of its own. */
static void notify_systemd(const struct files *files, bool *shows_failure, struct arena *arena)
{
	const struct files_retry *failure = first_failure(files);

	if (failure != NULL)
		systemd_say("", arena_printf(arena, "%s: %s", failure->logged, printable(failure->error.text)));
	else if (*shows_failure)
		systemd_say("", "");
	*shows_failure = failure != NULL;
}

void files_report_task(void *arg)
{
	Pb__FilesReport__State reported = PB__FILES_REPORT__STATE__WORKING;
	int64_t next_ms = 0, repeat_ms = 0, failing_since_ms = 0;
	struct files *files = arg;
	bool is_supported = true, shows_failure = false;

	while (files_wait(&files->wake_reporter, next_ms)) {
		Pb__FilesReport report = PB__FILES_REPORT__INIT;
		OWN_STRUCT(arena) arena = arena_new();
		Pb__Empty *reply;

		describe(files, &report);
		notify_systemd(files, &shows_failure, arena);
		if (report.state == PB__FILES_REPORT__STATE__WORKING) {
			int64_t left_s = MIN(files->current_until_s - clock_wall_s(), RECHECK_S);

			failing_since_ms = 0;
			next_ms = report.state != reported ? 0 : clock_mono_ms() + MAX(left_s, 1) * 1000;
		} else {
			failing_since_ms = failing_since_ms ?: clock_mono_ms();
			next_ms = report.state != reported ? failing_since_ms + job_time_ms(GRACE_MS) : repeat_ms;
		}
		if (clock_mono_ms() < next_ms)
			continue;
		is_supported = is_supported && files_call(files, RPC(ReportFiles, &report, &reply), arena,
							  &(struct err){ 0 }) != CODE_UNIMPLEMENTED;
		reported = report.state;
		next_ms = repeat_ms = clock_mono_ms() + job_time_ms(REPEAT_MS);
	}
}
