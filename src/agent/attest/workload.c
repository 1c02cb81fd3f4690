/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/attest/workload.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/task.h"
#include "config/agent.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#define SUBSYSTEM KV("subsystem_name", "workload_attestor")
enum { PROC_FILE_MAX = 16 << 20 };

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
	OWN_BUF list = { 0 };

	buf_put(&list, '[');
	TEXTS_FOR (at, selectors)
		buf_printf(&list, "%stype:\"%.*s\" value:\"%s\"", at == selectors ? "" : " ", (int)strcspn(at, ":"), at, strchr(at, ':') + 1);
	buf_put(&list, ']');
	log_debug("PID attested to have selectors", SUBSYSTEM, KV_NUM("pid", pid), KV("selectors", buf_text(&list)));
}

void workload_attest(const struct config *config, const struct workload *workload, struct buf *selectors)
{
	int64_t began_us = clock_mono_us();
	struct err err;

	for (const struct workload_attestor *at = config->agent->workload_attestors; at != NULL && !task_cancelled(); at = at->next) {
		int64_t own_us = clock_mono_us();
		size_t before = selectors->len;
		enum code rc = at->attest(at, workload, selectors, &err);

		if (config->prometheus_enabled)
			count_one(at->name, rc, own_us);
		if (rc == CODE_OK)
			continue;
		selectors->len = before;
		if (task_cancelled())
			return;
		err_wrap(&err, rc, "workload attestor \"%s\" failed", at->name);
		log_error("Failed to collect all selectors for PID", SUBSYSTEM, KV_NUM("pid", workload->pid), KV("error", err.text));
	}
	if (config->prometheus_enabled)
		count_all(buf_text(selectors), began_us);
	if (log_enabled(LOG_DEBUG))
		log_selectors(workload->pid, buf_text(selectors));
}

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
