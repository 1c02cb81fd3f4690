/* SPDX-License-Identifier: Apache-2.0 */
/* Publishes each bundle as a ClusterTrustBundle. A pass lists the objects, confirms the state with the leader, and then
 * writes with the listed resource versions. In that order, no member can replace a bundle with an older one.
 *
 * Every member maintains the local bundle, because the leader may be unable to reach the API server. Only the leader
 * maintains the others, so that members with different configurations do not undo each other's writes.
 * If the local bundle's object belongs to another cluster, so do the others, and the pass changes nothing. */
#include "pod_certificates/inside.h"

#include "api/auth/may_sign.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/json_writer.h"
#include "base/pem_text.h"
#include "base/task.h"
#include "bundle/bundle_facts.h"
#include "ca/placeholder.h"
#include "publish/ownership.h"
#include "publish/publish.h"
#include "store/served_bundle.h"

#include <string.h>

enum { PASS_EVERY_MS = 10 * 1000 };

struct bundle_object {
	const char *name, *version, *pem;
	bool is_obsolete; /* it has the owner label, and no bundle has claimed it yet */
	struct bundle_object *next;
};

struct pass {
	struct call call;
	struct signer_cluster *cluster;
	struct certificate_api *api;
	struct bundle_object *objects;
	struct err failure; /* of a write. It does not end the pass, so one rejected bundle delays no other. */
};

static void on_object(void *ctx, const struct json *json, bool gone __attribute__((unused)))
{
	const struct json *metadata = json_get(json, "metadata");
	struct pass *pass = ctx;
	struct arena *arena = pass->call.arena;
	struct bundle_object object = {
		.name = arena_strdup(arena, json_text_of(metadata, "name")),
		.version = arena_strdup(arena, json_text_of(metadata, "resourceVersion")),
		.pem = arena_strdup(arena, json_text_of(json_get(json, "spec"), "trustBundle")),
		.is_obsolete = strcmp(json_text_of(json_get(metadata, "labels"), MANAGED_BY_LABEL), NAME) == 0,
		.next = pass->objects,
	};

	pass->objects = arena_memdup(arena, &object, sizeof object);
}

static enum code read_bundle(struct call *call, const char *trust_domain, struct buf *pem)
{
	bool is_local = strcmp(trust_domain, call->server->td) == 0;
	OWN_STRUCT(view) view = NULL;
	struct span placeholder;
	Pb__Bundle *bundle;
	enum code rc;

	TRY(call_view(call, &view));
	rc = view_served_bundle(view, trust_domain, call->arena, &bundle, call->err);
	if (rc != CODE_OK && rc != CODE_NOT_FOUND)
		return rc;
	if (rc == CODE_OK &&
	    (is_local || clock_wall_s() <= bundle_facts(bundle, trust_domain, NULL, call->arena).expires_at_s))
		TRY(publish_document(bundle, PUBLISH_DISTINCT_CAS, 0, pem, call->err));
	if (is_local || pem->len > 0)
		return CODE_OK;
	/* Without the object, a kubelet would keep the old file, or make it empty. */
	TRY(placeholder_ca(&placeholder, call->err));
	pem_write(pem, "CERTIFICATE", placeholder);
	return CODE_OK;
}

/* After a conflict, the next pass checks what the other writer has stored. */
static void write_object(struct pass *pass, const char *method, const char *name, const char *body)
{
	struct arena *arena = pass->call.arena;
	struct kube_request request = {
		.method = method,
		.path = strcmp(method, "POST") == 0 ? pass->api->path
						    : arena_printf(arena, "%s/%s", pass->api->path, name),
		.type = strcmp(method, "PATCH") == 0 ? "application/merge-patch+json" : "application/json",
		.body = { (const uint8_t *)body, strlen(body) },
		.keep = true,
		.timeout_ms = KUBE_TIMEOUT_MS,
	};
	struct kube *kube;
	int status = 0;

	if (kube_find(pass->api->follow.kubeconfig, arena, &kube, pass->call.err) == CODE_OK &&
	    kube_ask(pass->api->follow.fetcher, kube, &request, arena, NULL, &status, pass->call.err) == CODE_OK)
		log_info("Changed a ClusterTrustBundle", KV("cluster", pass->cluster->config->name), KV("name", name),
			 KV("method", method));
	else if (status != STATUS_CONFLICT)
		err_set(&pass->failure, CODE_UNAVAILABLE, "%s", pass->call.err->text);
}

static enum code check_ownership(struct pass *pass, const struct bundle_object *object, bool is_current)
{
	struct signer_cluster *cluster = pass->cluster;
	const struct span found = { (const uint8_t *)object->pem, strlen(object->pem) };
	struct err *err = pass->call.err;

	cluster->has_published |= is_current;
	if (is_current ||
	    ownership_check(cluster->api->server, cluster->api->reader, found, cluster->has_published, err) == CODE_OK)
		return CODE_OK;
	return err_wrap(err, err->code, "ClusterTrustBundle %s", object->name);
}

/* An object cannot be empty, so the local bundle is not published before it has a CA. */
static enum code publish(struct pass *pass, const struct config_published_bundle *bundle, bool is_confirmed)
{
	struct bundle_object *object = pass->objects;
	OWN_BUF pem = { 0 };
	struct kube_trust_bundle desired = { .api_version = pass->api->version,
					     .name = bundle->object_name,
					     .signer_name = pass->cluster->block->signer_name,
					     .managed_by = NAME };

	while (object != NULL && strcmp(object->name, bundle->object_name) != 0)
		object = object->next;
	TRY(read_bundle(&pass->call, bundle->trust_domain, &pem));
	if (pem.len == 0)
		return CODE_OK;
	if (object != NULL) {
		bool is_current = strcmp(object->pem, buf_text(&pem)) == 0;

		object->is_obsolete = false;
		if (is_confirmed && bundle == &pass->cluster->block->bundles[0])
			TRY(check_ownership(pass, object, is_current));
		if (!is_confirmed || is_current)
			return CODE_OK;
	}
	desired.resource_version = object != NULL ? object->version : NULL;
	desired.pem = buf_text(&pem);
	write_object(pass, object != NULL ? "PATCH" : "POST", bundle->object_name,
		     kube_trust_bundle_json(&desired, pass->call.arena));
	return CODE_OK;
}

static enum code run_pass(struct pass *pass)
{
	const struct config_pod_certificates *block = pass->cluster->block;
	__attribute__((cleanup(kube_follow_done))) struct kube_follow list = pass->api->follow;
	struct call *call = &pass->call;

	if (pass->api->version == NULL || pass->api->error != NULL)
		TRY(signer_find_version(pass->api, call->err));
	list.each = on_object;
	list.ctx = pass;
	TRY(kube_list(&list, call->err));
	if (call_confirm(call, NULL) != CODE_OK) /* no pod can start without the object, so create a missing one */
		return call_may_sign(call) == CODE_OK ? publish(pass, &block->bundles[0], false) : CODE_OK;
	if (!replica_leads(pass->cluster->api->server->replica))
		return publish(pass, &block->bundles[0], true);
	for (size_t i = 0; i < block->n_bundles; i++)
		TRY(publish(pass, &block->bundles[i], true));
	for (const struct bundle_object *at = pass->objects; at != NULL; at = at->next)
		if (at->is_obsolete && strcmp(at->name, block->bundles[0].object_name) != 0)
			write_object(pass, "DELETE", at->name,
				     json_object_text(call->arena, J_OBJECT("preconditions",
									    J_STR("resourceVersion", at->version))));
	return CODE_OK;
}

static void reconcile(struct signer_cluster *cluster)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct pass pass = { signer_call(cluster, arena), cluster, &cluster->apis[API_BUNDLES] };
	const char *error = NULL;

	if (run_pass(&pass) != CODE_OK)
		error = pass.call.err->text;
	else if (pass.failure.code != CODE_OK)
		error = pass.failure.text;
	if (!task_cancelled())
		signer_set_error(cluster, pass.api, error);
}

/* On the leader, the result changes with each published bundle. The other members wait for their next regular pass. */
static uint64_t bundles_version(const struct signer_cluster *cluster)
{
	OWN_STRUCT(view) view = NULL;
	uint64_t hash = 0, version;

	if (!replica_leads(cluster->api->server->replica) || view_open(cluster->api->reader, &view, NULL) != CODE_OK)
		return 0;
	for (size_t i = 0; i < cluster->block->n_bundles; i++)
		if (view_bundle_version(view, cluster->block->bundles[i].trust_domain, &version, NULL) == CODE_OK)
			hash = hash * 31 + version;
	return hash;
}

/* signer_check reports a failure, so this job is a problem only if it hangs. */
enum code trust_bundles_reconcile(void *arg, struct err *err __attribute__((unused)))
{
	struct signer_cluster *cluster = arg;
	uint64_t version = bundles_version(cluster);

	if (version == cluster->bundles_version && clock_mono_ms() < cluster->bundles_due_ms)
		return CODE_OK;
	reconcile(cluster);
	cluster->bundles_version = version;
	cluster->bundles_due_ms = clock_mono_ms() + fault_number("pod_certificates.bundles_ms", PASS_EVERY_MS);
	return CODE_OK;
}
