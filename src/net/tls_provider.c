/* SPDX-License-Identifier: Apache-2.0 */
/* A library context with one provider, which is the default provider seen through a sieve: it hands out that one's
 * implementations, its context with them, but of key types and decoders a few only. All through OpenSSL's provider
 * interface: OSSL_PROVIDER(3), provider-base(7). */
#include "net/tls_provider.h"

#include "base/arena.h"
#include "base/buf.h"
#include "base/own.h"
#include "ca/crypto.h"
#include "net/tls_decoder.h"

#include <openssl/core.h>
#include <openssl/core_dispatch.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/objects.h>
#include <openssl/provider.h>
#include <openssl/rand.h>

#include <pthread.h>
#include <stdbool.h>
#include <string.h>
#include <sys/single_threaded.h>

OWNABLE(EVP_PKEY_CTX, EVP_PKEY_CTX_free)

enum { OPERATIONS = 32 }; /* OSSL_OP_* are below it */

static pthread_once_t once = PTHREAD_ONCE_INIT;
static OSSL_LIB_CTX *context;
static OSSL_PROVIDER *whole;
static OSSL_ALGORITHM *kept[OPERATIONS]; /* for the life of the process */

#define POST_QUANTUM "X25519MLKEM768", "SecP256r1MLKEM768", "SecP384r1MLKEM1024"

/* What TLS 1.2 and 1.3 of net/tls.c use, by the first of an algorithm's names. */
static const struct {
	int operation;
	const char *names[9];
} wanted[] = {
	{ OSSL_OP_DIGEST, { "SHA1", "SHA2-224", "SHA2-256", "SHA2-384", "SHA2-512" } }, /* SHA1: names of key ids */
	{ OSSL_OP_CIPHER, { "AES-128-GCM", "AES-256-GCM", "ChaCha20-Poly1305" } },
	{ OSSL_OP_MAC, { "HMAC" } },
	{ OSSL_OP_KDF, { "HKDF", "TLS13-KDF", "TLS1-PRF" } },
	{ OSSL_OP_RAND, { "CTR-DRBG", "SEED-SRC" } },
	{ OSSL_OP_KEYMGMT, { "EC", "RSA", "RSA-PSS", "ED25519", "X25519", POST_QUANTUM } }, /* RSA-PSS: how RSA signs in TLS 1.3 */
	{ OSSL_OP_KEYEXCH, { "ECDH", "X25519" } },
	{ OSSL_OP_KEM, { POST_QUANTUM } }, /* from OpenSSL 3.5 on */
	{ OSSL_OP_SIGNATURE, { "ECDSA", "RSA", "ED25519" } },
	{ OSSL_OP_DECODER, { "EC", "RSA", "ED25519" } },
};

/* "EC" begins "EC:id-ecPublicKey:1.2.840.10045.2.1". */
static bool is_named(const OSSL_ALGORITHM *algorithm, const char *name)
{
	size_t len = strlen(name);

	return strncmp(algorithm->algorithm_names, name, len) == 0 &&
	       (algorithm->algorithm_names[len] == '\0' || algorithm->algorithm_names[len] == ':');
}

static bool is_wanted(int operation, const OSSL_ALGORITHM *algorithm)
{
	if (operation == OSSL_OP_DECODER && (strstr(algorithm->property_definition, "input=der") == NULL ||
					     strstr(algorithm->property_definition, "=SubjectPublicKeyInfo") == NULL))
		return false; /* public keys of certificates alone */
	for (size_t i = 0; i < sizeof wanted / sizeof wanted[0]; i++)
		for (const char *const *name = wanted[i].names; wanted[i].operation == operation && *name != NULL;
		     name++)
			if (is_named(algorithm, *name))
				return true;
	return false;
}

static void keep(int operation)
{
	int ignored;
	const OSSL_ALGORITHM *all = OSSL_PROVIDER_query_operation(whole, operation, &ignored);
	size_t n = 0, at = 0;

	if (all == NULL)
		return;
	while (all[n].algorithm_names != NULL)
		n++;
	kept[operation] = xcalloc(n + 1, sizeof *all);
	for (size_t i = 0; i < n; i++)
		if (is_wanted(operation, &all[i]))
			kept[operation][at++] = all[i];
}

/* NULL: the default provider has no such algorithm. */
static OSSL_ALGORITHM *find_kept(int operation, const char *name)
{
	for (OSSL_ALGORITHM *it = kept[operation]; it != NULL && it->algorithm_names != NULL; it++)
		if (is_named(it, name))
			return it;
	return NULL;
}

/* --- the provider --- */

static const OSSL_ALGORITHM *query(void *provider, int operation, int *no_cache)
{
	(void)provider;
	*no_cache = 0;
	return operation > 0 && operation < OPERATIONS ? kept[operation] : NULL;
}

static int capabilities(void *provider, const char *capability, OSSL_CALLBACK *each, void *arg)
{
	(void)provider;
	return OSSL_PROVIDER_get_capabilities(whole, capability, each, arg);
}

static int init(const OSSL_CORE_HANDLE *handle, const OSSL_DISPATCH *in, const OSSL_DISPATCH **out, void **provider)
{
	static const OSSL_DISPATCH functions[] = {
		{ OSSL_FUNC_PROVIDER_QUERY_OPERATION, (void (*)(void))query },
		{ OSSL_FUNC_PROVIDER_GET_CAPABILITIES, (void (*)(void))capabilities },
		{ 0, NULL },
	};
	OSSL_ALGORITHM *keymgmt = find_kept(OSSL_OP_KEYMGMT, "EC"), *decoder = find_kept(OSSL_OP_DECODER, "EC");

	(void)handle;
	*out = functions;
	*provider = OSSL_PROVIDER_get0_provider_ctx(whole);
	if (keymgmt != NULL && decoder != NULL)
		tls_decoder_install(in, *provider, keymgmt, decoder);
	return 1;
}

/* --- the context --- */

static void note_name(const OBJ_NAME *name, void *names)
{
	buf_append(names, name, sizeof *name);
}

/* On its first fetch, a context copies the names of all legacy ciphers and digests into its own table. OpenSSL 3.0
 * scans that table ten times in each handshake. TLS needs only the provider's names, so the legacy names are hidden
 * during the first fetch. They are global, which makes this safe only while the process has one thread. */
static void omit_legacy_names(OSSL_LIB_CTX *made)
{
	OWN_BUF hidden = { 0 };
	const OBJ_NAME *names;
	size_t n;

	if (!__libc_single_threaded || OPENSSL_version_major() > 3 || OPENSSL_version_minor() >= 5)
		return;
	OPENSSL_init_crypto(OPENSSL_INIT_ADD_ALL_CIPHERS | OPENSSL_INIT_ADD_ALL_DIGESTS, NULL);
	OBJ_NAME_do_all(OBJ_NAME_TYPE_CIPHER_METH, note_name, &hidden);
	OBJ_NAME_do_all(OBJ_NAME_TYPE_MD_METH, note_name, &hidden);
	names = (const OBJ_NAME *)hidden.data;
	n = hidden.len / sizeof *names;
	for (size_t i = 0; i < n; i++)
		OBJ_NAME_remove(names[i].name, names[i].type);
	EVP_KDF_free(EVP_KDF_fetch(made, "HKDF", NULL)); /* a digest or a cipher would look up its legacy name */
	for (size_t i = 0; i < n; i++)
		OBJ_NAME_add(names[i].name, names[i].type | names[i].alias, names[i].data);
}

/* OpenSSL 4 cannot start its random generator in this provider. The provider only saves time, so TLS then uses the
 * default one. */
static bool has_random_generator(OSSL_LIB_CTX *made)
{
	bool has;

	ERR_set_mark();
	has = RAND_get0_primary(made) != NULL;
	ERR_pop_to_mark();
	return has;
}

static void set_up(void)
{
	OSSL_LIB_CTX *made;

	OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL);
	if (!OSSL_PROVIDER_available(NULL, "default") || crypto_is_fips())
		return; /* the system's configuration has chosen another provider, and TLS must use it too */
	whole = OSSL_PROVIDER_load(NULL, "default");
	made = OSSL_LIB_CTX_new();
	if (whole == NULL || made == NULL) {
		OSSL_LIB_CTX_free(made);
		return;
	}
	for (int operation = 1; operation < OPERATIONS; operation++)
		keep(operation);
	if (OSSL_PROVIDER_add_builtin(made, "lean", init) != 1 || OSSL_PROVIDER_load(made, "lean") == NULL) {
		OSSL_LIB_CTX_free(made);
		return;
	}
	omit_legacy_names(made);
	if (!has_random_generator(made)) {
		OSSL_LIB_CTX_free(made);
		return;
	}
	context = made;
}

OSSL_LIB_CTX *lean_context(void)
{
	pthread_once(&once, set_up);
	return context;
}

static int import_ec_key(const OSSL_PARAM params[], void *out)
{
	OWN(EVP_PKEY_CTX) ctx = EVP_PKEY_CTX_new_from_name(context, "EC", NULL);

	return ctx != NULL && EVP_PKEY_fromdata_init(ctx) == 1 &&
	       EVP_PKEY_fromdata(ctx, out, EVP_PKEY_KEYPAIR, (OSSL_PARAM *)params) == 1;
}

EVP_PKEY *lean_key(EVP_PKEY *key)
{
	EVP_PKEY *copy = NULL;

	/* Only the default provider is sure to export the private part. RSA signatures are too slow to gain. */
	if (lean_context() != NULL && EVP_PKEY_get0_provider(key) == whole && EVP_PKEY_is_a(key, "EC") &&
	    EVP_PKEY_export(key, EVP_PKEY_KEYPAIR, import_ec_key, &copy) == 1)
		return copy;
	ERR_clear_error();
	EVP_PKEY_up_ref(key);
	return key;
}
