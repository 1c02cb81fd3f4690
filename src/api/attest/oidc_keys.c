/* SPDX-License-Identifier: Apache-2.0 */
/* Anyone can send a token with an unknown key ID. So such tokens only ask the refresh task to run, and cannot cancel a
 * fetch, choose its URL or raise its rate. */
#include "api/attest/oidc_keys.h"

#include "base/clock.h"
#include "base/condition.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/json_file.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/task.h"
#include "base/text_file.h"
#include "base/url.h"
#include "bundle/jwk.h"
#include "ca/chain.h"
#include "net/fetch.h"

#include <openssl/evp.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
	KEYS_MAX = 1000,
	TRIED_MAX = 4, /* keys for one token */
	RSA_BITS_MIN = 2048,
	FETCH_MS = 10 * 1000,
	REFRESH_MS = 3600 * 1000,
	REFRESH_FILE_MS = 60 * 1000,
	PAUSE_MS = 30 * 1000, /* between fetches for unknown key IDs, and between retries */
	FIRST_RETRY_MS = 500, /* while there are no keys */
	KEEP_MS = 24 * 3600 * 1000,
	WAIT_MS = 3000, /* for one fetch, by all callers together */
	STUCK_MS = 3 * FETCH_MS,
	POLL_MS = 10,
	WARN_EVERY_MS = 10 * 60 * 1000,
};

struct key_set {
	struct arena *arena;
	struct signing_key {
		const char *id, *algorithm; /* may be empty */
		EVP_PKEY *key;
	} *items;
	size_t n;
};

struct oidc_keys {
	const struct config_issuer *issuer;
	const char *use;
	struct buf subject; /* of its jobs */
	struct fetcher *fetcher;
	struct task *task;
	struct condition wanted;
	struct message wake;
	int64_t warned_ms;

	pthread_mutex_t lock; /* for the rest */
	struct loop *loop;
	struct key_set set;
	struct err failure; /* of the last refresh */
	int64_t expires_ms; /* by clock_boot_ms */
	int64_t due_ms;     /* of the next refresh; in the past while that refresh runs */
	int64_t allowed_ms; /* of the next refresh for an unknown key ID */
	bool is_requested, is_waking;
};

/* --- reading the keys --- */

static void key_set_done(struct key_set *set)
{
	while (set->n > 0)
		EVP_PKEY_free(set->items[--set->n].key);
	arena_free(set->arena);
}
#define OWN_KEY_SET __attribute__((cleanup(key_set_done))) struct key_set

static enum code get_json(const struct oidc_keys *keys, const char *url, const struct fetch_tls *tls,
			  struct arena *arena, const struct json **out, struct err *err)
{
	const struct fetch_request request = { url, .tls = tls, .max = TEXT_FILE_MAX, .timeout_ms = FETCH_MS };
	OWN_FETCH_ANSWER answer = { 0 };
	enum code rc = fetch(keys->fetcher, &request, &answer, err);

	if (rc == CODE_OK && answer.status != 200)
		rc = err_set(err, CODE_UNAVAILABLE, "HTTP status %d", answer.status);
	if (rc == CODE_OK)
		rc = json_parse(buf_text(&answer.body), answer.body.len, arena, out, err);
	return rc == CODE_OK ? rc : err_wrap(err, rc, "GET %.200s", go_quoted(arena, url));
}

/* Before oidc_keys_run, it reads only files, and *out can stay NULL. */
static enum code get_document(const struct oidc_keys *keys, struct arena *arena, const struct json **out,
			      struct err *err)
{
	const struct config_issuer *issuer = keys->issuer;
	const struct json *discovery;
	struct fetch_tls tls = { 0 };
	OWN_CERTS roots = { 0 };
	struct span text;

	if (issuer->jwks_file != NULL) {
		TRY(text_file_read(issuer->jwks_file, TEXT_FILE_MAX, arena, &text, err));
		return json_file_parse(text, issuer->jwks_file, arena, out, err);
	}
	if (issuer->ca_file != NULL) {
		TRY(text_file_read(issuer->ca_file, TEXT_FILE_MAX, arena, &tls.roots, err));
		if (strstr((const char *)tls.roots.data, "-----BEGIN CERTIFICATE") == NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "%s has no PEM certificate", issuer->ca_file);
		certs_read(tls.roots, issuer->ca_file, &roots, &(struct err){ 0 });
		certs_report(&roots, CERTS_ROOTS, PROBLEM_CERTIFICATE, issuer->ca_file);
	}
	if (keys->fetcher == NULL)
		return CODE_OK;
	TRY(get_json(keys, url_join(issuer->url, "/.well-known/openid-configuration", arena), &tls, arena, &discovery,
		     err));
	if (strcmp(json_text_of(discovery, "issuer"), issuer->url) != 0)
		return err_set(err, CODE_UNAVAILABLE,
			       "the discovery document names the issuer %.200s, which differs from url",
			       go_quoted(arena, json_text_of(discovery, "issuer")));
	return get_json(keys, json_text_of(discovery, "jwks_uri"), &tls, arena, out, err);
}

/* Entra's common key set names the issuer of each key. The host can differ, so only the tenant is compared. */
static bool is_for_tenant(const char *named, const char *url)
{
	const char *tenant = strchrnul(strstr(named, "://") != NULL ? strstr(named, "://") + 3 : named, '/');

	if (named[0] == '\0' || strcasestr(named, "{tenantid}") != NULL || strcmp(named, url) == 0)
		return true;
	return strlen(tenant) > 1 && memmem(url, strlen(url), tenant, 1 + strcspn(tenant + 1, "/")) != NULL;
}

static enum code add_key(const struct oidc_keys *keys, const struct json *entry, struct key_set *out, struct err *err)
{
	const struct json *operation = json_first(entry, "key_ops", JSON_ARRAY);
	bool may_verify = operation == NULL;
	OWN_JWK jwk = { 0 };

	TRY(jwk_read(entry, true, out->arena, &jwk, err));
	for (; operation != NULL; operation = operation->next) /* some issuers copy "sign" from the private key */
		may_verify |= operation->kind == JSON_STRING &&
			      (strcmp(operation->text, "verify") == 0 || strcmp(operation->text, "sign") == 0);
	if (!may_verify || strcmp(jwk.use, "enc") == 0)
		return err_set(err, CODE_NOT_FOUND, "it is not for signatures");
	if (jwk.key == NULL || (!EVP_PKEY_is_a(jwk.key, "EC") && EVP_PKEY_get_bits(jwk.key) < RSA_BITS_MIN))
		return err_set(err, CODE_NOT_FOUND, "it has another type, or is too short");
	if (!is_for_tenant(json_text_of(entry, "issuer"), keys->issuer->url))
		return err_set(err, CODE_NOT_FOUND, "it belongs to another issuer");
	out->items[out->n++] = (struct signing_key){ jwk.kid, json_text_of(entry, "alg"), TAKE(jwk.key) };
	return CODE_OK;
}

/* NOT_FOUND: the issuer has withdrawn all usable keys. */
static enum code read_keys(const struct oidc_keys *keys, struct key_set *out, struct err *err)
{
	const struct json *document = NULL, *list;
	const char *skipped = "";

	TRY(get_document(keys, out->arena, &document, err));
	if (document == NULL)
		return CODE_OK;
	list = json_get(document, "keys");
	if (list == NULL || list->kind != JSON_ARRAY || list->n > KEYS_MAX)
		return err_set(err, CODE_UNAVAILABLE, "expected a JWKS document with at most %d keys", KEYS_MAX);
	out->items = arena_zalloc(out->arena, list->n * sizeof *out->items);
	for (const struct json *at = list->first; at != NULL; at = at->next)
		if (add_key(keys, at, out, err) != CODE_OK && skipped[0] == '\0')
			skipped = arena_printf(out->arena, "; key %.100s: %s",
					       go_quoted(out->arena, json_text_of(at, "kid")), err->text);
	return out->n > 0 ? CODE_OK
			  : err_set(err, CODE_NOT_FOUND, "the key set has no ECDSA or RSA-2048 signing key%s", skipped);
}

/* --- the refresh task --- */

#define FAILING_GAUGE NAME "_oidc_keys_failing"

static void set_failing(const struct oidc_keys *keys, bool is_failing)
{
	const struct metric_label *labels = METRIC_LABELS({ "issuer", keys->issuer->name }, { "use", keys->use });

	metric_set(metric_get(METRIC_GAUGE, FAILING_GAUGE, labels), is_failing);
}

static void refresh(struct oidc_keys *keys, int64_t *retry_ms)
{
	int64_t pause_ms = fault_number("oidc.pause_ms", PAUSE_MS);
	bool reads_files = keys->issuer->jwks_file != NULL || job_has_problem(PROBLEM_CERTIFICATE);
	int64_t every_ms = fault_number("oidc.refresh_ms", reads_files ? REFRESH_FILE_MS : REFRESH_MS);
	OWN_KEY_SET set = { arena_new() };
	struct err why = { 0 };
	enum code rc;

	set_failing(keys, true); /* in advance, because reading a file has no timeout */
	job_expect(PROBLEM_ISSUER_KEYS, buf_text(&keys->subject), STUCK_MS);
	rc = read_keys(keys, &set, &why);
	if (task_cancelled())
		return;
	*retry_ms = rc == CODE_OK ? pause_ms : MIN(2 * *retry_ms, pause_ms);
	pthread_mutex_lock(&keys->lock);
	if (rc == CODE_OK || rc == CODE_NOT_FOUND) {
		struct key_set former = keys->set;

		keys->set = set;
		set = former;
		keys->expires_ms = clock_boot_ms() + fault_number("oidc.keep_ms", KEEP_MS);
	}
	keys->failure = rc == CODE_OK ? (struct err){ 0 } : why;
	keys->due_ms = clock_mono_ms() + (rc == CODE_OK ? every_ms : *retry_ms);
	if (keys->is_requested)
		keys->allowed_ms = clock_mono_ms() + pause_ms;
	keys->is_requested = false;
	pthread_mutex_unlock(&keys->lock);
	set_failing(keys, rc != CODE_OK);
	job_report(PROBLEM_ISSUER_KEYS, buf_text(&keys->subject), rc, why.text);
	if (rc != CODE_OK && log_is_due(&keys->warned_ms, WARN_EVERY_MS))
		log_warn("Cannot refresh the keys of an OIDC issuer; cached keys are used for at most 24 hours",
			 KV("issuer", keys->issuer->name), KV("use", keys->use), KV("error", why.text));
}

static void keep_refreshing(void *arg)
{
	struct oidc_keys *keys = arg;
	int64_t retry_ms = FIRST_RETRY_MS, due_ms;

	while (!task_cancelled()) {
		pthread_mutex_lock(&keys->lock);
		due_ms = keys->due_ms;
		pthread_mutex_unlock(&keys->lock);
		if (clock_mono_ms() >= due_ms)
			refresh(keys, &retry_ms);
		else
			condition_wait(&keys->wanted, due_ms);
	}
	keys->task = NULL;
}

static void wake(struct message *message)
{
	struct oidc_keys *keys = LIST_ITEM(message, struct oidc_keys, wake);

	pthread_mutex_lock(&keys->lock);
	keys->is_waking = false;
	pthread_mutex_unlock(&keys->lock);
	condition_wake(&keys->wanted);
}

struct oidc_keys *oidc_keys_new(const struct config_issuer *issuer, const char *use)
{
	struct oidc_keys *keys = xmalloc(sizeof *keys);

	*keys = (struct oidc_keys){ issuer, use, .wake.deliver = wake, .set.arena = arena_new(),
				    .expires_ms = clock_boot_ms() + KEEP_MS };
	pthread_mutex_init(&keys->lock, NULL);
	condition_init(&keys->wanted);
	buf_printf(&keys->subject, "\"%s\"%s", issuer->name,
		   strcmp(use, "exchange") == 0 ? "" : " of the NodeAttestor");
	return keys;
}

enum code oidc_keys_read_files(struct oidc_keys *keys, struct err *err)
{
	if (read_keys(keys, &keys->set, err) == CODE_OK || err->code == CODE_NOT_FOUND) /* a refresh reports that */
		return CODE_OK;
	return err_wrap(err, CODE_INVALID_ARGUMENT, "issuer \"%s\"", keys->issuer->name);
}

void oidc_keys_run(struct oidc_keys *keys, struct loop *loop)
{
	keys->fetcher = fetcher_new(loop);
	pthread_mutex_lock(&keys->lock);
	keys->loop = loop;
	keys->due_ms = clock_mono_ms();
	pthread_mutex_unlock(&keys->lock);
	keys->task = task_spawn(loop, "refresh an issuer's keys", keep_refreshing, keys);
}

void oidc_keys_stop(struct oidc_keys *keys)
{
	if (keys->task != NULL)
		task_cancel(keys->task);
	metric_forget_labeled(FAILING_GAUGE, METRIC_LABELS({ "issuer", keys->issuer->name }, { "use", keys->use }));
	job_forget(PROBLEM_ISSUER_KEYS, buf_text(&keys->subject));
	job_forget(PROBLEM_ISSUER_RULES, buf_text(&keys->subject));
	job_forget(PROBLEM_ISSUER_KEY_UNKNOWN, buf_text(&keys->subject));
	if (keys->issuer->ca_file != NULL)
		job_forget(PROBLEM_CERTIFICATE, keys->issuer->ca_file);
}

void oidc_keys_close(struct oidc_keys *keys)
{
	key_set_done(&keys->set);
	buf_done(&keys->subject);
	fetcher_free(keys->fetcher);
	pthread_mutex_destroy(&keys->lock);
	free(keys);
}

/* --- for callers --- */

struct candidates {
	EVP_PKEY *keys[TRIED_MAX]; /* new references */
	size_t n;
	bool is_known; /* a key has the token's key ID */
	bool awaits_keys;
};

/* Needs the lock. Several keys may have one ID (RFC 7517, section 4.5), and a token may omit the ID. */
static void find_keys(const struct oidc_keys *keys, const struct jws *jws, struct candidates *out)
{
	for (size_t i = 0; i < keys->set.n && out->n < TRIED_MAX; i++) {
		const struct signing_key *key = &keys->set.items[i];

		if ((jws->kid[0] != '\0' && strcmp(key->id, jws->kid) != 0) || clock_boot_ms() >= keys->expires_ms)
			continue;
		out->is_known = true;
		if ((key->algorithm[0] == '\0' || strcmp(key->algorithm, jws_algorithm_name(jws)) == 0) &&
		    EVP_PKEY_up_ref(key->key))
			out->keys[out->n++] = key->key;
	}
}

/* Needs the lock. After a failure, a retry is already scheduled. */
static void request_refresh(struct oidc_keys *keys)
{
	int64_t now_ms = clock_mono_ms();

	if (keys->loop == NULL || keys->is_requested || keys->failure.code != CODE_OK || keys->due_ms <= now_ms)
		return;
	keys->is_requested = true;
	keys->due_ms = MIN(keys->due_ms, MAX(now_ms, keys->allowed_ms));
	if (!keys->is_waking)
		loop_post(keys->loop, &keys->wake);
	keys->is_waking = true;
}

static enum code await_key(struct oidc_keys *keys, const struct jws *jws, struct candidates *out, struct err *err)
{
	for (bool is_first = true;; is_first = false) {
		int64_t running_ms;
		bool is_failing;

		pthread_mutex_lock(&keys->lock);
		find_keys(keys, jws, out);
		if (!out->is_known && is_first)
			request_refresh(keys);
		out->awaits_keys = !out->is_known && keys->is_requested;
		running_ms = clock_mono_ms() - keys->due_ms;
		is_failing = keys->failure.code != CODE_OK;
		pthread_mutex_unlock(&keys->lock);
		if (out->is_known)
			return CODE_OK;
		if (is_failing || running_ms > WAIT_MS)
			return err_set(err, CODE_UNAVAILABLE, "this node cannot get the current keys of issuer \"%s\"",
				       keys->issuer->name);
		if (running_ms < 0)
			return err_set(err, CODE_UNAUTHENTICATED, "the issuer has no key with the token's key ID");
		if (task_sleep(POLL_MS) != CODE_OK)
			return err_set(err, CODE_CANCELLED, "context canceled");
	}
}

static enum code verify(struct oidc_keys *keys, const struct jws *jws, struct candidates *found, struct err *err)
{
	bool is_signed = false;

	TRY(await_key(keys, jws, found, err));
	for (size_t i = 0; i < found->n; i++) {
		is_signed = is_signed || jws_is_signed_by(jws, found->keys[i]);
		EVP_PKEY_free(found->keys[i]);
	}
	if (is_signed)
		return CODE_OK;
	pthread_mutex_lock(&keys->lock);
	request_refresh(keys); /* some issuers replace a key without changing its ID */
	pthread_mutex_unlock(&keys->lock);
	return err_set(err, CODE_UNAUTHENTICATED, "the token's signature is invalid%s",
		       found->n == 0 ? ", because its key is for another algorithm" : "");
}

/* Only the tokens can show that a jwks_file is outdated. */
enum code oidc_keys_verify(struct oidc_keys *keys, const struct jws *jws, bool *awaits_keys, struct err *err)
{
	struct candidates found = { 0 };
	enum code rc = verify(keys, jws, &found, err);

	*awaits_keys = found.awaits_keys;
	if (keys->issuer->jwks_file != NULL && rc != CODE_UNAVAILABLE)
		job_report(PROBLEM_ISSUER_KEY_UNKNOWN, buf_text(&keys->subject), rc,
			   "jwks_file is outdated, or the tokens are forged");
	return rc;
}

void oidc_keys_report_flaw(struct oidc_keys *keys, const char *flaw)
{
	job_report(PROBLEM_ISSUER_RULES, buf_text(&keys->subject), flaw != NULL ? CODE_INVALID_ARGUMENT : CODE_OK,
		   flaw);
}
