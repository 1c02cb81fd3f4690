/* SPDX-License-Identifier: Apache-2.0 */
/* cluster { kubernetes {} }: how pods found a cluster and join it. */
#include "config/config_raw.h"
#include "config/kubernetes.h"

#include <string.h>

struct raw_kubernetes {
	const char *object, *namespace, *kube_config_file, *token_path, *remove_after;
};

static const struct option options[] = {
	OPT(STRING, raw_kubernetes, object, "object", NULL,
	    "Name of the ConfigMap in which the nodes record which members hold the cluster's state. Required"),
	OPT(STRING, raw_kubernetes, namespace, "namespace", NULL,
	    "Namespace of the ConfigMap and of the server pods. Default: the namespace of this pod"),
	OPT(STRING, raw_kubernetes, kube_config_file, "kube_config_file", NULL,
	    "Kubeconfig file for the Kubernetes API server. Default: the service account of the server's pod"),
	OPT(STRING, raw_kubernetes, token_path, "token_path", "/var/run/secrets/tokens/" NAME,
	    "File with the pod's projected service account token for the audience `" NAME "-members`"),
	OPT(STRING, raw_kubernetes, remove_after, "remove_after", "5m",
	    "How long a member's pod must be missing before the member is removed. `0` disables removal"),
	END,
};
const struct section section_cluster_kubernetes = { "cluster.kubernetes", 0, sizeof(struct raw_kubernetes), options };

/* As Kubernetes names objects. */
static bool is_object_name(const char *text)
{
	size_t len = strlen(text);

	return len > 0 && len <= 253 && strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-.") == len;
}

enum code check_cluster_kubernetes(struct check *c, struct err *err)
{
	const struct raw_node *node = &c->raw->cluster.kubernetes;
	struct raw_kubernetes *raw = arena_zalloc(c->arena, sizeof *raw);
	struct config_kubernetes *out;

	if (!node->there)
		return CODE_OK;
	if (node->literal != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "cluster.kubernetes: expected a block");
	TRY(decode_items(&c->decoder, &section_cluster_kubernetes, "cluster.kubernetes", node->items, raw, err));
	apply_initial(&section_cluster_kubernetes, raw);
	if (raw->object == NULL || !is_object_name(raw->object))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "cluster.kubernetes.object: expected the name of a ConfigMap, got %s",
			       go_quoted(c->arena, raw->object == NULL ? "" : raw->object));
	if (c->out->cluster.join_token_file != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "cluster.join_token_file: nodes join without a cluster token when cluster.kubernetes is "
			       "set; remove the key");
	out = arena_zalloc(c->arena, sizeof *out);
	*out = (struct config_kubernetes){ .object = raw->object,
					   .namespace = raw->namespace,
					   .kube_config_file = raw->kube_config_file,
					   .token_path = raw->token_path };
	TRY(read_seconds(
		arena_printf(c->arena, "cluster.kubernetes.remove_after: %s", go_quoted(c->arena, raw->remove_after)),
		raw->remove_after, &out->remove_after_s, err));
	c->out->cluster.kubernetes = out;
	return CODE_OK;
}
