/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_OBJECTS_H
#define KUBE_KUBE_OBJECTS_H

#include "kube/kube.h"

/* What an API server says of a service account's token, of a pod and of a node. All texts are SPIRE's, without what it puts before them;
 * all that is read lives in the arena. */
struct kube_asking {
	struct fetcher *fetcher; /* of the task's loop */
	const struct kube *kube;
	struct arena *arena;
	int64_t deadline_ms; /* clock_mono_ms */
	int status;          /* of the last request, as kube_ask says it */
};
/* Else nothing is said of what was asked: nobody is there, it is too busy, or it does not let us ask, as one that starts does for a moment. */
bool kube_has_judged(const struct kube_asking *asking);

struct kube_user {
	bool authenticated;
	const char *name;         /* "system:serviceaccount:NAMESPACE:ACCOUNT"; NULL: none */
	const struct json *groups;
	const struct json *extra; /* what kube_user_pod and kube_user_extra read */
};
/* TokenReview. No audiences: those of the API server. */
enum code kube_review_token(struct kube_asking *asking, const char *token, const char *const *audiences, size_t n,
			    struct kube_user *out, struct err *err);

struct kube_account {
	const char *namespace, *name;
};
bool kube_user_is_in(const struct kube_user *user, const char *group);
enum code kube_user_account(const struct kube_user *user, struct arena *arena, struct kube_account *out,
			    struct err *err);

/* The pod that the token is bound to: which = "name" or "UID". */
enum code kube_user_pod(const struct kube_user *user, const char *which, const char **out, struct err *err);

/* A fact about the token's binding, such as "pod-name" or "node-uid". NULL: the API server does not say. It names nodes
 * since Kubernetes 1.30. */
const char *kube_user_extra(const struct kube_user *user, const char *key);

struct kube_pod {
	const char *uid, *node_name, *host_ip; /* "": none */
	const char *owner_uid;                 /* of the controller that made it: a StatefulSet, a DaemonSet; "": none */
	const char *phase;                     /* "Pending", "Running" and so on; "": none */
	const struct json *labels;             /* an object, or NULL */
	const struct json *object;             /* the whole pod */
};
enum code kube_get_pod(struct kube_asking *asking, const char *namespace, const char *name, struct kube_pod *out,
		       struct err *err);

struct kube_node {
	const char *uid; /* "": none */
	const struct json *labels;
};
enum code kube_get_node(struct kube_asking *asking, const char *name, struct kube_node *out, struct err *err);

/* Any object, by its path from the first slash. */
enum code kube_get(struct kube_asking *asking, const char *path, const struct json **out, struct err *err);

/* A JWKS document: who has signed the tokens of its service accounts. */
enum code kube_get_keys(struct kube_asking *asking, const struct json **out, struct err *err);

#endif
