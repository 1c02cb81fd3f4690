/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_CERTIFICATES_H
#define CMD_EXPLAIN_CERTIFICATES_H

#include "cmd/explain/explain_chain.h"
#include "types.pb-c.h"

/* Explains Pod Certificates, which need neither an entry nor an agent. `entries` are those of result->chains, which
 * must have room for one more chain than there are entries. */
void explain_add_certificates(const Pb__ClusterPods *pods, Pb__Entry *const *entries, size_t n_entries,
			      struct arena *arena, struct explanation *result);

/* The Kubernetes cluster for whose Pod Certificates the entry has options, or NULL. */
const char *explain_certificate_cluster(const Pb__Entry *entry);

#endif
