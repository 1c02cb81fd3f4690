/* SPDX-License-Identifier: Apache-2.0 */
/* A decoder of SubjectPublicKeyInfo, as provider-decoder(7) and provider-keymgmt(7) describe it. The key objects are
 * the default provider's, and only its functions create them. The decoder passes the curve and the point to the key
 * manager's `load` function, so that function is replaced too. All state is read-only after tls_decoder_install. */
#include "net/tls_decoder.h"

#include "base/arena.h"
#include "base/own.h"
#include "ca/der.h"

#include <openssl/asn1.h>
#include <openssl/core_dispatch.h>
#include <openssl/core_names.h>
#include <openssl/core_object.h>
#include <openssl/objects.h>
#include <openssl/params.h>

#include <string.h>

OWNABLE(ASN1_OBJECT, ASN1_OBJECT_free)

enum { SPKI_MAX = 256 }; /* a key on the largest curve takes 170 bytes */

static const uint8_t oid_ec[] = { 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01 };
static const uint8_t oid_p256[] = { 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07 };

static struct {
	void *provider;
	OSSL_FUNC_BIO_read_ex_fn *read;
	OSSL_FUNC_keymgmt_new_fn *create;
	OSSL_FUNC_keymgmt_free_fn *destroy;
	OSSL_FUNC_keymgmt_dup_fn *copy;
	OSSL_FUNC_keymgmt_import_fn *import;
	OSSL_FUNC_keymgmt_set_params_fn *set;
	void *p256; /* a key with the curve but no point */
} ec;

struct encoded_key {
	struct der_item curve;
	struct span point;
};

/* --- the key manager --- */

static void *key_on_curve(const char *name)
{
	const OSSL_PARAM params[] = { OSSL_PARAM_utf8_string(OSSL_PKEY_PARAM_GROUP_NAME, (char *)name, strlen(name)),
				      OSSL_PARAM_END };
	void *key = ec.create(ec.provider);

	if (key != NULL && ec.import(key, OSSL_KEYMGMT_SELECT_ALL_PARAMETERS, params) != 1)
		ec.destroy(TAKE(key));
	return key;
}

static void *key_without_point(const struct der_item *curve)
{
	const uint8_t *at = curve->whole.data;
	OWN(ASN1_OBJECT) oid = NULL;

	if (span_is(curve->content, oid_p256, sizeof oid_p256))
		return ec.copy(ec.p256, OSSL_KEYMGMT_SELECT_ALL_PARAMETERS);
	oid = d2i_ASN1_OBJECT(NULL, &at, (long)curve->whole.len);
	return key_on_curve(OBJ_nid2sn(OBJ_obj2nid(oid))); /* an unknown OID has the name "UNDEF" */
}

static bool set_point(void *key, struct span point)
{
	const OSSL_PARAM params[] = {
		OSSL_PARAM_octet_string(OSSL_PKEY_PARAM_ENCODED_PUBLIC_KEY, (void *)point.data, point.len),
		OSSL_PARAM_END,
	};

	return point.len > 1 && ec.set(key, params) == 1; /* one byte would encode the point at infinity */
}

static void *load(const void *reference, size_t size)
{
	const struct encoded_key *encoded = reference;
	void *key = size == sizeof *encoded ? key_without_point(&encoded->curve) : NULL;

	if (key != NULL && !set_point(key, encoded->point))
		ec.destroy(TAKE(key));
	return key;
}

/* --- the decoder --- */

static bool parse(struct span der, struct encoded_key *out)
{
	struct der_item spki, algorithm, type, bits;

	return der_expect(&der, DER_SEQUENCE, "", &spki, NULL) == CODE_OK && der.len == 0 &&
	       der_expect(&spki.content, DER_SEQUENCE, "", &algorithm, NULL) == CODE_OK &&
	       der_expect(&algorithm.content, DER_OID, "", &type, NULL) == CODE_OK &&
	       span_is(type.content, oid_ec, sizeof oid_ec) &&
	       der_expect(&algorithm.content, DER_OID, "", &out->curve, NULL) == CODE_OK &&
	       algorithm.content.len == 0 && der_expect(&spki.content, DER_BIT_STRING, "", &bits, NULL) == CODE_OK &&
	       spki.content.len == 0 && der_bits(bits.content, &out->point, NULL) == CODE_OK;
}

static int decode(void *decoder, OSSL_CORE_BIO *in, int selection, OSSL_CALLBACK *found, void *found_arg,
		  OSSL_PASSPHRASE_CALLBACK *passphrase, void *passphrase_arg)
{
	struct encoded_key key;
	int type = OSSL_OBJECT_PKEY;
	char name[] = "EC";
	const OSSL_PARAM params[] = {
		OSSL_PARAM_int(OSSL_OBJECT_PARAM_TYPE, &type),
		OSSL_PARAM_utf8_string(OSSL_OBJECT_PARAM_DATA_TYPE, name, sizeof name - 1),
		OSSL_PARAM_octet_string(OSSL_OBJECT_PARAM_REFERENCE, &key, sizeof key),
		OSSL_PARAM_END,
	};
	uint8_t der[SPKI_MAX];
	size_t len = 0;

	(void)decoder, (void)selection, (void)passphrase, (void)passphrase_arg;
	if (ec.read(in, der, sizeof der, &len) != 1 || !parse((struct span){ der, len }, &key))
		return 1; /* not an error: OpenSSL tries its other decoders */
	return found(params, found_arg);
}

static void *new_decoder(void *provider)
{
	return provider; /* a decoder has no state, but NULL would mean failure */
}

static void free_decoder(void *decoder)
{
	(void)decoder;
}

static int does_selection(void *provider, int selection)
{
	(void)provider;
	return selection == 0 || (selection & OSSL_KEYMGMT_SELECT_KEYPAIR) == OSSL_KEYMGMT_SELECT_PUBLIC_KEY;
}

/* --- installation --- */

/* Returns the end of the table, whose function is NULL, if the table lacks `id`. */
static const OSSL_DISPATCH *find(const OSSL_DISPATCH *table, int id)
{
	while (table->function_id != 0 && table->function_id != id)
		table++;
	return table;
}

static OSSL_DISPATCH *with_own_load(const OSSL_DISPATCH *keymgmt)
{
	size_t n = (size_t)(find(keymgmt, 0) - keymgmt);
	OSSL_DISPATCH *table = xcalloc(n + 1, sizeof *table);

	for (size_t i = 0; i < n; i++) {
		table[i] = keymgmt[i];
		if (table[i].function_id == OSSL_FUNC_KEYMGMT_LOAD)
			table[i].function = (void (*)(void))load;
	}
	return table;
}

void tls_decoder_install(const OSSL_DISPATCH *core, void *provider, OSSL_ALGORITHM *keymgmt, OSSL_ALGORITHM *decoder)
{
	static const OSSL_DISPATCH functions[] = {
		{ OSSL_FUNC_DECODER_NEWCTX, (void (*)(void))new_decoder },
		{ OSSL_FUNC_DECODER_FREECTX, (void (*)(void))free_decoder },
		{ OSSL_FUNC_DECODER_DOES_SELECTION, (void (*)(void))does_selection },
		{ OSSL_FUNC_DECODER_DECODE, (void (*)(void))decode },
		{ 0, NULL },
	};
	const OSSL_DISPATCH *table = keymgmt->implementation;

	ec.provider = provider;
	ec.read = OSSL_FUNC_BIO_read_ex(find(core, OSSL_FUNC_BIO_READ_EX));
	ec.create = OSSL_FUNC_keymgmt_new(find(table, OSSL_FUNC_KEYMGMT_NEW));
	ec.destroy = OSSL_FUNC_keymgmt_free(find(table, OSSL_FUNC_KEYMGMT_FREE));
	ec.copy = OSSL_FUNC_keymgmt_dup(find(table, OSSL_FUNC_KEYMGMT_DUP));
	ec.import = OSSL_FUNC_keymgmt_import(find(table, OSSL_FUNC_KEYMGMT_IMPORT));
	ec.set = OSSL_FUNC_keymgmt_set_params(find(table, OSSL_FUNC_KEYMGMT_SET_PARAMS));
	if (ec.read == NULL || ec.create == NULL || ec.destroy == NULL || ec.copy == NULL || ec.import == NULL ||
	    ec.set == NULL)
		return;
	ec.p256 = key_on_curve(SN_X9_62_prime256v1);
	if (ec.p256 == NULL)
		return;
	keymgmt->implementation = with_own_load(table);
	decoder->implementation = functions;
}
