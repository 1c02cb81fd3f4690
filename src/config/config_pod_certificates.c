/* SPDX-License-Identifier: Apache-2.0 */
/* Validates the pod_certificates block, including the rules of Kubernetes for the names of signers and bundles. */
#include "base/gotext.h"
#include "base/id.h"
#include "config/config_raw.h"
#include "config/pod_certificates.h"

#include <string.h>
#include <sys/param.h>

#define INVALID(err, ...) err_set((err), CODE_INVALID_ARGUMENT, "pod_certificates" __VA_ARGS__)

enum { LABEL_MAX = 63, SUBDOMAIN_MAX = 253, CA_TTL_MIN_S = 6 * POD_CERTIFICATE_MIN_S };

static const struct option cluster_options[] = {
	OPT(STRINGS, config_certificate_cluster, namespaces, "namespaces", NULL,
	    "Namespaces whose pods may get certificates. Required"),
	OPT(STRING, config_certificate_cluster, kube_config_file, "kube_config_file", NULL,
	    "Kubeconfig file for the Kubernetes API server. Default: the service account of the server's pod"),
	END,
};
static const struct section section_clusters = { "pod_certificates.clusters", 0,
						 sizeof(struct config_certificate_cluster), cluster_options };

static const struct option options[] = {
	OPT(STRING, config_pod_certificates, signer_name, "signer_name", NULL,
	    "The `signerName` in the volumes of pods, such as `example.org/svid`. Required"),
	OPT(STRINGS, config_pod_certificates, federated_bundles, "federated_bundles", NULL,
	    "Federated trust domains whose bundles are also published as ClusterTrustBundles"),
	BLOCK(LABELLED, config_pod_certificates, clusters, "clusters", &section_clusters,
	      "Kubernetes clusters whose requests the server signs. The label is a name of your choice. Required"),
	END,
};
const struct section section_pod_certificates = { "pod_certificates", 0, sizeof(struct config_pod_certificates),
						  options };

/* Returns 0 unless `name` is a lowercase DNS name (RFC 1123). */
static size_t count_labels(const char *name)
{
	for (size_t n = 1; strlen(name) <= SUBDOMAIN_MAX; n++) {
		size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-");

		if (len == 0 || len > LABEL_MAX || name[0] == '-' || name[len - 1] == '-')
			break;
		if (name[len] != '.')
			return name[len] == '\0' ? n : 0;
		name += len + 1;
	}
	return 0;
}

static enum code check_signer_name(struct check *c, const char *name, struct err *err)
{
	char *path = arena_strdup(c->arena, name);
	const char *domain = strsep(&path, "/");

	if (path == NULL || count_labels(domain) < 2 || count_labels(path) == 0)
		return INVALID(err,
			       ".signer_name must be a lowercase domain and a name, such as \"example.org/svid\"; "
			       "got %s",
			       go_quoted(c->arena, name));
	if (strstr(arena_printf(c->arena, ".%s", name), ".kubernetes.io/") != NULL)
		return INVALID(err, ".signer_name: Kubernetes reserves the names under kubernetes.io; use your own "
				    "domain");
	return CODE_OK;
}

static enum code check_clusters(struct check *c, const struct blocks *blocks, struct err *err)
{
	const struct config_certificate_cluster *clusters = blocks->items;
	const char *twice = labelled_twice(blocks, &section_clusters);

	if (blocks->n == 0)
		return INVALID(err, ".clusters must list at least one cluster, for example clusters = { \"demo\" = "
				    "{ namespaces = [\"default\"] } }");
	if (twice != NULL)
		return INVALID(err, ".clusters: cluster %s is configured twice; give each cluster a unique name",
			       go_quoted(c->arena, twice));
	for (size_t i = 0; i < blocks->n; i++) {
		const struct strings *namespaces = &clusters[i].namespaces;
		const char *name = go_quoted(c->arena, clusters[i].name);

		if (id_check_segment(clusters[i].name, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "pod_certificates.clusters: invalid name %s", name);
		if (namespaces->n == 0)
			return INVALID(err, ".clusters: cluster %s must list at least one namespace in namespaces",
				       name);
		for (size_t k = 0; k < namespaces->n; k++)
			if (count_labels(namespaces->items[k]) != 1)
				return INVALID(err, ".clusters: cluster %s: %s is not the name of a namespace", name,
					       go_quoted(c->arena, namespaces->items[k]));
	}
	return CODE_OK;
}

static enum code add_bundle(struct check *c, struct config_pod_certificates *block, const char *td, struct err *err)
{
	char *name = arena_strdup(c->arena, arena_printf(c->arena, "%s:%s", block->signer_name, td));

	name[strcspn(name, "/")] = ':';
	for (char *at = name; (at = strchr(at, '_')) != NULL;)
		*at = '-';
	if (count_labels(name + strlen(block->signer_name) + 1) == 0)
		return INVALID(err,
			       ": cannot name a ClusterTrustBundle after the trust domain %s; expected a "
			       "lowercase DNS name, such as \"example.org\"",
			       go_quoted(c->arena, td));
	for (size_t i = 0; i < block->n_bundles; i++)
		if (strcmp(block->bundles[i].object_name, name) == 0)
			return INVALID(err,
				       ".federated_bundles: remove \"%s\", because the ClusterTrustBundle %s is "
				       "already published",
				       td, name);
	block->bundles[block->n_bundles++] = (struct config_published_bundle){ td, name };
	return CODE_OK;
}

static enum code check_lifetimes(struct check *c, struct config_pod_certificates *block, struct err *err)
{
	if (c->out->ca_ttl_s < CA_TTL_MIN_S)
		return INVALID(err, " needs a ca_ttl of at least 6h: Kubernetes requires certificates to last an hour, "
				    "and a CA signs until a sixth of its lifetime is left");
	if (c->out->cluster.enabled && c->out->cluster.authority_spread_s < KUBELET_DELAY_S)
		NOTE(c, LOG_WARN, "A new CA may sign before pods with Pod Certificates trust it",
		     KV("remedy", "set cluster.authority_spread to at least 8m"));
	block->ttl_s = MAX(c->out->default_x509_svid_ttl_s, POD_CERTIFICATE_MIN_S);
	block->refresh_s = block->ttl_s / 2;
	return CODE_OK;
}

enum code check_pod_certificates(struct check *c, struct err *err)
{
	const struct raw_node *node = &c->raw->pod_certificates;
	struct config_pod_certificates *block;

	if (!node->there)
		return CODE_OK;
	if (node->literal != NULL)
		return INVALID(err, ": expected a block, got %s", hcl_kind_name(node->literal->kind));
	block = arena_zalloc(c->arena, sizeof *block);
	TRY(decode_items(&c->decoder, &section_pod_certificates, "pod_certificates", node->items, block, err));
	apply_initial(&section_pod_certificates, block);
	block->signer_name = block->signer_name ?: "";
	TRY(check_signer_name(c, block->signer_name, err));
	TRY(check_clusters(c, &block->clusters, err));
	block->bundles = arena_alloc(c->arena, (block->federated_bundles.n + 1) * sizeof *block->bundles);
	TRY(add_bundle(c, block, c->out->trust_domain, err));
	for (size_t i = 0; i < block->federated_bundles.n; i++)
		TRY(add_bundle(c, block, block->federated_bundles.items[i], err));
	TRY(check_lifetimes(c, block, err));
	c->out->pod_certificates = block;
	return CODE_OK;
}
