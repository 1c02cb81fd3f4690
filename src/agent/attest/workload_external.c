/* SPDX-License-Identifier: Apache-2.0 */
/* WorkloadAttestors that are external plugins. A call is made as a stream, which has two deadlines: a plugin that is away holds callers up for
 * a moment, one that works may take its time. */
#include "agent/attest/workload.h"

#include "base/clock.h"
#include "base/fault.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"

enum {
	AWAIT_MS = 3000,
	ANSWER_MS = 60 * 1000, /* SPIRE's k8s looks for a pod for half of that */
};

static enum code open_plugin(const struct config *config, struct workload_attestor *attestor, struct err *err)
{
	return external_open(config, attestor->keys, (struct external **)&attestor->self, err);
}

static void close_plugin(struct workload_attestor *attestor)
{
	external_close(attestor->self);
}

static enum code ask(const struct workload_attestor *attestor, struct external_stream *stream,
		     const struct workload *workload, struct buf *selectors, struct err *err)
{
	Pb__PluginProcess request = PB__PLUGIN_PROCESS__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__PluginSelectors *answer, *more;
	int64_t deadline_ms;

	request.pid = workload->pid;
	external_send(stream, &request);
	external_send_end(stream);
	deadline_ms = clock_mono_ms() + fault_number("plugin.answer_ms", ANSWER_MS);
	TRY(external_recv(stream, &pb__plugin_selectors__descriptor, arena, (void **)&answer, deadline_ms, err));
	TRY(external_recv(stream, &pb__plugin_selectors__descriptor, arena, (void **)&more, deadline_ms, err));
	if (answer == NULL || more != NULL)
		return err_set(err, CODE_INTERNAL,
			       "workloadattestor(%s): the plugin did not return exactly one response", attestor->name);
	for (size_t i = 0; i < answer->n_values; i++)
		texts_add(selectors, "%s:%s", attestor->name, answer->values[i]);
	return CODE_OK;
}

/* A second attempt reaches the new process if the plugin was restarted during the first. */
static enum code attest(const struct workload_attestor *attestor, const struct workload *workload,
			struct buf *selectors, struct err *err)
{
	enum code rc = CODE_UNAVAILABLE;

	for (int attempt = 0; rc == CODE_UNAVAILABLE && attempt < 2; attempt++) {
		int64_t deadline_ms = clock_mono_ms() + fault_number("plugin.await_ms", AWAIT_MS);
		OWN_STRUCT(external_stream) stream = NULL;

		TRY(external_stream_open(attestor->self, "Attest", NULL, deadline_ms, &stream, err));
		rc = ask(attestor, stream, workload, selectors, err);
	}
	return rc;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct config_plugin *declared = data;

	TRY(external_check(declared, err));
	workload_attestor_add(c, &(struct workload_attestor){ .name = declared->name, .keys = declared, .open = open_plugin, .close = close_plugin, .attest = attest });
	return CODE_OK;
}

PLUGIN(workload_external) = { .type = "WorkloadAttestor", .external = true, .check = check };
