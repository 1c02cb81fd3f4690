/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestor "k8s_psat": the agent shows a token that its kubelet got for its pod, and the cluster's API server says whose it is. The
 * code of a refusal decides what the agent does: at PERMISSION_DENIED it ends, at all else it tries again. So that code is for what this
 * server has decided, never for what the API server says to us. */
#include "api/attest/attest_k8s_psat.h"

#include "api/attest/attest.h"
#include "api/attest/psat_keys.h"
#include "api/attest/psat_outage.h"
#include "base/clock.h"
#include "base/gotext.h"
#include "base/job.h"
#include "base/task.h"
#include "config/registrar.h"
#include "kube/kube_lane.h"

#include <stdlib.h>
#include <string.h>

enum { KEYS_MS = 60 * 1000 }; /* the interval of probes and of reading a cluster's keys */

struct cluster {
	bool there;
	const char *name; /* the label */
	struct strings service_account_allow_list, audience, node_label_keys, pod_label_keys;
	const char *kube_config_file; /* NULL: the pod's own account */
	enum tri use_pod_uid;
	const char *max_staleness;
	int64_t max_staleness_s;
};

static const struct option cluster_options[] = {
	OPT(STRINGS, cluster, service_account_allow_list, "service_account_allow_list", NULL,
	    "Service accounts that agents may run as, each as `NAMESPACE:NAME`; required"),
	OPT(STRINGS, cluster, audience, "audience", NULL,
	    "Accepted token audiences (default `[\"spire-server\"]`); `[]` means the API server's audience"),
	OPT(STRING, cluster, kube_config_file, "kube_config_file", NULL,
	    "Path to the cluster's kubeconfig file; if unset, the server uses its pod's service account"),
	OPT(STRINGS, cluster, node_label_keys, "allowed_node_label_keys", NULL,
	    "Node label keys that become selectors"),
	OPT(STRINGS, cluster, pod_label_keys, "allowed_pod_label_keys", NULL,
	    "Label keys of the agent's pod that become selectors"),
	OPT(BOOL, cluster, use_pod_uid, "use_pod_uid_for_agent_id", "false",
	    "Use the pod's UID instead of the node's UID in the agent's SPIFFE ID (SPIRE 1.15)"),
	OPT(STRING, cluster, max_staleness, "max_staleness", "1h",
	    "How long known agents can still attest during an API server outage; `0` disables this"),
	END,
};
static const struct section section_cluster = { .size = sizeof(struct cluster), .options = cluster_options };

struct keys {
	struct blocks clusters; /* struct cluster */
};

static const struct option options[] = {
	BLOCK(LABELLED, keys, clusters, "clusters", &section_cluster,
	      "Kubernetes clusters whose agents may attest, labeled with the cluster name that the agents send"),
	END,
};

/* What each cluster has for itself. */
struct lane {
	const struct cluster *cluster;
	struct kube_lane kube;
	struct psat_keys *keys;
	struct psat_outage *outage;
	struct psat *psat;
};

struct psat {
	struct fetcher *fetcher; /* of the loop that reads the keys; NULL: none does */
	size_t n;
	struct lane lanes[];
};

/* --- an attestation --- */

struct attempt {
	struct call *call;
	const struct cluster *cluster;
	struct lane *lane;
	const char *token;
	struct kube_asking asking;
	int64_t began_us;
	enum psat_request request; /* the last one that was sent, or the first one */
	bool unanswered;           /* `request` may have failed because of an outage */
	struct kube_account account;
	const char *pod_name, *pod_uid;
	struct kube_pod pod;
	struct kube_node node;
};

static enum code read_field(const struct json *data, const char *name, const char **out, struct err *err)
{
	const struct json *field = json_find(data, name);

	if (field != NULL && field->kind != JSON_STRING && field->kind != JSON_NULL)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"failed to unmarshal data payload: json: cannot unmarshal %s into Go struct field PSATAttestationData.%s of type string",
			json_kind_name(field), name);
	if (field == NULL || field->len == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "missing %s in attestation data", name);
	if (strlen(field->text) != field->len)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s in attestation data contains a NUL byte", name);
	*out = field->text;
	return CODE_OK;
}

static enum code read_payload(struct psat *psat, struct span payload, struct attempt *a, struct err *err)
{
	const struct json *data;
	const char *cluster;

	if (json_parse((const char *)payload.data, payload.len, a->call->arena, &data, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to unmarshal data payload");
	if (data->kind != JSON_OBJECT && data->kind != JSON_NULL)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"failed to unmarshal data payload: json: cannot unmarshal %s into Go value of type k8s.PSATAttestationData",
			json_kind_name(data));
	TRY(read_field(data, "cluster", &cluster, err));
	TRY(read_field(data, "token", &a->token, err));
	for (size_t i = 0; i < psat->n; i++)
		if (strcmp(psat->lanes[i].cluster->name, cluster) == 0)
			a->lane = &psat->lanes[i];
	if (a->lane == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "not configured for cluster %s",
			       go_quoted(a->call->arena, cluster));
	a->cluster = a->lane->cluster;
	return CODE_OK;
}

/* An empty list: the API server's own. */
static struct strings wanted_audiences(const struct cluster *cluster)
{
	static const char *usual[] = { "spire-server" };

	return cluster->audience.items == NULL ? (struct strings){ usual, 1 } : cluster->audience;
}

static enum code check_account(struct attempt *a, const struct kube_user *user, struct err *err)
{
	const char *account;

	if (kube_user_account(user, a->call->arena, &a->account, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "fail to parse username from token review status");
	account = arena_printf(a->call->arena, "%s:%s", a->account.namespace, a->account.name);
	if (!strings_have(&a->cluster->service_account_allow_list, account))
		return err_set(err, CODE_PERMISSION_DENIED, "%s is not an allowed service account",
			       go_quoted(a->call->arena, account));
	return CODE_OK;
}

/* Whatever the code: it was the API server's matter. */
static enum code failed(enum code rc, const char *what, struct err *err)
{
	return err_wrap(err, rc == CODE_CANCELLED ? rc : CODE_INTERNAL, "%s", what);
}

/* Records how a request ended, and returns `rc`. */
static enum code note(struct attempt *a, enum psat_request request, enum code rc)
{
	a->request = request;
	a->unanswered = rc != CODE_OK && rc != CODE_CANCELLED && psat_outage_suspected(a->asking.status);
	psat_outage_note(a->lane->outage, request, a->asking.status);
	if (kube_has_judged(&a->asking))
		psat_keys_heard(a->lane->keys);
	return rc;
}

static enum code review(struct attempt *a, struct err *err)
{
	struct strings audiences = wanted_audiences(a->cluster);
	struct kube_user user;
	enum code rc;

	rc = note(a, PSAT_REVIEW, kube_review_token(&a->asking, a->token, audiences.items, audiences.n, &user, err));
	if (rc != CODE_OK)
		return failed(rc, "unable to validate token with TokenReview API", err);
	if (!user.authenticated)
		return err_set(err, CODE_PERMISSION_DENIED, "token not authenticated according to TokenReview API");
	TRY(check_account(a, &user, err));
	if ((rc = kube_user_pod(&user, "name", &a->pod_name, err)) != CODE_OK)
		return err_wrap(err, rc, "fail to get pod name from token review status");
	if ((rc = kube_user_pod(&user, "UID", &a->pod_uid, err)) != CODE_OK)
		return err_wrap(err, rc, "fail to get pod UID from token review status");
	return CODE_OK;
}

static enum code find_node(struct attempt *a, struct err *err)
{
	enum code rc = note(a, PSAT_POD, kube_get_pod(&a->asking, a->account.namespace, a->pod_name, &a->pod, err));

	if (rc != CODE_OK)
		return failed(rc, "fail to get pod from k8s API server", err);
	/* The API server keeps what it has said of a token for a while, and meanwhile a pod of the same name may run on another node. */
	if (strcmp(a->pod.uid, a->pod_uid) != 0)
		return err_set(err, CODE_INTERNAL,
			       "the token belongs to an earlier pod named %s: the token has pod UID %s, but the "
			       "current pod has UID %s",
			       go_quoted(a->call->arena, a->pod_name), a->pod_uid, a->pod.uid);
	rc = kube_get_node(&a->asking, a->pod.node_name, &a->node, err);
	if (a->pod.node_name[0] != '\0') /* otherwise no request was sent */
		note(a, PSAT_NODE, rc);
	if (rc != CODE_OK)
		return failed(rc, "fail to get node from k8s API server", err);
	return a->node.uid[0] != '\0' ? CODE_OK : err_set(err, CODE_INTERNAL, "node UID is empty");
}

static enum code ask_in_turn(struct attempt *a, struct err *err)
{
	enum code rc = kube_lane_enter(&a->lane->kube, attest_fetcher(a->call), a->call->arena, a->call->deadline_ms,
				       &a->asking, err);

	if (rc != CODE_OK) {
		a->unanswered = rc == CODE_DEADLINE_EXCEEDED;
		return failed(rc, "unable to validate token with TokenReview API", err);
	}
	if ((rc = review(a, err)) == CODE_OK)
		rc = find_node(a, err);
	kube_lane_leave(&a->lane->kube);
	return rc;
}

/* --- what comes of it --- */

static void add_selector(const struct attempt *a, struct attested *out, const char *kind, const char *value)
{
	Pb__Selector *selector = pb_new(&pb__selector__descriptor, a->call->arena);

	selector->type = "k8s_psat";
	selector->value = arena_printf(a->call->arena, "%s:%s", kind, value);
	out->selectors[out->n_selectors++] = selector;
}

static void add_labels(const struct attempt *a, struct attested *out, const char *kind, const struct json *labels,
		       const struct strings *keys)
{
	for (const struct json *at = labels == NULL ? NULL : labels->first; at != NULL; at = at->next)
		if (at->kind == JSON_STRING && strings_have(keys, at->name))
			add_selector(a, out, kind, arena_printf(a->call->arena, "%s:%s", at->name, at->text));
}

/* Of a cluster that names agents by their nodes. */
static const char *agent_of_node(struct arena *arena, const char *td, const struct cluster *cluster, const char *node_uid)
{
	return arena_printf(arena, "spiffe://%s/spire/agent/k8s_psat/%s/%s", td, cluster->name, node_uid);
}

static enum code set_id(const struct attempt *a, struct attested *out, struct err *err)
{
	const char *td = a->call->server->td,
		   *id = a->cluster->use_pod_uid != TRI_TRUE
				 ? agent_of_node(a->call->arena, td, a->cluster, a->node.uid)
				 : arena_printf(a->call->arena, "spiffe://%s/spire/agent/k8s_psat/%s/pod/%s", td,
						a->cluster->name, a->pod_uid);

	out->can_reattest = true;
	return id_parse(id, a->call->arena, &out->id, err) == CODE_OK
		       ? CODE_OK
		       : err_wrap(err, CODE_INTERNAL, "invalid agent ID");
}

static enum code conclude(const struct attempt *a, struct attested *out, struct err *err)
{
	size_t n_labels =
		(a->pod.labels == NULL ? 0 : a->pod.labels->n) + (a->node.labels == NULL ? 0 : a->node.labels->n);

	TRY(set_id(a, out, err));
	out->selectors = arena_alloc(a->call->arena, (8 + n_labels) * sizeof *out->selectors);
	add_selector(a, out, "cluster", a->cluster->name);
	add_selector(a, out, "agent_ns", a->account.namespace);
	add_selector(a, out, "agent_sa", a->account.name);
	add_selector(a, out, "agent_pod_name", a->pod_name);
	add_selector(a, out, "agent_pod_uid", a->pod_uid);
	add_selector(a, out, "agent_node_ip", a->pod.host_ip);
	add_selector(a, out, "agent_node_name", a->pod.node_name);
	add_selector(a, out, "agent_node_uid", a->node.uid);
	add_labels(a, out, "agent_node_label", a->node.labels, &a->cluster->node_label_keys);
	add_labels(a, out, "agent_pod_label", a->pod.labels, &a->cluster->pod_label_keys);
	return CODE_OK;
}

/* --- without the API server --- */

static bool is_for_us(const struct cluster *cluster, const struct psat_claims *claims)
{
	struct strings wanted = wanted_audiences(cluster);
	const struct json *given = claims->audiences;

	if (wanted.n == 0) /* an API server whose audience is not configured goes by its name as issuer */
		wanted = (struct strings){ (const char **)&claims->issuer, claims->issuer != NULL };
	if (given != NULL && given->kind == JSON_STRING)
		return strings_have(&wanted, given->text);
	for (const struct json *at = given == NULL ? NULL : given->first; at != NULL; at = at->next)
		if (at->kind == JSON_STRING && strings_have(&wanted, at->text))
			return true;
	return false;
}

/* The record says so: no other pod has attested for this node since. */
static enum code take_record(const struct attempt *a, struct attested *out, struct err *err)
{
	const char *pod = arena_printf(a->call->arena, "agent_pod_uid:%s", a->pod_uid);
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(a->call, &view));
	TRY(view_agent_selectors(view, out->id.text, a->call->arena, &out->selectors, &out->n_selectors, err));
	for (size_t i = 0; i < out->n_selectors; i++)
		if (strcmp(out->selectors[i]->value, pod) == 0)
			return CODE_OK;
	return err_set(err, CODE_PERMISSION_DENIED, "another pod has attested for this node");
}

/* An agent that the API server has vouched for goes on by its token's signature. */
static enum code recall(struct attempt *a, struct attested *out, struct err *err)
{
	const struct psat_outage_query query = { .kind = a->request,
						 .fetcher = attest_fetcher(a->call),
						 .began_us = a->began_us,
						 .deadline_ms = a->call->deadline_ms,
						 .max_staleness_s = a->cluster->max_staleness_s };
	struct psat_claims claims;
	int64_t silent_s;

	TRY(psat_keys_judge(a->lane->keys, a->token, a->call->arena, &claims, err));
	if (!is_for_us(a->cluster, &claims))
		return err_set(err, CODE_PERMISSION_DENIED, "the token has no accepted audience");
	TRY(check_account(a, &(struct kube_user){ .name = claims.user }, err));
	if (claims.pod_uid == NULL || claims.node_uid == NULL) /* before Kubernetes 1.30 */
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the token has no pod UID or no node UID (requires Kubernetes 1.30 or later)");
	a->pod_uid = claims.pod_uid;
	a->node.uid = claims.node_uid;
	TRY(set_id(a, out, err));
	/* After the signature, so that a forged token causes no probe. Before the record, because this waits. */
	TRY(psat_outage_confirm(a->lane->outage, &query, &silent_s, err));
	TRY(take_record(a, out, err));
	CALL_LOG(a->call, LOG_WARN,
		 "Kubernetes API server is unavailable; attested a known agent by its token's signature",
		 KV("cluster", a->cluster->name), KV("agent_id", out->id.text), KV_NUM("silent_s", silent_s),
		 KV("error", a->call->err->text));
	return CODE_OK;
}

static enum code attest(const struct attestor *attestor, struct call *call, struct span payload, struct attested *out)
{
	struct attempt attempt = { .call = call, .began_us = clock_mono_us(), .request = PSAT_REVIEW };
	struct err why_not = { 0 };
	enum code rc = read_payload(attestor->self, payload, &attempt, call->err);

	if (rc == CODE_OK)
		rc = ask_in_turn(&attempt, call->err);
	if (rc == CODE_OK)
		return conclude(&attempt, out, call->err);
	if (attempt.unanswered) {
		if (recall(&attempt, out, &why_not) == CODE_OK)
			return CODE_OK;
		CALL_LOG(call, LOG_DEBUG, "Cannot attest this agent while the Kubernetes API server is unavailable",
			 KV("reason", why_not.text));
	}
	return err_wrap(call->err, rc, "nodeattestor(k8s_psat)");
}

/* --- the plugin --- */

static enum code open_clusters(const struct config *config __attribute__((unused)), const void *data, void **self,
			       struct err *err __attribute__((unused)))
{
	const struct keys *keys = data;
	struct psat *psat = xcalloc(1, sizeof *psat + keys->clusters.n * sizeof *psat->lanes);

	psat->n = keys->clusters.n;
	for (size_t i = 0; i < psat->n; i++) {
		struct lane *lane = &psat->lanes[i];

		lane->psat = psat;
		lane->cluster = (const struct cluster *)keys->clusters.items + i;
		lane->keys = psat_keys_new(lane->cluster->name);
		lane->outage = psat_outage_new(lane->cluster->kube_config_file,
					       lane->cluster->service_account_allow_list.items[0]);
		kube_lane_init(&lane->kube, lane->cluster->kube_config_file);
	}
	*self = psat;
	return CODE_OK;
}

static enum code refresh_keys(void *arg, struct err *err)
{
	struct lane *lane = arg;

	psat_outage_probe(lane->outage, lane->psat->fetcher);
	return psat_keys_read(lane->keys, lane->psat->fetcher, lane->cluster->kube_config_file, err);
}

static void run_clusters(void *self, struct loop *loop)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct psat *psat = self;

	psat->fetcher = fetcher_new(loop);
	for (struct lane *lane = psat->lanes; lane < psat->lanes + psat->n; lane++) {
		const char *subject = arena_printf(arena, "the token keys of cluster %s", lane->cluster->name);

		if (lane->cluster->max_staleness_s > 0)
			job_start(loop, &(struct job_plan){ PROBLEM_KUBERNETES_FAILING, subject, refresh_keys, lane,
							    job_time_ms(KEYS_MS), job_time_ms(KEYS_MS / 3) });
	}
}

static void close_clusters(void *self)
{
	struct psat *psat = self;

	for (size_t i = 0; psat != NULL && i < psat->n; i++) {
		kube_lane_done(&psat->lanes[i].kube);
		psat_keys_free(psat->lanes[i].keys);
		psat_outage_free(psat->lanes[i].outage);
	}
	if (psat != NULL)
		fetcher_free(psat->fetcher);
	free(psat);
}

static enum code check_cluster(struct check *c, struct cluster *cluster, struct err *err)
{
	const char *name = go_quoted(c->arena, cluster->name);
	struct err ignored = { 0 };
	int64_t ns;

	if (cluster->service_account_allow_list.n == 0)
		return WRONG(err, "cluster %s configuration must have at least one service account allowed", name);
	if (go_parse_duration(cluster->max_staleness, &ns, err) != CODE_OK || ns < 0)
		return WRONG(err, "max_staleness of cluster %s must be a duration such as \"1h\", not %s", name,
			     go_quoted(c->arena, cluster->max_staleness));
	cluster->max_staleness_s = ns / GO_SECOND;
	if (id_check_segment(cluster->name, &ignored) != CODE_OK)
		NOTE(c, LOG_WARN, "Kubernetes cluster name is not valid in a SPIFFE ID; its agents cannot attest",
		     KV("plugin", "k8s_psat"), KV("cluster", cluster->name), KV("error", ignored.text));
	return CODE_OK;
}

/* The registrar's entries are for agents by the UID of their node. */
static enum code check_registrar_of(struct check *c, const struct keys *keys, struct err *err)
{
	const struct config_registrar *registrar = c->out->registrar;
	const struct cluster *clusters = keys->clusters.items;

	for (size_t i = 0; registrar != NULL && i < registrar->n_clusters; i++) {
		const char *name = registrar->clusters[i].name;
		size_t k = 0;

		while (k < keys->clusters.n && strcmp(clusters[k].name, name) != 0)
			k++;
		if (k == keys->clusters.n)
			NOTE(c, LOG_WARN,
			     "Registrar cluster is not configured in k8s_psat; no agent will receive its entries",
			     KV("plugin", "k8s_psat"), KV("cluster", name),
			     KV("remedy", "add a cluster with this name to NodeAttestor \"k8s_psat\""));
		else if (clusters[k].use_pod_uid == TRI_TRUE)
			return WRONG(
				err,
				"cluster %s sets use_pod_uid_for_agent_id, but the registrar needs agent IDs that "
				"contain the node UID; remove that setting, or remove the cluster from registrar {}",
				go_quoted(c->arena, name));
	}
	return CODE_OK;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	struct keys *keys = data;
	struct cluster *clusters = keys->clusters.items;
	struct attestor attestor = { .type = "k8s_psat",
				     .keys = keys,
				     .open = open_clusters,
				     .run = run_clusters,
				     .close = close_clusters,
				     .attest = attest };
	const char **files = arena_alloc(c->arena, keys->clusters.n * sizeof *files);
	const char *twice = labelled_twice(&keys->clusters, &section_cluster);

	if (keys->clusters.n == 0)
		NOTE(c, LOG_WARN, "No clusters configured, PSAT attestation is effectively disabled",
		     KV("plugin", "k8s_psat"));
	if (twice != NULL)
		return WRONG(err, "cluster %s is configured twice; give each cluster a unique name",
			     go_quoted(c->arena, twice));
	for (size_t i = 0; i < keys->clusters.n; i++) {
		TRY(check_cluster(c, &clusters[i], err));
		files[attestor.files.n++] = clusters[i].kube_config_file;
	}
	TRY(check_registrar_of(c, keys, err));
	attestor.files.items = files;
	attest_add(c, &attestor);
	return CODE_OK;
}

const struct psat_cluster *psat_clusters(const struct attestor *attestor, struct arena *arena, size_t *n)
{
	const struct keys *keys = attestor->keys;
	const struct cluster *clusters = keys->clusters.items;
	struct psat_cluster *out = arena_alloc(arena, keys->clusters.n * sizeof *out);

	*n = keys->clusters.n;
	for (size_t i = 0; i < *n; i++)
		out[i] = (struct psat_cluster){ clusters[i].name, clusters[i].kube_config_file,
						clusters[i].service_account_allow_list };
	return out;
}

PLUGIN(attest_k8s_psat) = {
	.type = "NodeAttestor",
	.name = "k8s_psat",
	.keys = { .size = sizeof(struct keys), .options = options },
	.check = check,
};
