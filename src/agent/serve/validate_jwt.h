/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_VALIDATE_JWT_H
#define AGENT_SERVE_VALIDATE_JWT_H

#include "agent/serve/identities.h"
#include "workload.pb-c.h"

/* By the bundles of the caller's identities. INVALID_ARGUMENT with SPIRE's texts. */
enum code validate_jwt(const struct config *config, const struct identities *ids, const Pb__WorkloadValidateRequest *request, struct arena *arena,
		       Pb__WorkloadValidateResponse *out, struct err *err);

#endif
