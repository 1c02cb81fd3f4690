/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_KUBERNETES_H
#define PUBLISH_KUBERNETES_H

#include "kube/kube.h"
#include "publish/publish.h"

/* Reads `key` of the ConfigMap at `path`, and calls publish_note_read. *version receives the precondition for the
 * write, or NULL. */
enum code publish_read_config_map(struct publish_attempt *attempt, const struct kube *kube, const char *path,
				  const char *key, const char **version, struct err *err);

/* The resourceVersion that a write to this object should name, or NULL. */
const char *publish_resource_version(const struct publish_attempt *attempt, const struct json *object);

#endif
