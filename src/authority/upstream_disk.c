/* SPDX-License-Identifier: Apache-2.0 */
/* UpstreamAuthority "disk": a CA whose certificate and key lie in files. What was read last is one set that is swapped whole: a reload
 * that fails half way leaves the former one as it was. */
#include "authority/upstream.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "base/id.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/offload.h"
#include "ca/chain.h"
#include "ca/csr.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <openssl/x509v3.h>

#include <stdlib.h>
#include <string.h>

enum { DEFAULT_TTL_S = 3600 };

OWNABLE(X509, X509_free)

struct keys {
	const char *cert_file_path, *key_file_path, *bundle_file_path;
};

static const struct option options[] = {
	OPT(STRING, keys, cert_file_path, "cert_file_path", NULL,
	    "Path to the upstream CA's certificate (PEM). Required"),
	OPT(STRING, keys, key_file_path, "key_file_path", NULL,
	    "Path to the upstream CA's private key (PEM, unencrypted). Required"),
	OPT(STRING, keys, bundle_file_path, "bundle_file_path", NULL,
	    "Path to the root certificates (PEM) that the upstream CA chains to. Required unless the upstream CA is "
	    "self-signed"),
	END,
};

struct loaded {
	struct key *key;
	struct buf cert; /* the CA's own, DER */
	struct certs chain, roots;
};

struct disk {
	const struct keys *keys;
	const char *trust_domain;
	struct loaded loaded;
	pthread_mutex_t lock;
	char *trouble; /* under the lock: why the files could not be used the last time; NULL: they could */
};

static void loaded_done(struct loaded *loaded)
{
	key_unref(loaded->key);
	buf_done(&loaded->cert);
	certs_done(&loaded->chain);
	certs_done(&loaded->roots);
	*loaded = (struct loaded){ 0 };
}

static void add_ref(struct certs *certs, X509 *cert)
{
	X509_up_ref(cert);
	certs_add(certs, cert);
}

static enum code load_certs(const struct disk *disk, struct loaded *out, struct err *err)
{
	OWN_CERTS certs = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	struct span der;

	if (certs_load(disk->keys->cert_file_path, &certs, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load upstream CA cert");
	if (disk->keys->bundle_file_path == NULL) {
		if (certs.n != 1)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "with no bundle_file_path configured only self-signed CAs are supported");
		add_ref(&out->roots, certs.list[0]);
	} else {
		if (certs_load(disk->keys->bundle_file_path, &out->roots, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load upstream CA bundle");
		for (size_t i = 0; i < certs.n; i++)
			add_ref(&out->chain, certs.list[i]);
	}
	der = cert_der(certs.list[0], arena);
	buf_append(&out->cert, der.data, der.len);
	return CODE_OK;
}

static int64_t end_of(const struct loaded *loaded)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct x509_facts facts = { 0 };

	x509_read((struct span){ loaded->cert.data, loaded->cert.len }, arena, &facts, NULL);
	return facts.not_after_s;
}

static enum code load(const struct disk *disk, int64_t now_s, struct loaded *out, struct err *err)
{
	OWN(EVP_PKEY) key = NULL;
	OWN(X509) cert = NULL;
	OWN_CERTS issuers = { 0 };

	if (disk->keys->cert_file_path == NULL || disk->keys->key_file_path == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "'cert_file_path' and 'key_file_path' must be set and not empty");
	if (key_load_pem(disk->keys->key_file_path, &key, err) != CODE_OK ||
	    key_of_pair(key, &out->key, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load upstream CA key");
	TRY(load_certs(disk, out, err));
	TRY(cert_parse((struct span){ out->cert.data, out->cert.len }, &cert, err));
	if (X509_check_private_key(cert, key) != 1) {
		err_crypto(NULL, CODE_INVALID_ARGUMENT, "drain");
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "unable to load upstream CA: certificate and private key do not match");
	}
	if (chain_verify(cert, &out->chain, &out->roots, now_s, &issuers, err) != CODE_OK) {
		err_wrap(err, CODE_INVALID_ARGUMENT,
			 "certificate cannot be validated with the provided bundle or is not self-signed");
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load upstream CA");
	}
	return CODE_OK;
}

static void close_disk(void *self)
{
	struct disk *disk = self;

	loaded_done(&disk->loaded);
	free(disk->trouble);
	pthread_mutex_destroy(&disk->lock);
	free(disk);
}

/* The CA works all the same, as it does in SPIRE, but it was probably created with a typing error. */
static void warn_of_other_trust_domain(const struct disk *disk)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct x509_facts facts = { 0 };
	const char *named = NULL;

	x509_read(buf_span(&disk->loaded.cert), arena, &facts, NULL);
	if (facts.uri != NULL && strncmp(facts.uri, "spiffe://", strlen("spiffe://")) == 0 &&
	    id_parse_td(facts.uri, arena, &named, NULL) == CODE_OK && strcmp(named, disk->trust_domain) != 0)
		log_warn("The upstream CA was created for another trust domain", KV("path", disk->keys->cert_file_path),
			 KV("certificate_trust_domain", named), KV("trust_domain", disk->trust_domain));
}

static enum code open_disk(struct upstream *upstream, const struct config *config, struct err *err)
{
	struct disk *disk = xcalloc(1, sizeof *disk);
	struct err why = { 0 };

	pthread_mutex_init(&disk->lock, NULL);
	disk->keys = upstream->keys;
	disk->trust_domain = config->trust_domain;
	if (load(disk, clock_wall_s(), &disk->loaded, &why) != CODE_OK) {
		close_disk(disk);
		return err_set(err, why.code, "failed to configure plugin \"disk\": rpc error: code = %s desc = %s", code_name(why.code),
			       why.text);
	}
	warn_of_other_trust_domain(disk);
	upstream->self = disk;
	return CODE_OK;
}

static void note_trouble(struct disk *disk, const char *text)
{
	pthread_mutex_lock(&disk->lock);
	free(disk->trouble);
	disk->trouble = text == NULL ? NULL : xstrdup(text);
	pthread_mutex_unlock(&disk->lock);
	metric_set(metric_get(METRIC_GAUGE, NAME "_upstream_authority_files_unusable", NULL), text != NULL);
}

static const char *trouble(void *self, struct arena *arena)
{
	struct disk *disk = self;
	const char *text = NULL;

	pthread_mutex_lock(&disk->lock);
	if (disk->trouble != NULL)
		text = arena_printf(
			arena,
			"cannot reload the upstream CA files, so the previously loaded upstream CA is used "
			"until it expires: %s; correct the files, because the node cannot restart with them",
			disk->trouble);
	pthread_mutex_unlock(&disk->lock);
	return text;
}

struct loading {
	const struct disk *disk;
	int64_t now_s;
	struct loaded *out;
};

static enum code load_work(void *ctx, struct err *err)
{
	struct loading *l = ctx;

	return load(l->disk, l->now_s, l->out, err);
}

/* What was read last signs on until it ends, and with it all that hangs on it: long before, somebody has to know. */
static void reload(struct disk *disk, int64_t now_s)
{
	struct loaded fresh = { 0 };
	struct err err = { 0 };
	char end[GO_TIME_MAX];

	if (offload_call(load_work, &(struct loading){ disk, now_s, &fresh }, &err) != CODE_OK) {
		loaded_done(&fresh);
		note_trouble(disk, err.text);
		log_warn("Failed to reload the upstream CA files; using the previously loaded upstream CA until it "
			 "expires",
			 KV("subsystem_name", "upstream_authority"), KV("path", disk->keys->cert_file_path),
			 KV("error", err.text), KV("expiration", go_time_utc(end_of(&disk->loaded), end)));
		return;
	}
	note_trouble(disk, NULL);
	loaded_done(&disk->loaded);
	disk->loaded = fresh;
}

static enum code read_csr(const struct disk *disk, const struct upstream_request *request, struct arena *arena,
			  struct upstream_subject *out, struct err *err)
{
	const char *wanted = arena_printf(arena, "spiffe://%s", disk->trust_domain);
	struct csr csr;

	if (csr_parse(request->csr.data, request->csr.len, arena, &csr, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "unable to parse CSR");
	if (csr_verify(&csr, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "CSR signature check failed");
	if (csr.n_uris != 1)
		return err_set(err, CODE_INTERNAL, "CSR must have exactly one URI SAN");
	if (strcmp(csr.uris[0], wanted) != 0)
		return err_set(err, CODE_INTERNAL,
			       "CSR with SPIFFE ID \"%s\" is invalid: must use the trust domain ID for trust domain \"%s\"",
			       csr.uris[0], disk->trust_domain);
	*out = (struct upstream_subject){ csr.subject, csr.spki, request->ttl_s, request->now_s };
	return CODE_OK;
}

/* The files are read again first. */
static enum code certify(void *self, const struct upstream_subject *subject, struct arena *arena,
			 struct upstream_minted *out, struct err *err)
{
	struct disk *disk = self;
	const struct loaded *loaded = &disk->loaded;
	struct upstream_minted minted = { 0 };
	struct x509_svid made;

	reload(disk, subject->now_s);
	if (x509_sign_intermediate(loaded->key, buf_span(&loaded->cert), subject->name, subject->spki,
				   arena_printf(arena, "spiffe://%s", disk->trust_domain),
				   subject->ttl_s > 0 ? subject->ttl_s : DEFAULT_TTL_S, subject->now_s, arena, &made,
				   err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "unable to sign CSR");
	minted.chain = arena_alloc(arena, (loaded->chain.n + 1) * sizeof *minted.chain);
	minted.roots = arena_alloc(arena, loaded->roots.n * sizeof *minted.roots);
	minted.chain[minted.n_chain++] = made.cert;
	for (size_t i = 0; i < loaded->chain.n; i++)
		minted.chain[minted.n_chain++] = cert_der(loaded->chain.list[i], arena);
	for (size_t i = 0; i < loaded->roots.n; i++) {
		struct span der = cert_der(loaded->roots.list[i], arena);

		minted.roots[i] = pb_new(&pb__x509_certificate__descriptor, arena);
		minted.roots[i]->asn1 = (ProtobufCBinaryData){ der.len, (uint8_t *)der.data };
		minted.n_roots++;
	}
	*out = minted;
	return CODE_OK;
}

static enum code mint(void *self, const struct upstream_request *request, struct arena *arena,
		      struct upstream_minted *out, struct err *err)
{
	struct upstream_subject subject;

	if (read_csr(self, request, arena, &subject, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "unable to sign CSR");
	return certify(self, &subject, arena, out, err);
}

static enum code check(struct check *c, void *data, struct err *err __attribute__((unused)))
{
	const struct keys *keys = data;
	const char *files[] = { keys->cert_file_path, keys->key_file_path, keys->bundle_file_path };
	const struct upstream upstream = {
		.name = "disk",
		.keys = keys,
		.files = { arena_memdup(c->arena, files, sizeof files), sizeof files / sizeof files[0] },
		.roots_file = keys->bundle_file_path != NULL ? keys->bundle_file_path : keys->cert_file_path,
		.cert_file = keys->cert_file_path,
		.key_file = keys->key_file_path,
		.open = open_disk,
		.close = close_disk,
		.mint = mint,
		.certify = certify,
		.trouble = trouble,
	};

	upstream_add(c, &upstream);
	return CODE_OK;
}

PLUGIN(upstream_disk) = {
	.type = "UpstreamAuthority",
	.name = "disk",
	.keys = { .size = sizeof(struct keys), .options = options },
	.check = check,
};
