/* SPDX-License-Identifier: Apache-2.0 */
/* A probe runs in the task that needs its result. Only one probe of a kind is in flight, and the tasks that waited for
 * it share the result. A probe whose task is cancelled has no result. */
#include "api/attest/psat_outage.h"

#include "base/clock.h"
#include "base/task.h"
#include "base/turns.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

/* The token, pod name and node name of a probe. A rejected token and a 404 are answers. */
#define PROBE_NAME NAME "-probe"

enum {
	PROBE_MS = 10 * 1000, /* with the lane's 15 s, this fits into an agent's deadline of 30 s */
	SECOND_US = 1000 * 1000,
};

/* Times are from clock_mono_us; 0 means never. */
struct history {
	_Atomic int64_t answered_us; /* the last answer, to a probe or to an attestation */
	struct turns turn;           /* held while probing; guards the fields below */
	int64_t probe_began_us, probe_ended_us;
	int probe_status;
};

struct psat_outage {
	const char *kubeconfig;
	char *namespace;
	struct history kinds[PSAT_REQUESTS];
};

struct psat_outage *psat_outage_new(const char *kubeconfig, const char *account)
{
	struct psat_outage *outage = xcalloc(1, sizeof *outage);
	size_t len = strcspn(account, ":");

	outage->kubeconfig = kubeconfig;
	outage->namespace = memcpy(xcalloc(len + 1, 1), account, len);
	for (int kind = 0; kind < PSAT_REQUESTS; kind++)
		turns_init(&outage->kinds[kind].turn, 1);
	return outage;
}

void psat_outage_free(struct psat_outage *outage)
{
	for (int kind = 0; kind < PSAT_REQUESTS; kind++)
		turns_done(&outage->kinds[kind].turn);
	free(outage->namespace);
	free(outage);
}

/* An API server that is starting answers 401 or 403 for a moment. Callers can cause the other 4xx codes: a flood of
 * attestations gets the probes throttled with 429, too. */
bool psat_outage_suspected(int status)
{
	return status == 0 || status == 401 || status == 403 || status >= 500;
}

void psat_outage_note(struct psat_outage *outage, enum psat_request kind, int status)
{
	if ((status >= 200 && status <= 299) || (status == 404 && kind != PSAT_REVIEW))
		outage->kinds[kind].answered_us = clock_mono_us();
}

/* The caller holds the turn. Fails if the probe has no result. */
static enum code probe(struct psat_outage *outage, enum psat_request kind, struct fetcher *fetcher, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct kube_asking asking = { .fetcher = fetcher, .arena = arena, .deadline_ms = clock_mono_ms() + PROBE_MS };
	struct history *history = &outage->kinds[kind];
	int64_t began_us = clock_mono_us();
	struct kube *kube;

	TRY(kube_find(outage->kubeconfig, arena, &kube, err));
	asking.kube = kube;
	/* Only the HTTP status matters. */
	if (kind == PSAT_REVIEW)
		(void)kube_review_token(&asking, PROBE_NAME, NULL, 0, &(struct kube_user){ 0 }, err);
	else if (kind == PSAT_POD)
		(void)kube_get_pod(&asking, outage->namespace, PROBE_NAME, &(struct kube_pod){ 0 }, err);
	else
		(void)kube_get_node(&asking, PROBE_NAME, &(struct kube_node){ 0 }, err);
	if (task_cancelled())
		return err_set(err, CODE_CANCELLED, "the probe was canceled");
	psat_outage_note(outage, kind, asking.status);
	history->probe_began_us = began_us;
	history->probe_ended_us = clock_mono_us();
	history->probe_status = asking.status;
	return CODE_OK;
}

void psat_outage_probe(struct psat_outage *outage, struct fetcher *fetcher)
{
	struct err ignored = { 0 };

	for (enum psat_request kind = 0; kind < PSAT_REQUESTS; kind++) {
		if (task_cancelled() || turns_take(&outage->kinds[kind].turn, INT64_MAX) != CODE_OK)
			return;
		(void)probe(outage, kind, fetcher, &ignored);
		turns_give(&outage->kinds[kind].turn);
	}
}

/* The caller holds the turn. */
static enum code confirm(struct psat_outage *outage, const struct psat_outage_query *query, int64_t *silent_s,
			 struct err *err)
{
	const struct history *history = &outage->kinds[query->kind];
	int64_t answered_us;

	if (history->probe_ended_us <= query->began_us)
		TRY(probe(outage, query->kind, query->fetcher, err));
	if (!psat_outage_suspected(history->probe_status))
		return err_set(err, CODE_FAILED_PRECONDITION, "no outage: a probe got status %d",
			       history->probe_status);
	answered_us = history->answered_us;
	if (answered_us >= history->probe_began_us)
		return err_set(err, CODE_FAILED_PRECONDITION, "no outage: the API server answers other attestations");
	if (answered_us == 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "the API server has not answered since startup");
	*silent_s = (clock_mono_us() - answered_us) / SECOND_US;
	if (*silent_s >= query->max_staleness_s)
		return err_set(err, CODE_FAILED_PRECONDITION, "the API server has not answered for %lld s",
			       (long long)*silent_s);
	return CODE_OK;
}

enum code psat_outage_confirm(struct psat_outage *outage, const struct psat_outage_query *query, int64_t *silent_s,
			      struct err *err)
{
	struct turns *turn = &outage->kinds[query->kind].turn;
	enum code rc = CODE_DEADLINE_EXCEEDED;

	if (clock_mono_ms() < query->deadline_ms)
		rc = turns_take(turn, query->deadline_ms);
	if (rc != CODE_OK)
		return err_set(err, rc, "the call ended before an outage was confirmed");
	rc = confirm(outage, query, silent_s, err);
	turns_give(turn);
	return rc;
}
