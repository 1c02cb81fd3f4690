/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_METRICS_TLS_H
#define NET_METRICS_TLS_H

#include "config/config.h"
#include "net/http.h"

/* TLS for the Prometheus endpoint of the server and the agent (telemetry.Prometheus.tls). It runs on one loop. */
struct metrics_tls;

/* What the program knows about SVIDs. */
struct metrics_tls_svids {
	struct identity *(*own)(void *ctx); /* for use_spire_svid: a reference, or NULL if there is no SVID yet */
	tls_verify_fn *verify;              /* for authorized_spiffe_ids; its `peer` is `ctx` */
	void *ctx;
};

/* Reads the files, and sets the TLS fields of `options`. */
enum code metrics_tls_new(const struct config *config, const struct metrics_tls_svids *svids,
			  struct http_options *options, struct metrics_tls **out, struct err *err);

/* Call it after the endpoint's connections have closed (http_close_then). NULL is fine. */
void metrics_tls_free(struct metrics_tls *tls);

#endif
