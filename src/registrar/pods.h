/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REGISTRAR_PODS_H
#define REGISTRAR_PODS_H

#include "base/gojson.h"
#include "base/list.h"
#include "config/config.h"

#include <stdbool.h>
#include <stddef.h>

/* What an API server has said of the pods that ask for a SPIFFE ID, and of the nodes. Of one task at a time, which does not wait meanwhile. */

#define POD_ANNOTATION "spiffe.io/spiffe-id"

enum { POD_TEXT_MAX = 4096 }; /* of an annotation; a longer one is cut there, and refused for its length */

struct pod_said { /* each "" if there is none */
	const char *uid, *namespace, *name, *account, *node;
	const char *id, *federates; /* the annotations */
	const char *mirror;         /* a static pod: what its kubelet knows it by */
};

/* In the words of the object, which must stay. False: the pod has terminated. */
bool pod_read(const struct json *object, struct pod_said *out);

enum pod_problem { POD_REFUSED, POD_INVALID_FEDERATION, POD_MISSING_BUNDLE, POD_PROBLEMS };
enum pod_state { POD_STATE_GONE, POD_STATE_REGISTERED, POD_STATE_REFUSED, POD_STATE_WAITING, POD_STATES };

struct pod {
	struct pod_said said;
	bool gone;           /* so is what it asked for: its entry has to go, and then this */
	bool kept;           /* its entry is as it should be, as of the last look */
	char *refused;       /* why it gets none, as the log has it; NULL: it is not refused */
	char *passed;        /* ...and trust domains that it names in vain; NULL: none */
	char *other;         /* the entry of somebody else that gives it the same; NULL: none */
	struct link waits;   /* in a list of struct pods: to be compared with the state */
	unsigned seen;       /* by which list */
	char *texts;

	struct provisional_entry *provisional; /* NULL: none */
	uint64_t reported[POD_PROBLEMS];       /* checksums of the latest Events */
	enum pod_state counted_as;
	struct node *node;
	struct link on_node;
};

struct pods {
	void *by_uid, *nodes; /* of tsearch(3) */
	size_t n, n_nodes;
	struct link waiting, routine; /* something is new; nothing is */
	unsigned list, node_list; /* the number of the present one */
	struct link new_nodes;
	size_t counts[POD_STATES]; /* without the pods that are gone */
};

void pods_init(struct pods *pods);
void pods_done(struct pods *pods);

/* One that is new or says something else waits from then on. */
void pods_put(struct pods *pods, const struct pod_said *said);
void pods_gone(struct pods *pods, const char *uid);        /* fine if it is not known */
struct pod *pods_find(struct pods *pods, const char *uid); /* NULL: not known */
void pods_wait(struct pods *pods, struct pod *pod);        /* once, however often it is said */
void pods_look(struct pods *pods);                         /* all wait, as a matter of routine */
void pods_wait_on_node(struct pods *pods, const char *name);
void pods_count(struct pods *pods, struct pod *pod); /* after a change of `kept` or `refused` */
void pods_forget(struct pods *pods, struct pod *pod);
/* An entry is there whose pod nobody knows. */
struct pod *pods_add_gone(struct pods *pods, const char *uid);
void pods_each(struct pods *pods, void (*each)(struct pod *pod, void *ctx), void *ctx); /* must not add or forget any */

/* Who was not put since pods_begin is gone: after a list that came whole. */
void pods_begin(struct pods *pods);
void pods_end(struct pods *pods);

/* Nodes by name. True: that is news. */
bool nodes_put(struct pods *pods, const char *name, const char *uid);
/* The names of the nodes that have appeared or got another UID since the last call. */
struct strings nodes_take_new(struct pods *pods, struct arena *arena);
void nodes_gone(struct pods *pods, const char *name);
const char *nodes_uid(struct pods *pods, const char *name); /* NULL: not known */
void nodes_begin(struct pods *pods);
void nodes_end(struct pods *pods);

#endif
