/* SPDX-License-Identifier: Apache-2.0 */
/* WorkloadAttestors that are external plugins. A call is made as a stream, which has two deadlines: a plugin that is away holds callers up for
 * a moment, one that works may take its time. */
#include "agent/attest/workload.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/turns.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"

#include <stdlib.h>

enum {
	AWAIT_MS = 3000,
	ANSWER_MS = 60 * 1000, /* SPIRE's k8s looks for a pod for half of that */
	CALLS_MAX = 128,       /* in flight at the plugin */
	TENANT_CALLS_MAX = 12,
};

struct plugin_attestor {
	struct external *external;
	struct turns turns;
};

static enum code open_plugin(const struct config *config, struct workload_attestor *attestor, struct err *err)
{
	struct plugin_attestor *self;
	struct external *external;

	TRY(external_open(config, attestor->keys, &external, err));
	attestor->self = self = xcalloc(1, sizeof *self);
	self->external = external;
	turns_init_per_group(&self->turns, CALLS_MAX, TENANT_CALLS_MAX);
	return CODE_OK;
}

static void close_plugin(struct workload_attestor *attestor)
{
	struct plugin_attestor *self = attestor->self;

	external_close(self->external);
	turns_done(&self->turns);
	free(self);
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
static enum code ask_twice(const struct workload_attestor *attestor, const struct workload *workload,
			   struct buf *selectors, struct err *err)
{
	const struct plugin_attestor *self = attestor->self;
	enum code rc = CODE_UNAVAILABLE;

	for (int attempt = 0; rc == CODE_UNAVAILABLE && attempt < 2; attempt++) {
		int64_t deadline_ms = clock_mono_ms() + fault_number("plugin.await_ms", AWAIT_MS);
		OWN_STRUCT(external_stream) stream = NULL;

		TRY(external_stream_open(self->external, "Attest", NULL, deadline_ms, &stream, err));
		rc = ask(attestor, stream, workload, selectors, err);
	}
	return rc;
}

static enum code attest(const struct workload_attestor *attestor, const struct workload *workload,
			struct buf *selectors, struct err *err)
{
	struct plugin_attestor *self = attestor->self;
	enum code rc = turns_take(&self->turns, clock_mono_ms() + ANSWER_MS);

	if (rc != CODE_OK)
		return err_set(err, rc, "timed out waiting for earlier calls to the plugin");
	rc = ask_twice(attestor, workload, selectors, err);
	turns_give_after_request(&self->turns);
	return rc;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct config_plugin *declared = data;

	TRY(external_check(declared, err));
	workload_attestor_add(c, &(struct workload_attestor){ .name = declared->name,
							      .keys = declared,
							      .open = open_plugin,
							      .close = close_plugin,
							      .attest = attest,
							      .probe = attest });
	return CODE_OK;
}

PLUGIN(workload_external) = { .type = "WorkloadAttestor", .external = true, .check = check };
