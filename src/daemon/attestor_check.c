/* SPDX-License-Identifier: Apache-2.0 */
/* An agent's selectors record what it last attested with: its cluster and service account, or the CAs of its
 * certificate. They are compared with what the configuration accepts today. */
#include "daemon/attestor_check.h"

#include "api/attest/attest.h"
#include "api/attest/attest_k8s_psat.h"
#include "base/clock.h"
#include "ca/chain.h"
#include "ca/crypto.h"
#include "ca/key_manager.h"
#include "kube/kube_check.h"

#include <openssl/evp.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PSAT_PATH "/spire/agent/k8s_psat/"
#define CA_SELECTOR "ca:fingerprint:"
#define NOT_TRIED "Could not check whether the Kubernetes API server accepts the server's credentials"

/* SPIRE is down during an import, so the time for all clusters together is limited too. */
enum { TRIAL_MS = 10 * 1000, ALL_TRIALS_MS = 30 * 1000 };

struct kube_state {
	const char *problem; /* NULL if the cluster is usable */
	bool tried;
	int64_t trial_ms; /* how long the trial took */
};

struct attestor_check {
	struct preflight *preflight;
	bool has_psat;
	const struct psat_cluster *clusters;
	struct kube_state *states;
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
	enum code rc = kube_find(path, arena, &kube, &why);

	if (rc == CODE_OK && kube_check_expiry(kube, &why) != CODE_OK)
		return arena_strdup(preflight->arena, why.text);
	if (preflight_excuse(preflight, rc, &why) == CODE_OK)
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
	check->states = arena_zalloc(preflight->arena, check->n_clusters * sizeof *check->states);
	for (size_t i = 0; i < check->n_clusters; i++) {
		const char *problem = kubeconfig_problem(preflight, check->clusters[i].kubeconfig);

		check->states[i].problem = problem;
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

/* An exec plugin must not run as root for another user. It would lack that user's home directory and logins, and that
 * user may be able to change the program. */
static bool is_root_for_other_user(const struct config *config)
{
	const char *paths[] = { config->data_dir, config->key_manager->file };
	struct stat st;

	for (size_t i = 0; geteuid() == 0 && i < sizeof paths / sizeof paths[0]; i++)
		if (paths[i] != NULL && stat(paths[i], &st) == 0 && st.st_uid != 0)
			return true;
	return false;
}

static const char *selector_or(const Pb__SnapshotAgent *agent, const char *prefix, const char *otherwise)
{
	const char *value = selector_value(agent, prefix);

	return value != NULL && value[0] != '\0' ? value : otherwise;
}

/* The agent's own pod and node are used, because a role may be limited to some namespaces or names. */
static enum code try_access(const struct attestor_check *check, const struct psat_cluster *cluster,
			    const Pb__SnapshotAgent *agent, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new(); /* holds credentials */
	const char *account = cluster->service_accounts.items[0];
	const struct kube_trial trial = {
		.namespace = selector_or(agent, "agent_ns:", arena_strndup(arena, account, strcspn(account, ":"))),
		.pod = selector_or(agent, "agent_pod_name:", NAME "-probe"),
		.node = selector_or(agent, "agent_node_name:", NAME "-probe"),
		.timeout_ms = TRIAL_MS,
	};
	int64_t spent_ms = 0;
	struct kube *kube;

	if (kube_find(cluster->kubeconfig, arena, &kube, err) != CODE_OK)
		return CODE_OK; /* a file is hidden, which has its own warning */
	if (kube_runs_program(kube) && is_root_for_other_user(check->preflight->config))
		return err_set(err, CODE_UNAVAILABLE,
			       "the exec plugin is not run as root, because the server's files belong to another user; "
			       "run -check as that user");
	for (size_t i = 0; i < check->n_clusters; i++)
		spent_ms += check->states[i].trial_ms;
	if (spent_ms >= ALL_TRIALS_MS)
		return err_set(err, CODE_UNAVAILABLE, "the other clusters have used up the time for this check");
	return kube_check_access(kube, &trial, err);
}

static void try_cluster(const struct attestor_check *check, size_t i, const Pb__SnapshotAgent *agent)
{
	struct kube_state *state = &check->states[i];
	int64_t began_ms = clock_mono_ms();
	struct err why = { 0 };
	enum code rc = try_access(check, &check->clusters[i], agent, &why);

	state->tried = true;
	state->trial_ms = clock_mono_ms() - began_ms;
	if (rc == CODE_PERMISSION_DENIED)
		state->problem = arena_strdup(check->preflight->arena, why.text);
	else if (rc != CODE_OK)
		preflight_warn(check->preflight, PREFLIGHT_MINOR, NOT_TRIED, "cluster", check->clusters[i].name,
			       why.text);
}

static const char *cluster_problem(const struct attestor_check *check, size_t i, const Pb__SnapshotAgent *agent,
				   struct arena *arena)
{
	const char *namespace = selector_value(agent, "agent_ns:"), *account = selector_value(agent, "agent_sa:");
	const struct psat_cluster *cluster = &check->clusters[i];
	const struct kube_state *state = &check->states[i];

	if (state->problem == NULL && !state->tried)
		try_cluster(check, i, agent);
	if (state->problem != NULL)
		return arena_printf(arena, "cluster \"%s\": %s", cluster->name, state->problem);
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
	ARENA_PUSH(arena, list->items, list->n, arena_printf(arena, CA_SELECTOR "%s", arena_hex(arena, digest, len)));
}

static bool is_valid_now(const X509 *cert)
{
	int64_t now_s = clock_wall_s();

	return cert_time(X509_get0_notBefore(cert)) <= now_s && now_s < cert_time(X509_get0_notAfter(cert));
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

	check->preflight = preflight;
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
