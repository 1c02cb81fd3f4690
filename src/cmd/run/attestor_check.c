/* SPDX-License-Identifier: Apache-2.0 */
/* An agent's selectors record what it last attested with: its cluster and service account, or the CAs of its
 * certificate. They are compared with what the configuration accepts today. */
#include "cmd/run/attestor_check.h"

#include "api/attest/attest.h"
#include "api/attest/attest_k8s_psat.h"
#include "base/clock.h"
#include "ca/chain.h"
#include "kube/kube.h"

#include <openssl/evp.h>
#include <string.h>

#define PSAT_PATH "/spire/agent/k8s_psat/"
#define CA_SELECTOR "ca:fingerprint:"

struct attestor_check {
	bool has_psat;
	const struct psat_cluster *clusters;
	const char **cluster_problems; /* NULL for each usable cluster */
	size_t n_clusters;

	const char *ca_files; /* of x509pop, for messages; NULL if its CAs are unknown */
	const char *ca_problem;
	struct strings valid_cas, invalid_cas; /* selector values */
};

const char *kubeconfig_problem(struct preflight *preflight, const char *path)
{
	OWN_STRUCT(arena) arena = arena_new(); /* holds credentials */
	struct err why = { 0 };
	struct kube *kube;

	if (preflight_excuse(preflight, kube_find(path, arena, &kube, &why), &why) == CODE_OK)
		return NULL;
	return arena_printf(preflight->arena, "%s; %s", why.text,
			    path != NULL ? "correct the kubeconfig or its path"
					 : "set kube_config_file, or run this command in the server's pod");
}

/* --- k8s_psat --- */

static void load_clusters(struct preflight *preflight, const struct attestor *psat, struct attestor_check *check)
{
	check->has_psat = true;
	check->clusters = psat_clusters(psat, preflight->arena, &check->n_clusters);
	check->cluster_problems = arena_alloc(preflight->arena, check->n_clusters * sizeof *check->cluster_problems);
	for (size_t i = 0; i < check->n_clusters; i++) {
		const char *problem = kubeconfig_problem(preflight, check->clusters[i].kubeconfig);

		check->cluster_problems[i] = problem;
		if (problem != NULL)
			preflight_warn(preflight, PREFLIGHT_ATTESTATION,
				       "Cannot load the kubeconfig of a Kubernetes cluster; its agents cannot attest",
				       "cluster", check->clusters[i].name, problem);
	}
}

/* The rest of the first selector that begins with `prefix`, or NULL. */
static const char *selector_value(const Pb__SnapshotAgent *agent, const char *prefix)
{
	for (size_t i = 0; i < agent->n_selectors; i++)
		if (strncmp(agent->selectors[i]->value, prefix, strlen(prefix)) == 0)
			return agent->selectors[i]->value + strlen(prefix);
	return NULL;
}

static const char *cluster_of(const Pb__SnapshotAgent *agent, struct arena *arena)
{
	const char *name = selector_value(agent, "cluster:"), *path = strstr(agent->id, PSAT_PATH);

	if (name != NULL || path == NULL)
		return name;
	path += strlen(PSAT_PATH);
	return arena_strndup(arena, path, strcspn(path, "/"));
}

static const char *cluster_problem(const struct attestor_check *check, size_t i, const Pb__SnapshotAgent *agent,
				   struct arena *arena)
{
	const char *namespace = selector_value(agent, "agent_ns:"), *account = selector_value(agent, "agent_sa:");
	const struct psat_cluster *cluster = &check->clusters[i];

	if (check->cluster_problems[i] != NULL)
		return arena_printf(arena, "cluster \"%s\": %s", cluster->name, check->cluster_problems[i]);
	if (namespace == NULL || account == NULL)
		return NULL;
	account = arena_printf(arena, "%s:%s", namespace, account);
	if (strings_have(&cluster->service_accounts, account))
		return NULL;
	return arena_printf(arena,
			    "cluster \"%s\" does not allow the service account \"%s\"; add it to "
			    "service_account_allow_list",
			    cluster->name, account);
}

static const char *psat_problem(const struct attestor_check *check, const Pb__SnapshotAgent *agent, struct arena *arena)
{
	const char *name = cluster_of(agent, arena), *problem = NULL;

	/* An agent whose cluster is unknown may belong to any of them. */
	for (size_t i = 0; i < check->n_clusters; i++) {
		if (name != NULL && strcmp(check->clusters[i].name, name) != 0)
			continue;
		problem = cluster_problem(check, i, agent, arena);
		if (problem == NULL)
			return NULL;
	}
	if (problem != NULL)
		return problem;
	return arena_printf(arena, "cluster \"%s\" is not configured; add it to the attestor's clusters",
			    name != NULL ? name : "");
}

/* --- x509pop --- */

static void add_ca(struct strings *list, const X509 *cert, struct arena *arena)
{
	uint8_t digest[EVP_MAX_MD_SIZE];
	unsigned len = 0;

	X509_digest(cert, EVP_sha1(), digest, &len);
	list->items = arena_grow(arena, list->items, list->n, sizeof *list->items);
	list->items[list->n++] = arena_printf(arena, CA_SELECTOR "%s", arena_hex(arena, digest, len));
}

static bool is_valid_now(const X509 *cert)
{
	time_t now = (time_t)clock_wall_s();

	return X509_cmp_time(X509_get0_notBefore(cert), &now) < 0 && X509_cmp_time(X509_get0_notAfter(cert), &now) > 0;
}

static void load_cas(struct preflight *preflight, const struct attestor *pop, struct attestor_check *check)
{
	OWN_CERTS cas = { 0 };
	OWN_BUF names = { 0 };

	for (size_t i = 0; i < pop->files.n; i++) {
		const char *path = pop->files.items[i];
		struct err why = { 0 };

		if (path == NULL)
			continue;
		if (certs_load(path, &cas, &why) != CODE_OK)
			return; /* opening the attestor reports this */
		buf_printf(&names, "%s%s", names.len > 0 ? ", " : "", path);
	}
	if (cas.n == 0) /* the mode "spiffe" uses the server's own bundle */
		return;
	check->ca_files = arena_strdup(preflight->arena, buf_text(&names));
	for (size_t i = 0; i < cas.n; i++)
		add_ca(is_valid_now(cas.list[i]) ? &check->valid_cas : &check->invalid_cas, cas.list[i],
		       preflight->arena);
	check->ca_problem =
		arena_printf(preflight->arena, "the CA certificate in %s is expired or not yet valid; add a valid one",
			     check->ca_files);
	if (check->valid_cas.n == 0)
		preflight_warn(preflight, PREFLIGHT_ATTESTATION,
			       "NodeAttestor \"x509pop\" has no valid CA; its agents cannot attest", NULL, NULL,
			       check->ca_problem);
}

static bool has_selector_in(const Pb__SnapshotAgent *agent, const struct strings *values)
{
	for (size_t i = 0; i < agent->n_selectors; i++)
		if (strings_have(values, agent->selectors[i]->value))
			return true;
	return false;
}

static const char *pop_problem(const struct attestor_check *check, const Pb__SnapshotAgent *agent, struct arena *arena)
{
	if (has_selector_in(agent, &check->valid_cas))
		return NULL;
	if (check->valid_cas.n == 0 || has_selector_in(agent, &check->invalid_cas))
		return check->ca_problem;
	if (selector_value(agent, CA_SELECTOR) == NULL)
		return NULL;
	return arena_printf(arena, "the CA that issued their certificates is not in %s; add that CA", check->ca_files);
}

/* --- both --- */

const struct attestor_check *attestor_check_new(struct preflight *preflight)
{
	struct attestor_check *check = arena_zalloc(preflight->arena, sizeof *check);

	for (const struct attestor *at = preflight->config->attestors; at != NULL; at = at->next)
		if (!at->external && strcmp(at->type, "k8s_psat") == 0)
			load_clusters(preflight, at, check);
		else if (!at->external && strcmp(at->type, "x509pop") == 0)
			load_cas(preflight, at, check);
	return check;
}

const char *attestor_check_agent(const void *check, const Pb__SnapshotAgent *agent, struct arena *arena)
{
	const struct attestor_check *known = check;

	if (known->has_psat && strcmp(agent->attestation_type, "k8s_psat") == 0)
		return psat_problem(known, agent, arena);
	if (known->ca_files != NULL && strcmp(agent->attestation_type, "x509pop") == 0)
		return pop_problem(known, agent, arena);
	return NULL;
}
