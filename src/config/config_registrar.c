/* SPDX-License-Identifier: Apache-2.0 */
/* registrar {}: whose annotations become entries. */
#include "base/id.h"
#include "config/config_raw.h"
#include "config/registrar.h"

#include <string.h>

enum { CLUSTER_NAME_MAX = 128 }; /* it goes into the ids of entries, which have 255 characters */

struct raw_cluster_of_pods {
	bool there;
	const char *name; /* the label */
	const char *kube_config_file;
};

struct raw_registrar_kubernetes {
	bool there;
	struct blocks clusters; /* struct raw_cluster_of_pods */
	struct raw_node allow;
	struct strings disabled_namespaces, identity_namespaces;
};

struct raw_registrar {
	bool there;
	struct raw_registrar_kubernetes kubernetes;
};

static const struct option cluster_options[] = {
	OPT(STRING, raw_cluster_of_pods, kube_config_file, "kube_config_file", NULL,
	    "Kubeconfig file for the Kubernetes API server. Default: the service account of the server's pod"),
	END,
};
static const struct section section_cluster_of_pods = { "registrar.kubernetes.clusters", 0, sizeof(struct raw_cluster_of_pods),
							cluster_options };

static const struct option kubernetes_options[] = {
	BLOCK(LABELLED, raw_registrar_kubernetes, clusters, "clusters", &section_cluster_of_pods,
	      "Kubernetes clusters whose pods are registered. The label is the cluster name that the agents use with "
	      "NodeAttestor `k8s_psat`. Required"),
	OPT(NODE, raw_registrar_kubernetes, allow, "allow", NULL,
	    "SPIFFE ID paths that the pods of a namespace may request in addition to `/ns/NAMESPACE/sa/ACCOUNT`, "
	    "such as `{ \"payments\" = [\"/payments/\"] }`. A path that ends in `/` allows all paths below it"),
	OPT(STRINGS, raw_registrar_kubernetes, identity_namespaces, "identity_namespaces", NULL,
	    "Namespaces in which each pod without the annotation gets the path `/ns/NAMESPACE/sa/ACCOUNT`"),
	OPT(STRINGS, raw_registrar_kubernetes, disabled_namespaces, "disabled_namespaces", NULL,
	    "Namespaces whose pods are never registered. Default: `[\"kube-system\", \"kube-public\"]`"),
	END,
};
static const struct section section_registrar_kubernetes = { "registrar.kubernetes", 0, sizeof(struct raw_registrar_kubernetes),
							     kubernetes_options };

static const struct option options[] = {
	BLOCK(BLOCK, raw_registrar, kubernetes, "kubernetes", &section_registrar_kubernetes,
	      "Register pods that have the annotation `spiffe.io/spiffe-id`, or that run in chosen namespaces"),
	END,
};
const struct section section_registrar = { "registrar", 0, sizeof(struct raw_registrar), options };

#define REFUSE(err, ...) err_set((err), CODE_INVALID_ARGUMENT, "registrar.kubernetes." __VA_ARGS__)

static enum code check_clusters(struct check *c, const struct blocks *raw, struct config_registrar *out, struct err *err)
{
	const struct raw_cluster_of_pods *clusters = raw->items;
	const char *twice = labelled_twice(raw, &section_cluster_of_pods);

	if (raw->n == 0)
		return REFUSE(err, "clusters: no cluster is configured; add one under its k8s_psat name, for example "
				   "`clusters = { \"demo\" = {} }`");
	if (twice != NULL)
		return REFUSE(err, "clusters: %s is configured twice; give each cluster a unique name",
			      go_quoted(c->arena, twice));
	out->clusters = arena_alloc(c->arena, raw->n * sizeof *out->clusters);
	for (size_t i = 0; i < raw->n; i++) {
		const char *name = go_quoted(c->arena, clusters[i].name), *file = clusters[i].kube_config_file;

		if (id_check_segment(clusters[i].name, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "registrar.kubernetes.clusters: %s cannot be part of a SPIFFE ID", name);
		if (strlen(clusters[i].name) > CLUSTER_NAME_MAX)
			return REFUSE(err, "clusters: %s is longer than %d characters", name, CLUSTER_NAME_MAX);
		out->clusters[out->n_clusters++] =
			(struct config_registrar_cluster){ clusters[i].name, file == NULL || file[0] == '\0' ? NULL : file };
	}
	return CODE_OK;
}

/* A typing error would lock pods out without a word, or let them into more than was meant. */
static enum code check_path(struct check *c, const char *namespace, const char *path, struct err *err)
{
	size_t len = strlen(path);
	struct spiffe_id id;
	const char *whole;

	if (path[0] != '/')
		return REFUSE(err, "allow: %s of namespace %s does not begin with \"/\"", go_quoted(c->arena, path),
			      go_quoted(c->arena, namespace));
	if (len == 1)
		return CODE_OK; /* all */
	whole = arena_printf(c->arena, "spiffe://%s%.*s", c->out->trust_domain, (int)(path[len - 1] == '/' ? len - 1 : len), path);
	if (id_parse(whole, c->arena, &id, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "registrar.kubernetes.allow: %s of namespace %s",
				go_quoted(c->arena, path), go_quoted(c->arena, namespace));
	if (id_path_is_reserved(id.path))
		return REFUSE(err, "allow: %s of namespace %s is reserved for servers and agents",
			      go_quoted(c->arena, path), go_quoted(c->arena, namespace));
	return CODE_OK;
}

static struct config_registrar_allow *allow_of(struct config_registrar *out, const char *namespace)
{
	for (size_t i = 0; i < out->n_allow; i++)
		if (strcmp(out->allow[i].namespace, namespace) == 0)
			return &out->allow[i];
	out->allow[out->n_allow] = (struct config_registrar_allow){ .namespace = namespace };
	return &out->allow[out->n_allow++];
}

static enum code read_paths(struct check *c, const struct hcl_item *item, struct config_registrar_allow *out, struct err *err)
{
	const struct hcl_value *list = item->value;
	const char **items;
	size_t n = out->paths.n;

	if (item->n_keys > 1 || list->kind != HCL_LIST)
		return err_set(err, CODE_INVALID_ARGUMENT, "At %d:%d: registrar.kubernetes.allow.%s: expected a list of paths, got %s", list->pos.line,
			       list->pos.column, out->namespace, hcl_kind_name(list->kind));
	for (const struct hcl_value *at = list->first; at != NULL; at = at->next)
		n++;
	items = arena_alloc(c->arena, (n + 1) * sizeof *items);
	if (out->paths.n > 0)
		memcpy(items, out->paths.items, out->paths.n * sizeof *items);
	n = out->paths.n;
	for (const struct hcl_value *at = list->first; at != NULL; at = at->next) {
		if (at->kind != HCL_STRING)
			return err_set(err, CODE_INVALID_ARGUMENT, "At %d:%d: registrar.kubernetes.allow.%s: expected a path, got %s", at->pos.line,
				       at->pos.column, out->namespace, hcl_kind_name(at->kind));
		TRY(check_path(c, out->namespace, at->text, err));
		items[n++] = at->text;
	}
	out->paths = (struct strings){ items, n };
	return CODE_OK;
}

static enum code check_allow(struct check *c, const struct raw_node *raw, struct config_registrar *out, struct err *err)
{
	size_t n = 0;

	if (raw->literal != NULL && !raw->literal->null)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "At %d:%d: registrar.kubernetes.allow: expected { \"NAMESPACE\" = [\"/path/\"] }, got %s", raw->literal->pos.line,
			       raw->literal->pos.column, hcl_kind_name(raw->literal->kind));
	for (const struct hcl_item *item = raw->items; item != NULL; item = item->next)
		n++;
	out->allow = arena_alloc(c->arena, (n + 1) * sizeof *out->allow);
	for (const struct hcl_item *item = raw->items; item != NULL; item = item->next)
		TRY(read_paths(c, item, allow_of(out, item->keys[0].text), err));
	return CODE_OK;
}

static void check_disabled(struct check *c, const struct strings *raw, struct config_registrar *out)
{
	static const char *usual[] = { "kube-system", "kube-public" };

	out->disabled_namespaces = raw->items == NULL ? (struct strings){ usual, 2 } : *raw;
	for (size_t i = 0; i < out->n_allow; i++)
		if (strings_have(&out->disabled_namespaces, out->allow[i].namespace))
			NOTE(c, LOG_WARN,
			     "registrar.kubernetes.allow has no effect for a namespace in disabled_namespaces",
			     KV("namespace", out->allow[i].namespace));
}

static enum code check_identities(struct check *c, const struct config_registrar *rules, struct err *err)
{
	for (size_t i = 0; i < rules->identity_namespaces.n; i++) {
		const char *name = rules->identity_namespaces.items[i];

		if (name[0] == '\0' || name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-")] != '\0')
			return REFUSE(err, "identity_namespaces: %s is not a namespace; list each one by its name",
				      go_quoted(c->arena, name));
		if (strings_have(&rules->disabled_namespaces, name))
			return REFUSE(err,
				      "identity_namespaces: \"%s\" is disabled; remove it, or set disabled_namespaces "
				      "to a list without it",
				      name);
	}
	return CODE_OK;
}

enum code check_registrar(struct check *c, struct err *err)
{
	const struct raw_node *node = &c->raw->registrar;
	struct config_registrar *out;
	struct raw_registrar raw = { 0 };

	if (!node->there)
		return CODE_OK;
	if (node->literal != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "At %d:%d: registrar: expected a block, got %s", node->literal->pos.line,
			       node->literal->pos.column, hcl_kind_name(node->literal->kind));
	TRY(decode_items(&c->decoder, &section_registrar, "registrar", node->items, &raw, err));
	TRY(check_unknown(c, err));
	if (!raw.kubernetes.there)
		return err_set(err, CODE_INVALID_ARGUMENT, "registrar: the kubernetes {} block is required");
	out = arena_zalloc(c->arena, sizeof *out);
	TRY(check_clusters(c, &raw.kubernetes.clusters, out, err));
	TRY(check_allow(c, &raw.kubernetes.allow, out, err));
	check_disabled(c, &raw.kubernetes.disabled_namespaces, out);
	out->identity_namespaces = raw.kubernetes.identity_namespaces;
	TRY(check_identities(c, out, err));
	c->out->registrar = out;
	return CODE_OK;
}
