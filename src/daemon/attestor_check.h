/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_ATTESTOR_CHECK_H
#define DAEMON_ATTESTOR_CHECK_H

#include "preflight/preflight.h"
#include "store/restore.h"

/* Predicts which agents the built-in NodeAttestors would reject, although the server starts. */
struct attestor_check;

/* Loads the kubeconfigs of k8s_psat and the CAs of x509pop, and warns about those that are unusable. The result is
 * allocated in the preflight's arena. */
const struct attestor_check *attestor_check_new(struct preflight *preflight);

/* Returns why the agent could not attest again, with the remedy, or NULL if no reason is known. The text is the same
 * for all agents with the same problem. `check` is a struct attestor_check, whose preflight must still exist.
 *
 * For the first agent of each Kubernetes cluster, this blocks while it tries the cluster's credentials at the API
 * server, and may add a warning. `run` and `validate` have no agents to check, so they stay offline. */
const char *attestor_check_agent(const void *check, const Pb__SnapshotAgent *agent, struct arena *arena);

/* Returns why a kubeconfig is unusable, with the remedy, or NULL if it is usable or hidden. `path` is NULL for the
 * pod's service account. */
const char *kubeconfig_problem(struct preflight *preflight, const char *path);

#endif
