/* SPDX-License-Identifier: Apache-2.0 */
/* A kubelet cannot renew tokens without the API server, either: so they are judged by the moment when it was heard last. */
#include "api/attest/psat_keys.h"

#include "base/clock.h"
#include "base/log.h"
#include "bundle/jws.h"

#include <pthread.h>
#include <stdlib.h>

enum { ASK_MS = 15 * 1000 };

struct psat_keys {
	const char *cluster;
	bool told; /* the reader's: that they cannot be read */
	/* For all below. The reader alone changes the first two, and may look at them without it. */
	pthread_mutex_t lock;
	struct arena *arena;       /* of the document */
	const struct json *keys;   /* JWKS; NULL: none has come yet */
	int64_t heard_s;           /* when the API server last answered, by the wall clock */
};

struct psat_keys *psat_keys_new(const char *cluster)
{
	struct psat_keys *keys = xcalloc(1, sizeof *keys);

	keys->cluster = cluster;
	pthread_mutex_init(&keys->lock, NULL);
	return keys;
}

void psat_keys_free(struct psat_keys *keys)
{
	if (keys == NULL)
		return;
	arena_free(keys->arena);
	pthread_mutex_destroy(&keys->lock);
	free(keys);
}

void psat_keys_heard(struct psat_keys *keys)
{
	pthread_mutex_lock(&keys->lock);
	keys->heard_s = clock_wall_s();
	pthread_mutex_unlock(&keys->lock);
}

static enum code ask(struct fetcher *fetcher, const char *kubeconfig, struct arena *arena, const struct json **out,
		     struct err *err)
{
	struct kube_asking asking = { .fetcher = fetcher, .arena = arena, .deadline_ms = clock_mono_ms() + ASK_MS };
	struct kube *kube;

	TRY(kube_find(kubeconfig, arena, &kube, err));
	asking.kube = kube;
	return kube_get_keys(&asking, out, err);
}

static void tell(const struct psat_keys *keys, const struct err *err)
{
	log_warn(keys->keys == NULL ? "Cannot read the token signing keys of a Kubernetes cluster; its agents will "
				      "exit during a long API server outage"
				    : "Cannot refresh the token signing keys of a Kubernetes cluster; using the cached "
				      "keys for a limited time",
		 KV("cluster", keys->cluster), KV("error", err->text));
}

enum code psat_keys_read(struct psat_keys *keys, struct fetcher *fetcher, const char *kubeconfig, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *document;
	enum code rc = ask(fetcher, kubeconfig, arena, &document, err);
	bool news;

	if (rc == CODE_CANCELLED)
		return rc;
	if (rc != CODE_OK) {
		if (!keys->told)
			tell(keys, err);
		keys->told = true;
		return rc;
	}
	psat_keys_heard(keys);
	news = keys->keys == NULL || keys->told;
	keys->told = false;
	pthread_mutex_lock(&keys->lock);
	arena_free(keys->arena);
	keys->arena = TAKE(arena);
	keys->keys = document;
	pthread_mutex_unlock(&keys->lock);
	if (news)
		log_info("Loaded the token signing keys of a Kubernetes cluster", KV("cluster", keys->cluster));
	return CODE_OK;
}

static enum code verify(struct psat_keys *keys, const char *token, struct arena *arena, const struct json **claims,
			struct err *err)
{
	int64_t expires_s;
	const struct json *exp;

	if (keys->keys == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION, "the cluster's token signing keys have not been loaded");
	TRY(jws_verify(token, keys->keys, arena, claims, err));
	exp = json_get(*claims, "exp");
	if (exp == NULL || !json_int64(exp, &expires_s) || expires_s <= keys->heard_s)
		return err_set(err, CODE_PERMISSION_DENIED, "the token expired before the API server outage began");
	return CODE_OK;
}

enum code psat_keys_judge(struct psat_keys *keys, const char *token, struct arena *arena, struct psat_claims *out,
			  struct err *err)
{
	const struct json *claims, *kubernetes;
	enum code rc;

	pthread_mutex_lock(&keys->lock);
	rc = verify(keys, token, arena, &claims, err);
	pthread_mutex_unlock(&keys->lock);
	TRY(rc);
	kubernetes = json_get(claims, "kubernetes.io");
	*out = (struct psat_claims){ .user = kube_text(claims, "sub"),
				     .issuer = kube_text(claims, "iss"),
				     .pod_uid = kube_text(json_get(kubernetes, "pod"), "uid"),
				     .node_uid = kube_text(json_get(kubernetes, "node"), "uid"),
				     .audiences = json_get(claims, "aud") };
	return CODE_OK;
}
