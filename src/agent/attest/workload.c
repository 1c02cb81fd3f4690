/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/attest/workload.h"

#include "agent/attest/caller_log.h"
#include "agent/attest/probes.h"
#include "agent/attest/selector_filter.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/offload.h"
#include "base/reason.h"
#include "base/task.h"
#include "config/agent.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define SUBSYSTEM KV("subsystem_name", "workload_attestor")
enum { PROC_FILE_MAX = 1 << 20 /* the status of a process with 65,536 groups has 0.7 MiB */ };

void workload_attestor_add(struct check *c, const struct workload_attestor *attestor)
{
	struct workload_attestor **at = &c->out->agent->workload_attestors;

	while (*at != NULL)
		at = &(*at)->next;
	*at = arena_memdup(c->arena, attestor, sizeof *attestor);
}

enum code workload_attestors_open(const struct config *config, struct err *err)
{
	for (struct workload_attestor *at = config->agent->workload_attestors; at != NULL; at = at->next)
		if (at->open != NULL)
			TRY(at->open(config, at, err));
	return CODE_OK;
}

void workload_attestors_close(const struct config *config)
{
	for (struct workload_attestor *at = config->agent->workload_attestors; at != NULL; at = at->next)
		if (at->close != NULL && at->self != NULL)
			at->close(at);
}

static void count_one(const char *name, enum code rc, int64_t began_us)
{
	const struct metric_label *labels = METRIC_LABELS({ "attestor", name }, { "status", code_name((int)rc) });

	metric_add(metric_get(METRIC_COUNTER, "workload_api_workload_attestor", labels), 1);
	metric_observe(metric_get(METRIC_SUMMARY, "workload_api_workload_attestor_elapsed_time", labels), (double)(clock_mono_us() - began_us) / 1000);
}

static void count_all(const char *selectors, int64_t began_us)
{
	size_t n = 0;

	TEXTS_FOR (at, selectors)
		n++;
	metric_observe(metric_get(METRIC_SUMMARY, "workload_api_discovered_selectors", NULL), (double)n);
	metric_call("workload_api_workload_attestation", CODE_OK, (double)(clock_mono_us() - began_us) / 1000);
}

static void log_selectors(pid_t pid, const char *selectors)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF list = { 0 };

	buf_put(&list, '[');
	TEXTS_FOR (at, selectors) {
		const char *shown = selector_filter(at, (struct strings){ 0 }, arena), *colon = strchrnul(shown, ':');

		buf_printf(&list, "%stype:\"%.*s\" value:\"%s\"", at == selectors ? "" : " ", (int)(colon - shown),
			   shown, colon + (*colon == ':'));
	}
	buf_put(&list, ']');
	log_debug("PID attested to have selectors", SUBSYSTEM, KV_NUM("pid", pid), KV("selectors", buf_text(&list)));
}

enum code workload_reserve(const struct workload *workload, size_t bytes, struct err *err)
{
	return workload->reserve != NULL ? workload->reserve(workload, bytes, err) : CODE_OK;
}

/* Attestors beyond the 63rd share the last bit. */
static uint64_t next_bit(uint64_t bit)
{
	return bit << 1 != 0 ? bit << 1 : bit;
}

const char *workload_failed_attestor(const struct config *config, uint64_t failed)
{
	const struct workload_attestor *at = config->agent->workload_attestors;

	for (uint64_t bit = 1; (failed & bit) == 0 && at->next != NULL; bit = next_bit(bit))
		at = at->next;
	return at->name;
}

static void log_failure(const struct workload *workload, const char *name, struct err *why)
{
	const char *msg = "Failed to collect all selectors for PID";

	err_wrap(why, why->code, "workload attestor \"%s\" failed", name);
	if (workload->is_retry)
		log_debug(msg, SUBSYSTEM, KV_NUM("pid", workload->pid), KV("error", why->text));
	else
		log_for_caller(LOG_ERROR, task_owner(), msg, SUBSYSTEM, KV_NUM("pid", workload->pid),
			       KV("error", why->text));
}

enum code workload_attest(const struct config *config, const struct workload *workload, struct buf *selectors,
			  uint64_t *failed, struct err *err)
{
	struct workload_attestor *at = config->agent->workload_attestors;
	int64_t began_us = clock_mono_us();

	*failed = 0;
	TRY(workload_reserve(workload, 0, err));
	for (uint64_t bit = 1; at != NULL; at = at->next, bit = next_bit(bit)) {
		int64_t own_us = clock_mono_us();
		size_t before = selectors->len;
		enum code rc = at->attest(at, workload, selectors, err);
		bool is_early = rc == CODE_ABORTED && err->text[0] == '\0';

		if (config->metrics_enabled)
			count_one(at->name, is_early ? CODE_OK : rc, own_us);
		if (task_cancelled())
			return err_set(err, CODE_CANCELLED, "context canceled");
		if (rc == CODE_RESOURCE_EXHAUSTED && err->reason == REASON_CALLER_QUOTA)
			return rc;
		if (rc != CODE_OK && rc != CODE_ABORTED)
			selectors->len = before;
		if (rc != CODE_OK && rc != CODE_PERMISSION_DENIED)
			*failed |= bit;
		attestor_note_call(at, rc, err);
		if (rc != CODE_OK && !is_early)
			log_failure(workload, at->name, err);
		TRY(workload_reserve(workload, selectors->len, err));
	}
	if (config->metrics_enabled)
		count_all(buf_text(selectors), began_us);
	if (log_enabled(LOG_DEBUG))
		log_selectors(workload->pid, buf_text(selectors));
	return CODE_OK;
}

/* --- files of /proc --- */

const char *workload_path(const struct workload *workload, const char *name, struct buf *out)
{
	const char *root = getenv("HOST_PROC");

	buf_printf(out, "%s/%d/%s", root != NULL && root[0] != '\0' ? root : "/proc", (int)workload->pid, name);
	return buf_text(out);
}

enum code workload_read(const struct workload *workload, const char *name, struct buf *out, struct err *err)
{
	OWN_BUF path = { 0 };
	int fd = open(workload_path(workload, name, &path), O_RDONLY | O_CLOEXEC), why;

	if (fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "open", buf_text(&path));
	why = !file_read_fd(fd, PROC_FILE_MAX, out) ? errno : out->len > PROC_FILE_MAX ? EFBIG : 0;
	close(fd);
	return why == 0 ? CODE_OK : err_errno(err, CODE_INTERNAL, why, "read", buf_text(&path));
}

struct line_search {
	struct buf path, lines;
	const char *part, *failed_call;
	int error;
};

static void line_search_free(void *ctx)
{
	struct line_search *search = ctx;

	buf_done(&search->path);
	buf_done(&search->lines);
	free(search);
}

static void search_lines(void *ctx)
{
	struct line_search *search = ctx;
	FILE *file = fopen(buf_text(&search->path), "re");
	char *line = NULL;
	size_t size = 0;

	search->failed_call = file == NULL ? "open" : "read";
	if (file == NULL) {
		search->error = errno;
		return;
	}
	while (search->lines.len <= PROC_FILE_MAX && !offload_abandoned() && getline(&line, &size, file) > 0)
		if (strstr(line, search->part) != NULL)
			buf_puts(&search->lines, line);
	search->error = ferror(file) ? errno : search->lines.len > PROC_FILE_MAX ? EFBIG : 0;
	free(line);
	fclose(file);
}

enum code workload_read_lines(const struct workload *workload, const char *name, const char *part, struct buf *out,
			      struct err *err)
{
	struct line_search *search = xcalloc(1, sizeof *search);
	enum code rc = CODE_OK;

	workload_path(workload, name, &search->path);
	search->part = part;
	if (offload(search_lines, line_search_free, search) != CODE_OK)
		return err_set(err, CODE_CANCELLED, "context canceled");
	if (search->error != 0)
		rc = err_errno(err, CODE_INTERNAL, search->error, search->failed_call, buf_text(&search->path));
	else
		buf_puts(out, buf_text(&search->lines));
	line_search_free(search);
	return rc;
}
