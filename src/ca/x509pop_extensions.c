/* SPDX-License-Identifier: Apache-2.0 */
/* Selectors from a certificate's extensions. The rules are those of SPIRE 1.16, so that the same aliases match. */
#include "ca/x509pop_extensions.h"

#include "base/own.h"
#include "base/utf8.h"
#include "ca/crypto.h"
#include "ca/der.h"

#include <openssl/objects.h>
#include <openssl/x509v3.h>

#include <ctype.h>
#include <string.h>

OWNABLE(ASN1_OBJECT, ASN1_OBJECT_free)

enum { SELECTOR_CHARACTERS_MAX = 255 };

enum code x509pop_check_oid(const char *oid, struct err *err)
{
	OWN(ASN1_OBJECT) object = OBJ_txt2obj(oid, 1);
	char canonical[SELECTOR_CHARACTERS_MAX];

	if (object != NULL && OBJ_obj2txt(canonical, sizeof canonical, object, 1) > 0 && strcmp(canonical, oid) == 0)
		return CODE_OK;
	err_crypto(NULL, CODE_INVALID_ARGUMENT, "drain");
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "invalid extension_oids entry \"%s\": write the OID as numbers and dots, such as "
		       "\"1.3.6.1.4.1.32473.1\"",
		       oid);
}

/* Go also allows '*' and '&' in a PrintableString. A NUL would end the selector early. */
static bool is_allowed(uint8_t tag, uint8_t byte)
{
	if (byte == '\0')
		return false;
	if (tag == DER_PRINTABLE_STRING)
		return isalnum(byte) || strchr(" '()+,-./:=?*&", byte) != NULL;
	return tag == DER_UTF8_STRING || (tag == DER_IA5_STRING && isascii(byte));
}

static const char *selector_of(const char *oid, const ASN1_OCTET_STRING *data, struct arena *arena)
{
	struct span der = { ASN1_STRING_get0_data(data), (size_t)ASN1_STRING_length(data) };
	size_t characters = strlen("ext:oid::") + strlen(oid);
	struct der_item value;

	if (der_next(&der, &value, NULL) != CODE_OK || der.len > 0 || value.content.len == 0 ||
	    !utf8_valid((const char *)value.content.data, value.content.len))
		return NULL;
	for (size_t i = 0; i < value.content.len; i++) {
		if (!is_allowed(value.tag, value.content.data[i]))
			return NULL;
		characters += (value.content.data[i] & 0xc0) != 0x80;
	}
	if (characters > SELECTOR_CHARACTERS_MAX)
		return NULL;
	return arena_printf(arena, "ext:oid:%s:%.*s", oid, (int)value.content.len, (const char *)value.content.data);
}

static int count_unknown_critical(const X509 *cert, int from, int to)
{
	int n = 0;

	for (int i = from; i < to; i++)
		n += X509_EXTENSION_get_critical(X509_get_ext(cert, i)) &&
		     !X509_supported_extension(X509_get_ext(cert, i));
	return n;
}

/* The certificate is not verified yet, so the work must stay linear in the number of its extensions. */
struct x509pop_extensions x509pop_read_extensions(const X509 *cert, const char *const *oids, size_t n_oids,
						  struct arena *arena)
{
	int unhandled = count_unknown_critical(cert, 0, X509_get_ext_count(cert));
	struct x509pop_extensions out = { 0 };

	for (size_t i = 0; i < n_oids; i++) {
		OWN(ASN1_OBJECT) object = OBJ_txt2obj(oids[i], 1);
		int at = object == NULL ? -1 : X509_get_ext_by_OBJ(cert, object, -1);
		const char *selector;

		if (at < 0 || X509_get_ext_by_OBJ(cert, object, at) >= 0)
			continue;
		selector = selector_of(oids[i], X509_EXTENSION_get_data(X509_get_ext(cert, at)), arena);
		if (selector == NULL)
			continue;
		ARENA_PUSH(arena, out.selectors, out.n, selector);
		unhandled -= count_unknown_critical(cert, at, at + 1);
	}
	out.handles_critical = unhandled == 0;
	return out;
}
