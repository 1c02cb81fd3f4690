/* SPDX-License-Identifier: Apache-2.0 */
/* istio {}: who may ask for certificates as Istio's proxies do. */
#include "base/duration_text.h"
#include "base/gotext.h"
#include "base/id.h"
#include "config/config_raw.h"
#include "config/istio.h"

#include <arpa/inet.h>
#include <string.h>

static const struct option cluster_options[] = {
	OPT(STRINGS, config_istio_cluster, namespaces, "namespaces", NULL,
	    "Namespaces whose pods may get certificates. Required"),
	OPT(STRINGS, config_istio_cluster, audience, "audience", NULL,
	    "Accepted audiences of service account tokens. `[]` means the audience of the Kubernetes API server. "
	    "Default: `[\"istio-ca\"]`"),
	OPT(STRING, config_istio_cluster, kube_config_file, "kube_config_file", NULL,
	    "Kubeconfig file for the Kubernetes API server. Default: the service account of the server's pod"),
	END,
};
static const struct section section_istio_cluster = { "istio.clusters", 0, sizeof(struct config_istio_cluster),
						      cluster_options };

static const struct option options[] = {
	OPT(STRINGS, config_istio, dns_names, "dns_names", NULL,
	    "Host name of each `caAddress` that Istio uses, without the port. The server adds these names to its "
	    "certificate. Required"),
	BLOCK(LABELLED, config_istio, clusters, "clusters", &section_istio_cluster,
	      "Kubernetes clusters whose pods may request certificates. The label is the cluster ID that the proxies "
	      "send, which is `Kubernetes` by default. Required"),
	END,
};
const struct section section_istio = { "istio", 0, sizeof(struct config_istio), options };

#define NAME_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.*"

static bool is_address(const char *text)
{
	uint8_t address[sizeof(struct in6_addr)];

	return inet_pton(AF_INET, text, address) == 1 || inet_pton(AF_INET6, text, address) == 1;
}

static enum code check_dns_names(struct check *c, const struct strings *names, struct err *err)
{
	if (names->n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "istio.dns_names must list the host name of Istio's caAddress, such as "
			       "\"spire-server\"; proxies verify that name in the server's certificate");
	for (size_t i = 0; i < names->n; i++) {
		const char *name = go_quoted(c->arena, names->items[i]);

		if (is_address(names->items[i]))
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"istio.dns_names: %s is an IP address; use a DNS name here and in Istio's caAddress",
				name);
		if (strspn(names->items[i], NAME_LETTERS) != strlen(names->items[i]))
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "istio.dns_names: expected a host name without a port, got %s", name);
		if (dns_check(names->items[i], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "istio.dns_names: %s", name);
	}
	return CODE_OK;
}

static enum code check_one_cluster(struct check *c, const struct config_istio_cluster *cluster, struct err *err)
{
	const char *name = go_quoted(c->arena, cluster->name);

	if (cluster->namespaces.n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "istio.clusters: cluster %s must list at least one namespace in namespaces", name);
	for (size_t i = 0; i < cluster->namespaces.n; i++)
		if (id_check_segment(cluster->namespaces.items[i], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "istio.clusters: cluster %s: invalid namespace %s",
					name, go_quoted(c->arena, cluster->namespaces.items[i]));
	return CODE_OK;
}

static enum code check_clusters(struct check *c, const struct blocks *blocks, struct err *err)
{
	const struct config_istio_cluster *clusters = blocks->items;
	const char *twice;

	if (blocks->n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "istio.clusters must list at least one cluster, for example clusters = { \"Kubernetes\" "
			       "= { namespaces = [\"default\"] } }");
	for (size_t i = 0; i < blocks->n; i++)
		TRY(check_one_cluster(c, &clusters[i], err));
	twice = labelled_twice(blocks, &section_istio_cluster);
	return twice == NULL
		       ? CODE_OK
		       : err_set(err, CODE_INVALID_ARGUMENT,
				 "istio.clusters: cluster %s is configured twice; give each cluster a unique name",
				 go_quoted(c->arena, twice));
}

/* A proxy learns our authorities when it gets a certificate, and no sooner. So a new one is used only when all certificates are later
 * than it is. */
static void spread_as_slowly_as_proxies_learn(struct check *c)
{
	struct config_cluster *cluster = &c->out->cluster;

	if (!cluster->enabled || cluster->authority_spread_s >= c->out->default_x509_svid_ttl_s)
		return;
	cluster->authority_spread_s = c->out->default_x509_svid_ttl_s;
	NOTE(c, LOG_INFO,
	     "Raised authority_spread to default_x509_svid_ttl, because Istio proxies receive new CAs only when they "
	     "renew their certificates",
	     KV("authority_spread", duration_exact(cluster->authority_spread_s * GO_SECOND, c->arena)));
}

enum code check_istio(struct check *c, struct err *err)
{
	const struct raw_node *node = &c->raw->istio;
	struct config_istio *istio;

	if (!node->there)
		return CODE_OK;
	if (node->literal != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "At %d:%d: istio: expected a block, got %s", node->literal->pos.line,
			       node->literal->pos.column, hcl_kind_name(node->literal->kind));
	istio = arena_zalloc(c->arena, sizeof *istio);
	TRY(decode_items(&c->decoder, &section_istio, "istio", node->items, istio, err));
	apply_initial(&section_istio, istio);
	TRY(check_dns_names(c, &istio->dns_names, err));
	TRY(check_clusters(c, &istio->clusters, err));
	spread_as_slowly_as_proxies_learn(c);
	c->out->istio = istio;
	return CODE_OK;
}
