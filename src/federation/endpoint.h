/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_ENDPOINT_H
#define FEDERATION_ENDPOINT_H

#include "base/err.h"
#include "ca/key_manager.h"
#include "server/server.h"

/* The bundle endpoint (spire-operation.md 4.1): the own trust bundle for whoever asks, over TLS without a client
 * certificate, HTTP/1.1 and HTTP/2, at `/` and `/bundle`. A loop and a thread of its own: what strangers do to it, the
 * API does not feel. Every answer is of the state as it is then; a body is made once a change. A node
 * whose state may be outdated answers 503, because SPIRE would trust a revoked CA again. */
struct endpoint;
struct endpoint_service;

/* Each profile has its own endpoint. This takes its port and reads the files of https_web, before anything is written.
 * Errors name the file or the key of the configuration. *out is set even then, and endpoint_start keeps retrying. */
enum code endpoint_bind(struct server *server, enum config_endpoint_profile profile, struct endpoint **out,
			struct err *err);

/* Serves from here on. The state must be there. `keys`: for a certificate by ACME; stays until endpoint_free.
 * Unless `service` is NULL, the endpoint also serves its paths and `/bundle.pem`. */
enum code endpoint_start(struct endpoint *endpoint, struct key_manager *keys, const struct endpoint_service *service,
			 struct err *err);

/* From another thread, once it has started: the port, while its thread goes on (availability.md V1). With a cluster {} block it is closed
 * after endpoint_bind; without, open after endpoint_start. Closing hangs up on everybody; what cannot be opened is said in the log and
 * tried again. Again is harmless. */
void endpoint_set_port(struct endpoint *endpoint, bool open);

/* Hangs up on everybody; the thread has ended when it returns. NULL is fine, twice too. */
void endpoint_stop(struct endpoint *endpoint);
void endpoint_free(struct endpoint *endpoint); /* stops it, if need be; not from within a task. NULL is fine */

#endif
