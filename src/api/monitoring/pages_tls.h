/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_MONITORING_PAGES_TLS_H
#define API_MONITORING_PAGES_TLS_H

#include "net/http.h"
#include "server/server.h"

/* TLS of the page of metrics: what it shows, and who may read it. On one thread. */
struct pages_tls;

/* Fills `tls` and `peer` of the options. `reader` is the caller's, and outlives it. */
enum code pages_tls_new(struct server *server, struct reader *reader, struct http_options *options, struct pages_tls **out,
			struct err *err);
void pages_tls_free(struct pages_tls *tls); /* NULL is fine */

#endif
