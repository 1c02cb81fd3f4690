/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_PAGES_TLS_H
#define AGENT_SERVE_PAGES_TLS_H

#include "agent/sync/agent.h"
#include "net/http.h"

/* TLS on the agent's metrics endpoint. The functions behave like those of net/metrics_tls.h. */
struct agent_pages_tls;

enum code agent_pages_tls_new(const struct agent *agent, struct http_options *options, struct agent_pages_tls **out,
			      struct err *err);
void agent_pages_tls_free(struct agent_pages_tls *tls);

#endif
