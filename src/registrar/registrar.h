/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REGISTRAR_REGISTRAR_H
#define REGISTRAR_REGISTRAR_H

#include "base/err.h"
#include "server/server.h"

/* Keeps an entry for each pod that should have a SPIFFE ID (config/registrar.h), on its own thread. The leader stores
 * the entries. Without a quorum, each member keeps the new ones in memory (provisional.h). */
struct registrar;

/* NULL without a registrar {} block. Opens a reader of the state. */
enum code registrar_new(struct server *server, struct registrar **out, struct err *err);
void registrar_start(struct registrar *registrar);
void registrar_stop(struct registrar *registrar); /* its thread has ended when it returns. NULL is fine */
void registrar_free(struct registrar *registrar); /* stopped, or never started; not from within a task. NULL is fine */

enum { REGISTRAR_NAMES_MAX = 500 }; /* further entry_ids of a request are ignored */

/* From a task of any loop: answers an encoded ClusterPodsRequest. A follower with a leader knows no pods. */
enum code registrar_pods(struct registrar *registrar, struct span request, int64_t deadline_ms, struct buf *answer,
			 struct err *err);

#endif
