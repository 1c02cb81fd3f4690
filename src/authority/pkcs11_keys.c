/* SPDX-License-Identifier: Apache-2.0 */
/* Uses only the mechanisms that every HSM has: CKM_ECDSA and CKM_RSA_PKCS, which sign a digest. */
#include "authority/pkcs11_keys.h"

#include "base/clock.h"
#include "base/rand.h"
#include "ca/der.h"

#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/param_build.h>
#include <stdlib.h>
#include <string.h>

/* Last, because the PKCS #11 header defines macros with common names. */
#include "authority/pkcs11_session.h"

OWNABLE(BIGNUM, BN_free)
OWNABLE(EVP_PKEY_CTX, EVP_PKEY_CTX_free)
OWNABLE(OSSL_PARAM, OSSL_PARAM_free)
OWNABLE(OSSL_PARAM_BLD, OSSL_PARAM_BLD_free)

#define LENGTH(array) (sizeof(array) / sizeof((array)[0]))
#define ATTRIBUTE(type, variable) { (type), (void *)&(variable), sizeof(variable) }
#define LABEL(text) { CKA_LABEL, (void *)(text), strlen(text) }

enum { FIND_BATCH = 16, NUMBER_MAX = 520 /* a modulus of 4096 bits, with room for leading zeros */ };

static const uint8_t magic[4] = { 't', 'f', 'k', 1 };
static const CK_BBOOL yes = CK_TRUE, no = CK_FALSE;

static const struct algorithm {
	const char *curve; /* NULL: RSA */
	CK_ULONG bits;
	uint8_t oid[10]; /* of the curve, in DER */
} algorithms[] = {
	[KEY_EC_P256] = { "P-256", 256, { DER_OID, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07 } },
	[KEY_EC_P384] = { "P-384", 384, { DER_OID, 5, 0x2b, 0x81, 0x04, 0x00, 0x22 } },
	[KEY_RSA_2048] = { NULL, 2048 },
	[KEY_RSA_4096] = { NULL, 4096 },
};

/* --- IDs --- */

struct pkcs11_key_id pkcs11_key_id_new(const uint8_t origin[PKCS11_ORIGIN_LEN])
{
	uint64_t now_ms = htobe64((uint64_t)clock_wall_ms());
	struct pkcs11_key_id id;

	memcpy(id.magic, magic, sizeof id.magic);
	memcpy(id.created_ms, &now_ms, sizeof id.created_ms);
	memcpy(id.origin, origin, sizeof id.origin);
	rand_bytes(id.random, sizeof id.random);
	return id;
}

int64_t pkcs11_key_id_created_ms(const struct pkcs11_key_id *id)
{
	uint64_t ms;

	memcpy(&ms, id->created_ms, sizeof ms);
	return (int64_t)(be64toh(ms) & INT64_MAX);
}

bool pkcs11_key_id_equal(const struct pkcs11_key_id *a, const struct pkcs11_key_id *b)
{
	return memcmp(a, b, sizeof *a) == 0;
}

/* --- finding objects --- */

struct handles {
	CK_OBJECT_HANDLE *items;
	size_t n;
};

static void handles_done(struct handles *handles)
{
	free(handles->items);
}
#define OWN_HANDLES __attribute__((cleanup(handles_done))) struct handles

/* A session that is logged out sees no private keys and reports no error. Such keys must not count as missing. */
static enum code check_logged_in(struct pkcs11_session *session, struct err *err)
{
	CK_SESSION_INFO info = { 0 };

	TRY(pkcs11_result(session->api->C_GetSessionInfo(session->handle, &info), "C_GetSessionInfo", err));
	if (info.state != CKS_RW_USER_FUNCTIONS && info.state != CKS_RO_USER_FUNCTIONS)
		return err_set(err, CODE_UNAVAILABLE, "the session is not logged in");
	return CODE_OK;
}

/* Appends to `out`. Without `id`, finds all objects of that class and label. */
static enum code find(struct pkcs11_session *session, CK_OBJECT_CLASS class, const char *label,
		      const struct pkcs11_key_id *id, struct handles *out, struct err *err)
{
	CK_ATTRIBUTE template[] = { ATTRIBUTE(CKA_CLASS, class), LABEL(label), { CKA_ID, (void *)id, sizeof *id } };
	CK_ULONG found;
	CK_RV rv;

	rv = session->api->C_FindObjectsInit(session->handle, template, LENGTH(template) - (id == NULL));
	TRY(pkcs11_result(rv, "C_FindObjectsInit", err));
	do {
		found = 0;
		out->items = xrealloc(out->items, (out->n + FIND_BATCH) * sizeof *out->items);
		rv = session->api->C_FindObjects(session->handle, out->items + out->n, FIND_BATCH, &found);
		out->n += rv == CKR_OK ? found : 0;
	} while (rv == CKR_OK && found > 0);
	session->api->C_FindObjectsFinal(session->handle);
	TRY(pkcs11_result(rv, "C_FindObjects", err));
	return check_logged_in(session, err);
}

/* `*len` is the size of `out` at first. It becomes 0 if the attribute is missing or too large. */
static enum code read_attribute(struct pkcs11_session *session, CK_OBJECT_HANDLE object, CK_ATTRIBUTE_TYPE type,
				void *out, size_t *len, struct err *err)
{
	CK_ATTRIBUTE attribute = { type, out, *len };
	CK_RV rv = session->api->C_GetAttributeValue(session->handle, object, &attribute, 1);

	*len = rv == CKR_OK && attribute.ulValueLen <= *len ? attribute.ulValueLen : 0;
	if (rv == CKR_ATTRIBUTE_TYPE_INVALID || rv == CKR_BUFFER_TOO_SMALL)
		return CODE_OK;
	return pkcs11_result(rv, "C_GetAttributeValue", err);
}

/* --- public keys --- */

static EVP_PKEY *key_from(const char *type, OSSL_PARAM_BLD *builder)
{
	OWN(OSSL_PARAM) params = OSSL_PARAM_BLD_to_param(builder);
	OWN(EVP_PKEY_CTX) ctx = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
	EVP_PKEY *key = NULL;

	if (params == NULL || ctx == NULL || EVP_PKEY_fromdata_init(ctx) != 1 ||
	    EVP_PKEY_fromdata(ctx, &key, EVP_PKEY_PUBLIC_KEY, params) != 1)
		ERR_clear_error();
	return key;
}

/* The standard wraps the point in an OCTET STRING, but some modules return it bare. */
static EVP_PKEY *ec_key(struct span point)
{
	for (size_t i = 0; i < LENGTH(algorithms); i++) {
		const struct algorithm *algorithm = &algorithms[i];
		size_t len = 1 + 2 * (algorithm->bits / 8);
		OWN(OSSL_PARAM_BLD) builder = NULL;

		if (algorithm->curve == NULL || (point.len != len && point.len != len + 2))
			continue;
		builder = OSSL_PARAM_BLD_new();
		if (builder != NULL &&
		    OSSL_PARAM_BLD_push_utf8_string(builder, OSSL_PKEY_PARAM_GROUP_NAME, algorithm->curve, 0) &&
		    OSSL_PARAM_BLD_push_octet_string(builder, OSSL_PKEY_PARAM_PUB_KEY, point.data + point.len - len,
						     len))
			return key_from("EC", builder);
	}
	return NULL;
}

static EVP_PKEY *rsa_key(struct span modulus, struct span exponent)
{
	OWN(OSSL_PARAM_BLD) builder = OSSL_PARAM_BLD_new();
	OWN(BIGNUM) n = BN_bin2bn(modulus.data, (int)modulus.len, NULL);
	OWN(BIGNUM) e = BN_bin2bn(exponent.data, (int)exponent.len, NULL);

	if (modulus.len == 0 || exponent.len == 0 || builder == NULL || n == NULL || e == NULL ||
	    !OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_N, n) ||
	    !OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_E, e))
		return NULL;
	return key_from("RSA", builder);
}

/* Sets `*out` to NULL if the object is not a usable key. */
static enum code read_public_key(struct pkcs11_session *session, CK_OBJECT_HANDLE object, EVP_PKEY **out,
				 struct err *err)
{
	uint8_t number[NUMBER_MAX], exponent[16];
	CK_KEY_TYPE type = CKK_VENDOR_DEFINED;
	size_t len = sizeof number, exponent_len = sizeof exponent, type_len = sizeof type;

	TRY(read_attribute(session, object, CKA_KEY_TYPE, &type, &type_len, err));
	if (type == CKK_EC) {
		TRY(read_attribute(session, object, CKA_EC_POINT, number, &len, err));
		*out = ec_key((struct span){ number, len });
		return CODE_OK;
	}
	TRY(read_attribute(session, object, CKA_MODULUS, number, &len, err));
	TRY(read_attribute(session, object, CKA_PUBLIC_EXPONENT, exponent, &exponent_len, err));
	*out = rsa_key((struct span){ number, len }, (struct span){ exponent, exponent_len });
	return CODE_OK;
}

/* --- listing --- */

void pkcs11_list_done(void *args)
{
	struct pkcs11_list *list = args;

	for (size_t i = 0; i < list->n; i++)
		EVP_PKEY_free(list->keys[i].public_key);
	free(TAKE(list->keys));
	list->n = 0;
}

static enum code list_object(struct pkcs11_session *session, CK_OBJECT_HANDLE object, bool is_public,
			     struct pkcs11_list *list, struct err *err)
{
	struct pkcs11_key_id id;
	size_t len = sizeof id;

	TRY(read_attribute(session, object, CKA_ID, &id, &len, err));
	if (len != sizeof id || memcmp(id.magic, magic, sizeof magic) != 0)
		return CODE_OK;
	for (size_t i = 0; i < list->n; i++)
		if (pkcs11_key_id_equal(&list->keys[i].id, &id))
			return is_public && list->keys[i].public_key == NULL
				       ? read_public_key(session, object, &list->keys[i].public_key, err)
				       : CODE_OK;
	list->keys = xrealloc(list->keys, (list->n + 1) * sizeof *list->keys);
	list->keys[list->n++] = (struct pkcs11_listed_key){ id };
	return CODE_OK;
}

static int newest_first(const void *a, const void *b)
{
	return memcmp(&((const struct pkcs11_listed_key *)b)->id, &((const struct pkcs11_listed_key *)a)->id,
		      sizeof(struct pkcs11_key_id));
}

/* The private keys come first, so a public key is read only if its pair is complete. */
enum code pkcs11_list(struct pkcs11_session *session, void *args, struct err *err)
{
	struct pkcs11_list *list = args;
	OWN_HANDLES objects = { 0 };
	size_t n_private;

	pkcs11_list_done(list);
	TRY(find(session, CKO_PRIVATE_KEY, list->label, NULL, &objects, err));
	n_private = objects.n;
	TRY(find(session, CKO_PUBLIC_KEY, list->label, NULL, &objects, err));
	for (size_t i = 0; i < objects.n; i++)
		TRY(list_object(session, objects.items[i], i >= n_private, list, err));
	if (list->n > 1)
		qsort(list->keys, list->n, sizeof *list->keys, newest_first);
	return CODE_OK;
}

/* --- destroying and generating --- */

enum code pkcs11_destroy(struct pkcs11_session *session, void *args, struct err *err)
{
	const struct pkcs11_key_name *name = args;
	OWN_HANDLES objects = { 0 };

	TRY(find(session, CKO_PRIVATE_KEY, name->label, &name->id, &objects, err));
	TRY(find(session, CKO_PUBLIC_KEY, name->label, &name->id, &objects, err));
	for (size_t i = 0; i < objects.n; i++)
		TRY(pkcs11_result(session->api->C_DestroyObject(session->handle, objects.items[i]), "C_DestroyObject",
				  err));
	return CODE_OK;
}

static bool is_tpm2_pkcs11(const struct pkcs11_session *session)
{
	static const char vendor[] = "tpm2-software";
	CK_INFO info = { 0 };

	return session->api->C_GetInfo(&info) == CKR_OK && memcmp(info.manufacturerID, vendor, strlen(vendor)) == 0;
}

/* tpm2-pkcs11 requires that CKA_ENCRYPT equals CKA_SIGN, and that CKA_VERIFY equals CKA_DECRYPT. It also computes
 * CKM_RSA_PKCS signatures as decryptions. No other module gets a key that can decrypt. */
static enum code generate_pair(struct pkcs11_session *session, const struct pkcs11_generate *request,
			       CK_OBJECT_HANDLE *public_key, CK_OBJECT_HANDLE *private_key, struct err *err)
{
	static const uint8_t exponent[] = { 1, 0, 1 };
	const struct algorithm *algorithm = &algorithms[request->type];
	bool is_ec = algorithm->curve != NULL;
	bool is_tpm = is_tpm2_pkcs11(session);
	CK_BBOOL encrypts = is_tpm, decrypts = is_tpm && !is_ec, verifies = !is_tpm || decrypts;
	CK_MECHANISM mechanism = { is_ec ? CKM_EC_KEY_PAIR_GEN : CKM_RSA_PKCS_KEY_PAIR_GEN };
	CK_ATTRIBUTE curve = { CKA_EC_PARAMS, (void *)algorithm->oid, 2U + algorithm->oid[1] };
	CK_ATTRIBUTE bits = ATTRIBUTE(CKA_MODULUS_BITS, algorithm->bits);
	CK_ATTRIBUTE public_template[] = {
		LABEL(request->name.label),
		ATTRIBUTE(CKA_ID, request->name.id),
		ATTRIBUTE(CKA_TOKEN, yes),
		ATTRIBUTE(CKA_VERIFY, verifies),
		ATTRIBUTE(CKA_ENCRYPT, encrypts),
		ATTRIBUTE(CKA_WRAP, no),
		is_ec ? curve : bits,
		ATTRIBUTE(CKA_PUBLIC_EXPONENT, exponent), /* last, because only RSA has it */
	};
	CK_ATTRIBUTE private_template[] = {
		LABEL(request->name.label),  ATTRIBUTE(CKA_ID, request->name.id), ATTRIBUTE(CKA_TOKEN, yes),
		ATTRIBUTE(CKA_PRIVATE, yes), ATTRIBUTE(CKA_SENSITIVE, yes),       ATTRIBUTE(CKA_EXTRACTABLE, no),
		ATTRIBUTE(CKA_SIGN, yes),    ATTRIBUTE(CKA_DECRYPT, decrypts),    ATTRIBUTE(CKA_UNWRAP, no),
		ATTRIBUTE(CKA_DERIVE, no),
	};

	return pkcs11_result(session->api->C_GenerateKeyPair(session->handle, &mechanism, public_template,
							     LENGTH(public_template) - is_ec, private_template,
							     LENGTH(private_template), public_key, private_key),
			     "C_GenerateKeyPair", err);
}

void pkcs11_generate_done(void *generate)
{
	EVP_PKEY_free(TAKE(((struct pkcs11_generate *)generate)->public_key));
}

enum code pkcs11_generate(struct pkcs11_session *session, void *args, struct err *err)
{
	struct pkcs11_generate *request = args;
	CK_OBJECT_HANDLE public_key = CK_INVALID_HANDLE, private_key = CK_INVALID_HANDLE;

	/* An attempt that lost its session may have created the objects. */
	TRY(pkcs11_destroy(session, &request->name, err));
	if (generate_pair(session, request, &public_key, &private_key, err) != CODE_OK)
		return err_wrap(
			err, err->code,
			"cannot generate an %s key (check ca_key_type and jwt_key_type, and see docs/deploy/hsm.md)",
			key_type_name(request->type));
	TRY(read_public_key(session, public_key, &request->public_key, err));
	if (request->public_key == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION, "the token returned an invalid public key");
	return CODE_OK;
}

/* --- signing --- */

static enum code find_private_key(struct pkcs11_session *session, const struct pkcs11_key_name *name,
				  CK_OBJECT_HANDLE *out, struct err *err)
{
	OWN_HANDLES objects = { 0 };

	for (size_t i = 0; i < PKCS11_CACHED_KEYS; i++)
		if (pkcs11_key_id_equal(&session->keys[i].id, &name->id)) {
			*out = session->keys[i].handle;
			return CODE_OK;
		}
	TRY(find(session, CKO_PRIVATE_KEY, name->label, &name->id, &objects, err));
	if (objects.n == 0) /* UNAVAILABLE, because some modules see a restored key only after a reconnection */
		return err_set(err, CODE_UNAVAILABLE,
			       "the private key \"%s\" is not in the token; restore the key, or prepare and activate a "
			       "new authority",
			       name->label);
	*out = objects.items[0];
	session->keys[session->next_key++ % PKCS11_CACHED_KEYS] = (struct pkcs11_cached_key){ name->id, *out };
	return CODE_OK;
}

/* The token returns r and s with a fixed width. Certificates need them as a SEQUENCE of two INTEGERs. */
static enum code encode_ecdsa(struct pkcs11_sign *request, struct err *err)
{
	uint8_t der[128], *end = der + sizeof der;
	struct der_out out = { der, end };
	size_t half = request->signature_len / 2;

	if (half == 0 || request->signature_len % 2 != 0 || half > algorithms[request->type].bits / 8)
		return err_set(err, CODE_UNAVAILABLE, "the token returned a malformed signature");
	der_put_unsigned(&out, request->signature + half, half);
	der_put_unsigned(&out, request->signature, half);
	der_head(&out, DER_SEQUENCE, end);
	request->signature_len = (size_t)(end - out.at);
	memcpy(request->signature, out.at, request->signature_len);
	return CODE_OK;
}

enum code pkcs11_sign(struct pkcs11_session *session, void *args, struct err *err)
{
	/* The DigestInfo of SHA-256, up to the digest (RFC 8017, section 9.2). */
	static const uint8_t digest_info[] = { 0x30, 0x31, 0x30, 0x0d, 0x06, 0x09, 0x60, 0x86, 0x48, 0x01,
					       0x65, 0x03, 0x04, 0x02, 0x01, 0x05, 0x00, 0x04, 0x20 };
	struct pkcs11_sign *request = args;
	bool is_ec = algorithms[request->type].curve != NULL;
	CK_MECHANISM mechanism = { is_ec ? CKM_ECDSA : CKM_RSA_PKCS };
	uint8_t input[sizeof digest_info + sizeof request->digest];
	size_t prefix_len = is_ec ? 0 : sizeof digest_info;
	CK_ULONG len = sizeof request->signature;
	CK_OBJECT_HANDLE key = CK_INVALID_HANDLE;
	CK_RV rv;

	memcpy(input, digest_info, prefix_len);
	memcpy(input + prefix_len, request->digest, request->digest_len);
	TRY(find_private_key(session, &request->name, &key, err));
	TRY(pkcs11_result(session->api->C_SignInit(session->handle, &mechanism, key), "C_SignInit", err));
	rv = session->api->C_Sign(session->handle, input, prefix_len + request->digest_len, request->signature, &len);
	TRY(pkcs11_result(rv, "C_Sign", err));
	request->signature_len = len <= sizeof request->signature ? len : 0;
	return is_ec ? encode_ecdsa(request, err) : CODE_OK;
}
