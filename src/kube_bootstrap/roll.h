/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_BOOTSTRAP_ROLL_H
#define KUBE_BOOTSTRAP_ROLL_H

#include "config/kubernetes.h"
#include "kube/kube.h"
#include "raft/link/peer_key.h"

/* The roll: a ConfigMap in which each pod of a cluster writes down what it has of the cluster's state. It writes "joining" before it gets any,
 * "held" as a member, and "none" when it starts without. So where all others say "none", there is no state: who then is the first to write
 * that he founds a cluster does. The API server takes a change only of what the writer has seen. */
enum roll_state { ROLL_NONE, ROLL_JOINING, ROLL_HELD };

struct roll_row {
	const char *name;    /* of the pod and of the member */
	const char *address; /* HOST:PORT that members dial */
	const char *node_id; /* of the data directory: another volume has another one */
	struct pin pin;
	enum roll_state state;
};

struct roll {
	const char *version;    /* of the object, as it was read */
	struct roll_cluster {
		const char *id; /* "": nobody has founded one */
		uint64_t epoch; /* a recovery raises it */
	} cluster;
	struct roll_row *rows;
	size_t n;
};

struct roll_place {
	struct fetcher *fetcher; /* of the task's loop */
	const struct config_kubernetes *config;
	const char *namespace;
};

/* Sets everything but the fetcher. Blocks. */
enum code roll_locate(const struct config_kubernetes *config, struct arena *arena, struct roll_place *out,
		      struct err *err);

/* From a task. What is read lives in the arena. Texts name the ConfigMap and, where it is the role's or the installation's fault, the way
 * out. INVALID_ARGUMENT: somebody has written something else into it. */
enum code roll_read(const struct roll_place *place, struct arena *arena, struct roll *out, struct err *err);

/* The own row, and which cluster it is unless that is NULL. ABORTED: it is not as it was read any more. */
enum code roll_write(const struct roll_place *place, const struct roll *seen, const struct roll_cluster *cluster,
		     const struct roll_row *row, struct err *err);
/* The row of a member that was removed goes. */
enum code roll_strike(const struct roll_place *place, const struct roll *seen, const char *name, struct err *err);

/* Replaces all records with a reservation for the pod `name`, whose volume receives a restore. The reservation has
 * placeholders for the cluster ID and that pod's node ID. The restored node's first write replaces it. */
enum code roll_reserve(const struct roll_place *place, const struct roll *seen, const char *name, const char *address,
		       struct err *err);
const char *roll_reserved_for(const struct roll *roll); /* the pod's name; NULL: there is no reservation */

const struct roll_row *roll_find(const struct roll *roll, const char *name); /* NULL: there is none */
/* The most that anybody but this one says. */
enum roll_state roll_others(const struct roll *roll, const char *name);

/* What the ConfigMap holds, without the API server. */
enum code roll_parse(const struct json *object, struct arena *arena, struct roll *out, struct err *err);
void roll_put_row(const struct roll_row *row, struct buf *out); /* a row's value */

#endif
