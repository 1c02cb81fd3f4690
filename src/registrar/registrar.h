/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REGISTRAR_REGISTRAR_H
#define REGISTRAR_REGISTRAR_H

#include "base/err.h"
#include "server/server.h"

/* Keeps an entry for each pod that asks for a SPIFFE ID by its annotation (config/registrar.h): on a loop and a thread of its own, and only
 * while this node leads. */
struct registrar;

/* NULL without a registrar {} block. Opens a reader of the state. */
enum code registrar_new(struct server *server, struct registrar **out, struct err *err);
void registrar_start(struct registrar *registrar);
void registrar_stop(struct registrar *registrar); /* its thread has ended when it returns. NULL is fine */
void registrar_free(struct registrar *registrar); /* stopped, or never started; not from within a task. NULL is fine */

/* From a task of any loop: an encoded ClusterPods about a SPIFFE ID's path, as this node knows it. It knows nothing while it does not lead. */
enum code registrar_pods(struct registrar *registrar, const char *path, int64_t deadline_ms, struct buf *answer, struct err *err);

#endif
