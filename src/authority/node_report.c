/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/node_report.h"

#include "base/clock.h"
#include "base/fault.h"
#include "ca/keyring.h"
#include "config/pod_certificates.h"
#include "proto/pb.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

enum {
	KEYS_MAX = 12,             /* more than a journal has */
	SINGLE_SPREAD_S = 10 * 60, /* a single server has no authority_spread */
};

static struct {
	pthread_mutex_t lock;
	struct key_usage {
		char kid[AUTHORITY_ID_MAX];
		int64_t tokens_expire_at_s;
		bool complete;
	} keys[KEYS_MAX]; /* the newest first */
	size_t n;
} usage = { .lock = PTHREAD_MUTEX_INITIALIZER };

static _Atomic int64_t ca_activated_at_s;

/* Called with the lock held. A full table forgets the key whose tokens expire first. */
static struct key_usage *usage_of(const char *kid)
{
	struct key_usage *key = &usage.keys[0];

	for (size_t i = 0; i < usage.n; i++) {
		if (strcmp(usage.keys[i].kid, kid) == 0)
			return &usage.keys[i];
		if (usage.keys[i].tokens_expire_at_s < key->tokens_expire_at_s)
			key = &usage.keys[i];
	}
	if (usage.n < KEYS_MAX)
		key = &usage.keys[usage.n++];
	*key = (struct key_usage){ 0 };
	snprintf(key->kid, sizeof key->kid, "%s", kid);
	return key;
}

void node_report_jwt_key_created(const char *kid)
{
	pthread_mutex_lock(&usage.lock);
	usage_of(kid)->complete = true;
	pthread_mutex_unlock(&usage.lock);
}

void node_report_jwt_signed(const char *kid, int64_t expires_at_s)
{
	struct key_usage *key;

	pthread_mutex_lock(&usage.lock);
	key = usage_of(kid);
	if (expires_at_s > key->tokens_expire_at_s)
		key->tokens_expire_at_s = expires_at_s;
	pthread_mutex_unlock(&usage.lock);
}

void node_report_ca_activated(int64_t now_s)
{
	atomic_store(&ca_activated_at_s, now_s);
}

static void add_usage(Pb__AuthorityNode *out, struct arena *arena)
{
	out->jwt_usage = arena_alloc(arena, KEYS_MAX * sizeof *out->jwt_usage);
	pthread_mutex_lock(&usage.lock);
	for (size_t i = 0; i < usage.n; i++) {
		Pb__JwtKeyUsage *key = pb_new(&pb__jwt_key_usage__descriptor, arena);

		key->id = arena_strdup(arena, usage.keys[i].kid);
		key->tokens_expire_at = usage.keys[i].tokens_expire_at_s;
		key->complete = usage.keys[i].complete;
		out->jwt_usage[out->n_jwt_usage++] = key;
	}
	pthread_mutex_unlock(&usage.lock);
}

static void add_reader(Pb__AuthorityNode *out, const char *name, int64_t delay_s)
{
	out->bundle_readers[out->n_bundle_readers++] = name;
	if (delay_s > out->bundle_delay_s)
		out->bundle_delay_s = delay_s;
}

static void add_readers(Pb__AuthorityNode *out, const struct config *config, struct arena *arena)
{
	out->bundle_readers = arena_alloc(arena, 4 * sizeof *out->bundle_readers);
	out->bundle_delay_s = config->cluster.enabled ? config->cluster.authority_spread_s : SINGLE_SPREAD_S;
	if (config->bundle_endpoint.enabled)
		add_reader(out, "clients of the bundle endpoint", config->bundle_endpoint.refresh_hint_s);
	out->links_revoked_cas = config->bundle_endpoint.ports[ENDPOINT_HTTPS_SPIFFE].is_served;
	if (config->exchange != NULL)
		out->exchange_ttl_s = config->default_x509_svid_ttl_s;
	if (config->places != NULL)
		add_reader(out, "readers of the published bundle", 0);
	if (config->istio != NULL) {
		out->istio_ttl_s = config->default_x509_svid_ttl_s;
		add_reader(out, "Istio proxies", out->istio_ttl_s); /* they get the bundle only with a certificate */
	}
	if (config->pod_certificates != NULL) {
		out->pod_renewal_s =
			fault_number("pod_certificates.wait_s", config->pod_certificates->refresh_s + KUBELET_DELAY_S);
		add_reader(out, "pods with Pod Certificates", fault_number("pod_certificates.wait_s", KUBELET_DELAY_S));
	}
}

Pb__AuthorityNode *node_report(const struct server *server, struct arena *arena)
{
	Pb__AuthorityNode *out = pb_new(&pb__authority_node__descriptor, arena);
	int64_t activated_s = atomic_load(&ca_activated_at_s);

	out->reports = true;
	out->started_at = (replica_now_ms(server->replica) - (clock_mono_ms() - server->started_ms)) / 1000;
	out->ca_activated_at = activated_s > out->started_at ? activated_s : out->started_at;
	out->default_jwt_ttl_s = server->config->default_jwt_svid_ttl_s;
	out->jwt_disabled = server->config->disable_jwt_svids;
	add_usage(out, arena);
	add_readers(out, server->config, arena);
	return out;
}
