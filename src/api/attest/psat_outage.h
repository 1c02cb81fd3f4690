/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_PSAT_OUTAGE_H
#define API_ATTEST_PSAT_OUTAGE_H

#include "kube/kube_objects.h"

/* Decides whether a cluster's API server has an outage, so that k8s_psat may accept a token by its signature.
 *
 * A failed attestation is no evidence: its caller chooses the token and the deadline, and can fill the lane. The only
 * evidence is a probe. A probe is a request with fixed content and a fixed timeout that does not wait in the lane.
 * Each kind of request is tracked separately, because one kind can fail alone. All loops share one psat_outage. */
struct psat_outage;

enum psat_request { PSAT_REVIEW, PSAT_POD, PSAT_NODE, PSAT_REQUESTS };

/* `kubeconfig`: as for kube_find; borrowed. `account`: "NAMESPACE:NAME"; the pod probe uses this namespace. */
struct psat_outage *psat_outage_new(const char *kubeconfig, const char *account);
void psat_outage_free(struct psat_outage *outage);

/* True if a request with this HTTP status (0: no response) may have failed because of an outage. */
bool psat_outage_suspected(int status);

/* Records the status of an attestation's request. An answer disproves an outage; a failure proves nothing. */
void psat_outage_note(struct psat_outage *outage, enum psat_request kind, int status);

/* In a task, periodically: sends one probe of each kind, so that the time of the last answer is recent. */
void psat_outage_probe(struct psat_outage *outage, struct fetcher *fetcher);

struct psat_outage_query {
	enum psat_request kind;  /* of the request that failed */
	struct fetcher *fetcher; /* of the task's loop */
	int64_t began_us;        /* clock_mono_us at the start of the attestation: older probes do not count */
	int64_t deadline_ms;     /* of the call */
	int64_t max_staleness_s;
};

/* In a task; may send a probe or wait for one. OK: there is an outage, and the last answer is *silent_s old, which is
 * less than max_staleness_s. Fails until this process has had an answer, so a restart cannot extend the limit. */
enum code psat_outage_confirm(struct psat_outage *outage, const struct psat_outage_query *query, int64_t *silent_s,
			      struct err *err);

#endif
