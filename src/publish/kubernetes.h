/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_KUBERNETES_H
#define PUBLISH_KUBERNETES_H

#include "kube/kube.h"
#include "publish/publish.h"

/* Like kube_find, with a remedy that names the publishers' key kubeconfig_path. */
enum code publish_find_kube(const char *kubeconfig_path, struct arena *arena, struct kube **out, struct err *err);

/* A publish_look_fn's work for the block `cluster`. */
enum code publish_check_kube(const char *cluster, const char *kubeconfig_path, struct err *err);

/* Checks a publisher's "clusters" as a whole. */
enum code publish_check_clusters(struct check *c, const char *plugin, const struct blocks *clusters,
				 const struct section *section, struct err *err);

/* Reads the field `parent`.`key` of the object at `path`, and calls publish_note_read. *version receives the
 * precondition for the write, or NULL. */
enum code publish_read_field(struct publish_attempt *attempt, const struct kube *kube, const char *path,
			     const char *parent, const char *key, const char **version, struct err *err);

/* The resourceVersion that a write to this object should name, or NULL. */
const char *publish_resource_version(const struct publish_attempt *attempt, const struct json *object);

struct publish_apply {
	const char *plugin, *path, *body;
	bool has_version;       /* the body names a resourceVersion */
	const char *permission; /* follows "the account's role needs" in the error */
};

/* A server-side apply. The field manager is that of SPIRE's plugin, so that a migration in either direction needs no
 * change of ownership. */
enum code publish_apply(struct publish_attempt *attempt, const struct kube *kube, const struct publish_apply *apply,
			struct err *err);

#endif
