/* SPDX-License-Identifier: Apache-2.0 */
#include "api/order_cutoff.h"

#include "availability/availability.h"
#include "base/clock.h"
#include "base/span_text.h"
#include "server/server.h"
#include "store/record.h"

#include <string.h>
#include <sys/param.h>

enum { WRITE_MS = 2000 }; /* a failed write must leave time for the sync */

/* An agent in a pod cannot know that it replaces another. So each Kubernetes cluster has a record of its own, which
 * its first agent writes. */
static const char *record_name(struct call *call)
{
	const char *cluster = text_after(
		call->caller->id, arena_printf(call->arena, "spiffe://%s/spire/agent/k8s_psat/", call->server->td));

	return cluster == NULL
		       ? RECORD_OF_ORDER
		       : arena_printf(call->arena, RECORD_OF_ORDER "/%.*s", (int)strcspn(cluster, "/"), cluster);
}

struct cutoffs {
	Pb__OrderRecord *own, *general;
	uint64_t now;
};

static enum code read_cutoffs(struct call *call, const char *name, struct cutoffs *out)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	TRY(view_record(view, name, &pb__order_record__descriptor, call->arena, &out->own, call->err));
	TRY(view_record(view, RECORD_OF_ORDER, &pb__order_record__descriptor, call->arena, &out->general, call->err));
	return view_newest_age(view, &out->now, call->err);
}

static bool store_cutoff(struct call *call, const char *name, uint64_t cutoff)
{
	Pb__OrderRecord record = PB__ORDER_RECORD__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;

	record.cutoff = cutoff;
	command.kind_case = PB__COMMAND__KIND_JOURNAL_SET;
	command.journal_set = record_write(name, &record, INT64_MAX, call->arena);
	command.unguarded_because = "agents that ask at the same time get nearly the same cut-off";
	return availability_has_leader(call->server) &&
	       propose(call->server->replica, &command, MIN(call->deadline_ms, clock_mono_ms() + WRITE_MS), call->arena,
		       &outcome, &(struct err){ 0 }) == CODE_OK &&
	       outcome->code == CODE_OK;
}

enum code order_cutoff_of(struct call *call, bool replaces_agent, uint64_t *out)
{
	const char *name = record_name(call);
	struct cutoffs found;
	uint64_t shared;

	TRY(read_cutoffs(call, name, &found));
	shared = found.own->cutoff;
	if (shared == 0 && !store_cutoff(call, name, found.now)) /* at a signer, or without a quorum */
		shared = found.general->cutoff;
	*out = replaces_agent || shared == 0 ? found.now : shared;
	return CODE_OK;
}
