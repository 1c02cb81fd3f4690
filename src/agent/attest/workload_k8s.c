/* SPDX-License-Identifier: Apache-2.0 */
/* WorkloadAttestor "k8s": the pod and the container of a process, as the kubelet lists them. */
#include "agent/attest/kubelet.h"

#include "agent/attest/caller_log.h"
#include "agent/attest/namespaces.h"
#include "agent/attest/remote_value.h"
#include "agent/attest/starting_pod.h"
#include "base/clock.h"
#include "base/gotext.h"
#include "base/task.h"

#include <stdlib.h>

#define DEFAULT_CA SERVICE_ACCOUNT_DIR "ca.crt"
#define DEFAULT_TOKEN SERVICE_ACCOUNT_DIR "token"
#define DEFAULT_NODE_NAME_ENV "MY_NODE_NAME"
enum { SECURE_PORT = 10250, ATTEMPTS = 60, RETRY_MS = 500, RELOAD_MS = 60 * 1000, FAILURE_HELD_MS = 100 };
enum { REFRESH_MS = 60 * 1000 };

struct k8s_keys {
	int64_t read_only_port, attempts, retry_ms;
	const char *retry, *reload, *node_name_env;
	enum tri unverified, anonymous, without_containers, namespace_labels, without_kubelet;
	struct kubelet_access access;
	struct locator locator;
};

static const struct option options[] = {
	OPT(INT, k8s_keys, read_only_port, "kubelet_read_only_port", NULL,
	    "The kubelet's read-only port. The agent connects to it on 127.0.0.1, without TLS or authentication. "
	    "Cannot be combined with `kubelet_secure_port`"),
	OPT(INT, k8s_keys, access.port, "kubelet_secure_port", NULL,
	    "The kubelet's TLS port. Default: 10250 unless `kubelet_read_only_port` is set"),
	OPT(STRING, k8s_keys, access.node_name, "node_name", NULL,
	    "Host name or IP address of the kubelet. Overrides `node_name_env`. If neither provides a name, the agent "
	    "connects to 127.0.0.1 and does not check the name in the kubelet's certificate"),
	OPT(STRING, k8s_keys, node_name_env, "node_name_env", DEFAULT_NODE_NAME_ENV,
	    "Environment variable that contains the host name or IP address of the kubelet"),
	OPT(STRING, k8s_keys, access.ca_path, "kubelet_ca_path", DEFAULT_CA,
	    "Path to the CA certificates (PEM) that verify the kubelet's certificate"),
	OPT(BOOL, k8s_keys, unverified, "skip_kubelet_verification", "false",
	    "Do not verify the kubelet's certificate"),
	OPT(STRING, k8s_keys, access.token_path, "token_path", DEFAULT_TOKEN,
	    "Path to the bearer token that authenticates the agent to the kubelet"),
	OPT(STRING, k8s_keys, access.certificate_path, "certificate_path", NULL,
	    "Path to a client certificate (PEM) that authenticates the agent to the kubelet instead of the token. "
	    "Requires `private_key_path`"),
	OPT(STRING, k8s_keys, access.key_path, "private_key_path", NULL,
	    "Path to the private key (PEM) for `certificate_path`"),
	OPT(BOOL, k8s_keys, anonymous, "use_anonymous_authentication", "false",
	    "Send neither a token nor a client certificate to the kubelet"),
	OPT(STRING, k8s_keys, reload, "reload_interval", NULL,
	    "How often the agent reloads the token, certificate, key and CA files (a duration). Default: `1m`"),
	OPT(INT, k8s_keys, attempts, "max_poll_attempts", NULL,
	    "Maximum number of times that the agent looks for a workload's container in the kubelet's pod list before "
	    "attestation fails. Default: 60"),
	OPT(STRING, k8s_keys, retry, "poll_retry_interval", NULL,
	    "Time between attempts to find a container in the kubelet's pod list (a duration). Default: `500ms`"),
	OPT(BOOL, k8s_keys, without_containers, "disable_container_selectors", "false",
	    "Produce only pod selectors, and no container selectors. A workload can then be attested before the "
	    "kubelet lists its container"),
	OPT(BOOL, k8s_keys, namespace_labels, "enable_namespace_labels", "false",
	    "Produce `k8s:ns-label` selectors from the labels of the pod's namespace. The agent must run in a pod "
	    "whose service account may `get` namespaces (SPIRE 1.15)"),
	OPT(BOOL, k8s_keys, without_kubelet, "disable_kubelet_client", "false",
	    "Do not contact the kubelet. The plugin then produces no selectors. Ignored with a warning if a key for "
	    "the kubelet is set (SPIRE 1.15)"),
	LOCATOR_OPTIONS(k8s_keys),
	END,
};

struct k8s {
	const struct k8s_keys *keys;
	struct kubelet *kubelet;
	struct namespaces *namespaces; /* NULL without enable_namespace_labels */
	struct conn_pool *pool;
	bool is_in_pod;           /* so a complete list has at least the agent's own pod */
	struct remote_value pods; /* a struct pod_list */
};

/* --- attesting --- */

static enum code fetch_pods(struct remote_value *remote, struct arena *arena, const void **out, struct err *err)
{
	struct k8s *k8s = LIST_ITEM(remote, struct k8s, pods);
	struct pod_list list = { .arena = arena, .without_containers = k8s->keys->without_containers == TRI_TRUE };
	const struct pod_list *last;

	TRY(kubelet_list(k8s->kubelet, k8s->pool, &list, err));
	last = remote_value_last(remote);
	if (last != NULL && last->has_api_pods && !list.has_api_pods && k8s->is_in_pod)
		return err_set(err, CODE_UNAVAILABLE,
			       "the kubelet lists no pod from the API server, probably because it has just restarted");
	*out = arena_memdup(arena, &list, sizeof list);
	return CODE_OK;
}

static bool was_listed(const struct k8s *k8s, const struct container *container)
{
	const struct pod_list *list = remote_value_last(&k8s->pods);
	OWN_BUF ignored = { 0 };

	return list != NULL && pod_list_select(list, container, &ignored, NULL) == CODE_OK;
}

static enum code look_up(struct k8s *k8s, const struct container *container, struct buf *selectors, struct err *err)
{
	enum code rc = remote_value_update(&k8s->pods, !was_listed(k8s, container), err);
	const struct pod_list *list = remote_value_last(&k8s->pods);

	if (rc != CODE_OK && !was_listed(k8s, container))
		return rc;
	return list != NULL ? pod_list_select(list, container, selectors, err) : CODE_NOT_FOUND;
}

/* A container runs before the kubelet lists it. ABORTED: only selectors of the pod were added. */
static enum code poll_for(struct k8s *k8s, const struct container *container, const struct cache *entries,
			  struct buf *selectors, struct err *err)
{
	int64_t began_ms = clock_mono_ms();

	for (int64_t attempt = 1;; attempt++) {
		enum code rc = look_up(k8s, container, selectors, err);
		const struct pod_list *list = remote_value_last(&k8s->pods);

		if (rc != CODE_NOT_FOUND)
			return rc;
		/* A list from before the call may not show that the caller is an ephemeral container. */
		if (entries != NULL && list != NULL && k8s->pods.fetched_ms >= began_ms &&
		    starting_pod_select(list, container, entries, attempt < k8s->keys->attempts, selectors)) {
			k8s->pods.is_changing = true;
			return CODE_ABORTED;
		}
		if (attempt >= k8s->keys->attempts)
			break;
		log_debug("Container id not found", KV("pod_uid", container->pod), KV("container_id", container->id), KV_NUM("attempt", attempt));
		TRY(task_sleep(k8s->keys->retry_ms));
	}
	log_for_caller(LOG_WARN, task_owner(), "Container id not found; giving up", KV("pod_uid", container->pod),
		       KV("container_id", container->id));
	return err_set(err, CODE_DEADLINE_EXCEEDED, "no selectors found after max poll attempts");
}

/* The pod's selectors begin at `start`. They still count if the namespace cannot be read, so that only the entries with
 * ns-label selectors depend on the API server. */
static enum code add_namespace_labels(struct k8s *k8s, const struct workload *workload, struct buf *selectors,
				      size_t start, struct err *err)
{
	static const char kind[] = "k8s:ns:";
	OWN_BUF name = { 0 };

	TEXTS_FOR (selector, buf_text(selectors) + start)
		if (name.len == 0 && strncmp(selector, kind, strlen(kind)) == 0)
			buf_puts(&name, selector + strlen(kind));
	if (name.len == 0 || namespaces_select(k8s->namespaces, workload, buf_text(&name), selectors, err) == CODE_OK)
		return CODE_OK;
	return err_set(err, CODE_ABORTED, "%s", err->text);
}

static enum code attest(const struct workload_attestor *attestor, const struct workload *workload, struct buf *selectors, struct err *err)
{
	struct k8s *k8s = attestor->self;
	size_t start = selectors->len;
	struct container container;
	enum code rc;

	if (k8s->keys->without_kubelet == TRI_TRUE)
		return CODE_OK;
	TRY(container_locate(&k8s->keys->locator, workload, &container, err));
	if (container.id[0] == '\0' || (k8s->keys->locator.by_mounts == TRI_FALSE && !container.of_kubernetes))
		return CODE_OK;
	if (container.user[0] != '\0')
		return container.of_kubernetes
			       ? err_set(err, CODE_PERMISSION_DENIED,
					 "the caller's cgroup is controlled by user %s, not by the kubelet",
					 container.user)
			       : CODE_OK;
	if (container.delegated[0] != '\0' && !container_is_below_runtime(&container))
		return container.of_kubernetes ? err_set(err, CODE_PERMISSION_DENIED,
							 "the caller's cgroup is controlled by %s, not by the kubelet",
							 container.delegated)
					       : CODE_OK;
	k8s->pool = workload->pool;
	rc = poll_for(k8s, &container, workload->entries, selectors, err);
	if (rc != CODE_OK && rc != CODE_ABORTED)
		return rc;
	if (k8s->namespaces != NULL)
		TRY(add_namespace_labels(k8s, workload, selectors, start, err));
	return rc == CODE_OK ? CODE_OK : err_set(err, CODE_ABORTED, "%s", "");
}

/* Cached data counts, because a rollout replaces all unready agents at once, and their successors would have none. */
static enum code probe(const struct workload_attestor *attestor, const struct workload *agent, struct buf *selectors,
		       struct err *err)
{
	struct k8s *k8s = attestor->self;

	if (k8s->keys->without_kubelet == TRI_TRUE)
		return CODE_OK;
	k8s->pool = agent->pool;
	if (remote_value_last(&k8s->pods) == NULL)
		TRY(remote_value_update(&k8s->pods, true, err));
	if (k8s->namespaces == NULL)
		return CODE_OK;
	return namespaces_select(k8s->namespaces, agent, "default", selectors, err); /* it cannot be deleted */
}

/* --- the plugin --- */

static enum code open_k8s(const struct config *config __attribute__((unused)), struct workload_attestor *attestor, struct err *err)
{
	const struct k8s_keys *keys = attestor->keys;
	struct kubelet *kubelet;
	struct k8s *k8s;

	if (kubelet_open(&keys->access, &kubelet, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to configure plugin \"k8s\"");
	attestor->self = k8s = xmemdup(&(struct k8s){ .keys = keys, .kubelet = kubelet }, sizeof *k8s);
	k8s->is_in_pod = getenv("KUBERNETES_SERVICE_HOST") != NULL;
	k8s->pods = (struct remote_value){ .name = "the kubelet's pod list",
					   .fetch = fetch_pods,
					   .hold_ms = keys->retry_ms / 2,
					   .failure_hold_ms = FAILURE_HELD_MS,
					   .refresh_ms = REFRESH_MS };
	if (keys->namespace_labels == TRI_TRUE)
		k8s->namespaces = namespaces_new();
	return CODE_OK;
}

static void close_k8s(struct workload_attestor *attestor)
{
	kubelet_close(((struct k8s *)attestor->self)->kubelet);
	namespaces_free(((struct k8s *)attestor->self)->namespaces);
	free(attestor->self);
}

static enum code check_interval(const char *key, const char *text, int64_t initial_ms, int64_t *ms, struct err *err)
{
	int64_t ns = 0;
	struct err why;

	if (text != NULL && go_parse_duration(text, &ns, &why) != CODE_OK)
		return WRONG(err, "unable to parse %s: %s", key, why.text);
	*ms = ns > 0 ? ns / 1000000 : initial_ms;
	return CODE_OK;
}

/* Leaves those paths that are used. */
static enum code check_secure(struct k8s_keys *keys, struct err *err)
{
	struct kubelet_access *access = &keys->access;
	const char *name = getenv(keys->node_name_env);

	access->is_secure = true;
	if (access->port <= 0)
		access->port = SECURE_PORT;
	if (access->node_name == NULL && name != NULL && name[0] != '\0')
		access->node_name = name;
	if (keys->unverified == TRI_TRUE)
		access->ca_path = NULL;
	if (keys->anonymous == TRI_TRUE)
		access->token_path = access->certificate_path = access->key_path = NULL;
	if ((access->certificate_path == NULL) != (access->key_path == NULL))
		return WRONG(err, "certificate_path and private_key_path must be set together");
	if (access->key_path != NULL)
		access->token_path = NULL;
	return CODE_OK;
}

/* SPIRE has this mode for agents that serve only the Broker API. It rejects the keys for the kubelet, but
 * version 0.2.0 accepts them and uses the kubelet. */
static void check_without_kubelet(struct check *c, struct k8s_keys *keys)
{
	const struct kubelet_access *access = &keys->access;
	const struct {
		const char *key;
		bool is_set;
	} conflicts[] = {
		{ "kubelet_read_only_port", keys->read_only_port > 0 },
		{ "kubelet_secure_port", access->port > 0 },
		{ "kubelet_ca_path", strcmp(access->ca_path, DEFAULT_CA) != 0 },
		{ "skip_kubelet_verification", keys->unverified == TRI_TRUE },
		{ "token_path", strcmp(access->token_path, DEFAULT_TOKEN) != 0 },
		{ "certificate_path", access->certificate_path != NULL },
		{ "private_key_path", access->key_path != NULL },
		{ "use_anonymous_authentication", keys->anonymous == TRI_TRUE },
		{ "node_name_env", strcmp(keys->node_name_env, DEFAULT_NODE_NAME_ENV) != 0 },
		{ "node_name", access->node_name != NULL },
		{ "reload_interval", keys->reload != NULL },
	};

	for (size_t i = 0; i < sizeof conflicts / sizeof conflicts[0]; i++)
		if (conflicts[i].is_set) {
			NOTE(c, LOG_WARN, "Ignoring disable_kubelet_client, because a key for the kubelet is set",
			     KV("key", conflicts[i].key));
			keys->without_kubelet = TRI_FALSE;
			return;
		}
	keys->access = (struct kubelet_access){ 0 }; /* no credentials are read */
	NOTE(c, LOG_WARN,
	     "Workloads get no k8s selectors, because disable_kubelet_client is set and the agent does not serve the "
	     "Broker API");
}

static enum code check(struct check *c, void *data, struct err *err)
{
	struct k8s_keys *keys = data;

	TRY(locator_check(&keys->locator, err));
	if (keys->read_only_port > 0 && keys->access.port > 0)
		return WRONG(err, "cannot use both the read-only and secure port");
	if (keys->without_kubelet == TRI_TRUE)
		check_without_kubelet(c, keys);
	if (keys->read_only_port > 0)
		keys->access = (struct kubelet_access){ .port = keys->read_only_port };
	else if (keys->without_kubelet != TRI_TRUE)
		TRY(check_secure(keys, err));
	if (keys->access.port > UINT16_MAX)
		return WRONG(err, "the kubelet port must not exceed %d", UINT16_MAX);
	TRY(check_interval("poll_retry_interval", keys->retry, RETRY_MS, &keys->retry_ms, err));
	TRY(check_interval("reload_interval", keys->reload, RELOAD_MS, &keys->access.reload_ms, err));
	if (keys->attempts <= 0)
		keys->attempts = ATTEMPTS;
	workload_attestor_add(c, &(struct workload_attestor){ .name = "k8s",
							      .keys = keys,
							      .open = open_k8s,
							      .close = close_k8s,
							      .attest = attest,
							      .probe = probe });
	return CODE_OK;
}

PLUGIN(workload_k8s) = { .type = "WorkloadAttestor", .name = "k8s", .keys = { .size = sizeof(struct k8s_keys), .options = options }, .check = check };
