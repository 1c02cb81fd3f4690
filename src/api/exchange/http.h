/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_EXCHANGE_HTTP_H
#define API_EXCHANGE_HTTP_H

#include "federation/endpoint.h"

/* Adds the token exchange to a bundle endpoint that has not started: POST /x509, and POST /token (RFC 8693). */
struct exchange_http;

enum code exchange_http_open(struct server *server, struct endpoint *endpoint, struct exchange_http **out,
			     struct err *err);
void exchange_http_close(struct exchange_http *http); /* after endpoint_free; accepts NULL */

#endif
