/* SPDX-License-Identifier: Apache-2.0 */
/* The key stays through renewals: a crash at any moment leaves a pair that fits.
 *
 * CAs give out few certificates of one name (Let's Encrypt: five a week), so none is ordered that could not be kept, or
 * that could not be better than the one that is there. */
#include "federation/webacme.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/gotime.h"
#include "base/host_name.h"
#include "base/job.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/task.h"
#include "ca/crypto.h"
#include "ca/keyfile.h"
#include "federation/acme.h"
#include "net/tls.h"
#include "net/webcert.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SUBSYSTEM KV("subsystem_name", "bundle_acme")
#define ACCOUNT "bundle-acme-account"

enum {
	OBTAIN_MS = 5 * 60 * 1000,
	BEFORE_END_S = 30 * 24 * 3600,
	LOOK_MS = 1000,       /* whether the port is open, whether it is time */
	RETRY_MS = 60 * 1000, /* doubled up to: */
	RETRY_MOST_MS = 3600 * 1000,
	ROOM = 64 << 10, /* for a chain */
};

struct webacme {
	struct server *server;
	char domain[HOST_NAME_MAX_BYTES];
	EVP_PKEY *account, *key;
	struct fetcher *fetcher;
	struct identity *identity, *challenge;
	int64_t from_s, to_s, renew_at_s; /* wall clock; 0: there is no certificate */
	char *unsaved;                    /* the chain, as long as it could not be written; NULL: it is in its file */
	int64_t save_at_ms, order_at_ms, pause_ms;
	struct err order_error, save_error; /* of the last attempts */
	bool (*open)(void *ctx);
	void *ctx;
	char *folder, *path;
};

struct webacme *webacme_new(struct server *server)
{
	struct webacme *w = xcalloc(1, sizeof *w);
	const char *domain = server->config->bundle_endpoint.acme_domain_name;
	OWN_STRUCT(arena) arena = arena_new();
	char canonical[HOST_NAME_MAX_BYTES];

	w->server = server;
	/* The name keeps its case, because the stored certificate and its key are named after it. */
	snprintf(w->domain, strlen(host_canonical(domain, canonical)) + 1, "%s", domain);
	w->folder = xstrdup(arena_printf(arena, "%s/bundle-acme", server->config->data_dir));
	w->path = xstrdup(arena_printf(arena, "%s/%s.pem", w->folder, w->domain));
	return w;
}

void webacme_free(struct webacme *w)
{
	if (w == NULL)
		return;
	identity_unref(w->identity);
	identity_unref(w->challenge);
	EVP_PKEY_free(w->account);
	EVP_PKEY_free(w->key);
	fetcher_free(w->fetcher);
	free(w->unsaved);
	free(w->folder);
	free(w->path);
	free(w);
}

struct identity *webacme_identity(void *webacme)
{
	return identity_ref(((struct webacme *)webacme)->identity);
}

struct identity *webacme_challenge(void *webacme)
{
	struct webacme *w = webacme;

	return w->challenge == NULL ? NULL : identity_ref(w->challenge);
}

/* --- keys and certificates --- */

struct own_key {
	const struct webacme *w;
	const char *id;
	EVP_PKEY **out;
};

/* Beside the certificate, in a file of the same form as that of KeyManager "disk". Runs on a worker thread. */
static enum code find_own_key(void *ctx, struct err *err)
{
	const struct own_key *wanted = ctx;
	const struct webacme *w = wanted->w;
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/keys.json", w->folder);
	const struct key_entry *entry;
	struct key_table table;
	enum code rc = CODE_OK;

	if (mkdir(w->folder, 0700) != 0 && errno != EEXIST)
		return err_errno(err, CODE_UNAVAILABLE, errno, "mkdir", w->folder);
	TRY(key_file_read(path, &table, err));
	entry = key_table_find(&table, wanted->id);
	if (entry != NULL) {
		*wanted->out = entry->key;
		EVP_PKEY_up_ref(*wanted->out);
	} else if ((rc = key_generate(KEY_EC_P256, wanted->out, err)) == CODE_OK) {
		key_table_put(&table, wanted->id, *wanted->out, true);
		rc = key_file_write(path, &table, err);
	}
	key_table_done(&table);
	return rc;
}

static enum code find_key(const struct webacme *w, struct key_manager *keys, const char *id, EVP_PKEY **out, struct err *err)
{
	OWN_STRUCT(key) key = NULL;

	if (keys->ops->acme_key != NULL)
		return keys->ops->acme_key(id, out, err);
	if (keys->ops->keeps_private)
		return offload_call(find_own_key, &(struct own_key){ w, id, out }, err);
	if (key_manager_get(keys, id, &key, err) != CODE_OK)
		TRY(key_manager_generate(keys, id, KEY_EC_P256, &key, err));
	*out = key_pair(key);
	assert(*out != NULL); /* else the manager keeps_private */
	EVP_PKEY_up_ref(*out);
	return CODE_OK;
}

/* Signed by itself, with the challenge's digest or without. */
static enum code own_certificate(struct webacme *w, const uint8_t *digest, struct identity **out, struct err *err)
{
	OWN_BUF der = { 0 };
	struct span chain;

	TRY(acme_certificate(w->key, w->domain, digest, &der, err));
	chain = (struct span){ der.data, der.len };
	return identity_new(w->key, &chain, 1, out, err);
}

/* What is good for the domain counts from now on. `name` says where it is from. */
static enum code use(struct webacme *w, const struct certs *certs, const char *name, struct err *err)
{
	OWN_STRUCT(identity) identity = NULL;
	int64_t before_s;
	X509 *leaf;

	TRY(webcert_identity_of(certs, name, w->key, "the KeyManager", &identity, err));
	leaf = identity_leaf(identity);
	if (X509_check_host(leaf, w->domain, 0, 0, NULL) != 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "the certificate in %s is not valid for %s", name,
			       w->domain);
	w->from_s = cert_time(X509_get0_notBefore(leaf));
	w->to_s = cert_time(X509_get0_notAfter(leaf));
	before_s = (w->to_s - w->from_s) / 3 < BEFORE_END_S ? (w->to_s - w->from_s) / 3 : BEFORE_END_S;
	w->renew_at_s = w->to_s - before_s;
	job_valid(PROBLEM_ACME_FAILING, w->domain, w->from_s, w->to_s);
	identity_unref(w->identity);
	w->identity = TAKE(identity);
	return CODE_OK;
}

static enum code use_file(struct webacme *w, struct err *err)
{
	OWN_CERTS certs = { 0 };

	TRY(certs_load(w->path, &certs, err));
	return use(w, &certs, w->path, err);
}

static enum code use_chain(struct webacme *w, const char *chain, struct err *err)
{
	OWN_CERTS certs = { 0 };

	TRY(certs_read((struct span){ (const uint8_t *)chain, strlen(chain) }, "the CA's response", &certs, err));
	return use(w, &certs, "the CA's response", err);
}

/* The file beside the certificate's gets `text`, and the room that it takes stays its own. */
static enum code write_beside(const struct webacme *w, const char *text, size_t len, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *beside = arena_printf(arena, "%s.new", w->path);
	int fd;
	bool written;

	if (mkdir(w->folder, 0700) != 0 && errno != EEXIST)
		return err_errno(err, CODE_UNAVAILABLE, errno, "mkdir", w->folder);
	fd = open(beside, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
	if (fd < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "open", beside);
	written = file_pwrite(fd, text, len, 0) && ftruncate(fd, (off_t)len) == 0 && fsync(fd) == 0;
	close(fd);
	return written ? CODE_OK : err_errno(err, CODE_UNAVAILABLE, errno, "write", beside);
}

static enum code write_blank(void *w, struct err *err)
{
	OWN_BUF blank = { 0 };

	for (int i = 0; i < ROOM; i++)
		buf_put(&blank, '\n');
	return write_beside(w, buf_text(&blank), blank.len, err);
}

static enum code take_room(struct webacme *w, struct err *err)
{
	if (offload_call(write_blank, w, err) != CODE_OK)
		return err_wrap(err, err->code, "not ordering a certificate because it could not be saved to disk");
	return CODE_OK;
}

static enum code write_chain(void *ctx, struct err *err)
{
	const struct webacme *w = ctx;
	OWN_STRUCT(arena) arena = arena_new();

	TRY(write_beside(w, w->unsaved, strlen(w->unsaved), err));
	if (rename(arena_printf(arena, "%s.new", w->path), w->path) != 0 || !file_sync_parent(w->path))
		return err_errno(err, CODE_UNAVAILABLE, errno, "rename", w->path);
	return CODE_OK;
}

/* Until it is written it serves from memory, and is lost with the process. */
static void save(struct webacme *w)
{
	struct err err = { 0 };

	if (w->unsaved == NULL || clock_mono_ms() < w->save_at_ms)
		return;
	if (offload_call(write_chain, w, &err) == CODE_OK) {
		free(w->unsaved);
		w->unsaved = NULL;
		return;
	}
	log_error("Failed to save the bundle endpoint certificate; serving it from memory, and a restart will order a "
		  "new one",
		  SUBSYSTEM, KV("error", err.text));
	w->save_error = err;
	w->save_at_ms = clock_mono_ms() + RETRY_MS;
}

/* --- the task --- */

static void hide(void *ctx)
{
	struct webacme *w = ctx;

	identity_unref(w->challenge);
	w->challenge = NULL;
}

static void show(void *ctx, const uint8_t digest[32])
{
	struct webacme *w = ctx;
	struct err err = { 0 };

	hide(w);
	if (own_certificate(w, digest, &w->challenge, &err) != CODE_OK)
		log_error("Failed to respond to the ACME challenge", SUBSYSTEM, KV("error", err.text));
}

static enum code obtain(struct webacme *w, int64_t *wait_ms, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct config_bundle_endpoint *config = &w->server->config->bundle_endpoint;
	struct acme_request request = {
		.directory_url = config->acme_directory_url,
		.email = config->acme_email,
		.tos_accepted = config->acme_tos_accepted,
		.domain = w->domain,
		.account = w->account,
		.show = show,
		.hide = hide,
		.ctx = w,
		.timeout_ms = OBTAIN_MS,
	};
	OWN_BUF csr = { 0 };
	const char *chain;
	char end[GO_TIME_MAX];

	TRY(acme_csr(w->key, w->domain, &csr, err));
	request.csr = (struct span){ csr.data, csr.len };
	TRY(take_room(w, err));
	TRY(acme_obtain(w->fetcher, &request, arena, &chain, wait_ms, err));
	TRY(use_chain(w, chain, err));
	free(w->unsaved);
	w->unsaved = xstrdup(chain);
	w->save_at_ms = 0;
	save(w);
	log_info("Bundle endpoint certificate obtained", SUBSYSTEM, KV("domain", w->domain),
		 KV("expiration", go_time_utc(w->to_s, end)));
	return CODE_OK;
}

/* Nothing is renewed before this has passed. A certificate that is due at once (a clock that is far ahead, a CA whose
 * certificates begin long ago) would be replaced by one that is no better, again and again. */
static int64_t rest_ms(const struct webacme *w)
{
	int64_t life_s = w->to_s - w->from_s, left_s = w->to_s - clock_wall_s(), rest_s = life_s / 10;

	if (left_s > life_s)
		left_s = life_s;
	if (rest_s < left_s / 3)
		rest_s = left_s / 3;
	return rest_s * 1000 > RETRY_MS ? rest_s * 1000 : RETRY_MS;
}

static void warn_if_due(const struct webacme *w, int64_t pause_ms)
{
	if (clock_wall_s() >= w->renew_at_s)
		log_warn(
			"The new ACME certificate is already close to expiry; check this machine's clock",
			SUBSYSTEM, KV("domain", w->domain), KV_NUM("next_order_seconds", pause_ms / 1000));
}

/* CAs limit failed orders too, so these have their own backoff. */
static void order(struct webacme *w)
{
	int64_t wait_ms = 0;

	w->order_error.code = obtain(w, &wait_ms, &w->order_error);
	if (w->order_error.code == CODE_OK) {
		w->pause_ms = RETRY_MS;
		wait_ms = rest_ms(w);
		warn_if_due(w, wait_ms);
	} else if (!task_cancelled()) {
		wait_ms = wait_ms > w->pause_ms ? wait_ms : w->pause_ms;
		log_error("Failed to obtain the bundle endpoint certificate with ACME; retrying", SUBSYSTEM,
			  KV("domain", w->domain), KV("error", w->order_error.text), KV_NUM("seconds", wait_ms / 1000));
		w->pause_ms = w->pause_ms * 2 < RETRY_MOST_MS ? w->pause_ms * 2 : RETRY_MOST_MS;
	}
	w->order_at_ms = clock_mono_ms() + wait_ms;
}

static enum code renew_if_due(void *arg, struct err *err)
{
	struct webacme *w = arg;

	save(w);
	if (clock_wall_s() >= w->renew_at_s && clock_mono_ms() >= w->order_at_ms && w->open(w->ctx))
		order(w);
	*err = w->unsaved != NULL ? w->save_error : w->order_error;
	return err->code;
}

enum code webacme_start(struct webacme *w, struct loop *loop, struct key_manager *keys, bool (*open)(void *ctx),
			void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err unusable = { 0 };

	w->open = open;
	w->ctx = ctx;
	TRY(find_key(w, keys, ACCOUNT, &w->account, err));
	TRY(find_key(w, keys, arena_printf(arena, "bundle-acme-%s", w->domain), &w->key, err));
	if (access(w->path, F_OK) == 0 && use_file(w, &unusable) != CODE_OK)
		log_warn("The stored ACME certificate is unusable; ordering a new one", SUBSYSTEM,
			 KV("reason", unusable.text));
	if (w->identity == NULL)
		TRY(own_certificate(w, NULL, &w->identity, err));
	w->fetcher = fetcher_new(loop);
	w->pause_ms = RETRY_MS;
	job_start(loop,
		  &(struct job_plan){ PROBLEM_ACME_FAILING, w->domain, renew_if_due, w, LOOK_MS, .waits_first = true });
	return CODE_OK;
}
