/* SPDX-License-Identifier: Apache-2.0 */
/* OpenSSL checks the structure of a certificate. This file adds what Go demands beyond that: DER instead of BER, and
 * rules for the values of names, keys and extensions. */
#include "ca/trust_check.h"

#include "base/span_text.h"
#include "base/url.h"
#include "ca/cert_decode.h"
#include "ca/crypto.h"
#include "ca/der.h"
#include "ca/ml_dsa.h"
#include "ca/name.h"
#include "ca/pubkey.h"

#include <arpa/inet.h>
#include <openssl/x509v3.h>

enum {
	DEPTH_MAX = 16,
	LIST_MAX = 256, /* extensions, or policies; the search for duplicates is quadratic */
	CONSTRUCTED = 0x20,
	TAG_NUMBER = 0x1f,
	IPV4_LEN = 4,
	IPV6_LEN = 16,
};

#define MAILBOX_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789!#$%&'*+-/=?^_`{|}~."

OWNABLE(X509, X509_free)

static enum code refuse(const char *cause, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "x509: %s", cause);
}

static struct span span_of(const ASN1_STRING *string)
{
	return (struct span){ ASN1_STRING_get0_data(string), (size_t)ASN1_STRING_length(string) };
}

/* --- the encoding --- */

static bool is_der_value(const struct der_item *item, bool long_oids)
{
	const uint8_t *bytes = item->content.data;
	size_t len = item->content.len;

	switch (item->tag) {
	case DER_BOOLEAN:
		return len == 1 && (bytes[0] == 0 || bytes[0] == 0xff);
	case DER_INTEGER:
		return der_check_integer(item->content, NULL) == CODE_OK;
	case DER_BIT_STRING: /* the first byte counts the unused bits, which must be 0 */
		return len > 0 && bytes[0] < (len > 1 ? 8 : 1) && (bytes[len - 1] & ((1U << bytes[0]) - 1)) == 0;
	case DER_OID:
		return long_oids || der_check_oid(item->content, NULL) == CODE_OK;
	default:
		return item->tag != (DER_SEQUENCE & ~CONSTRUCTED) && item->tag != (DER_SET & ~CONSTRUCTED);
	}
}

static bool is_der(struct span in, bool long_oids, int depth)
{
	struct der_item item;

	while (in.len > 0) {
		if (depth > DEPTH_MAX || der_next(&in, &item, NULL) != CODE_OK || (item.tag & TAG_NUMBER) == TAG_NUMBER)
			return false;
		if ((item.tag & CONSTRUCTED) == 0 ? !is_der_value(&item, long_oids)
						  : !is_der(item.content, long_oids, depth + 1))
			return false;
		/* BER may split a string into parts. */
		if ((item.tag & CONSTRUCTED) != 0 && item.tag < DER_CONTEXT && item.tag != DER_SEQUENCE &&
		    item.tag != DER_SET)
			return false;
	}
	return true;
}

/* --- names --- */

/* NULL unless the string is ASCII without a NUL. */
static const char *ascii_of(const ASN1_STRING *string, struct arena *arena)
{
	const struct span bytes = span_of(string);

	for (size_t i = 0; i < bytes.len; i++)
		if (bytes.data[i] >= 0x80)
			return NULL;
	return span_text(bytes, arena);
}

static bool has_no_empty_label(const char *text, size_t len)
{
	return len == 0 || (text[0] != '.' && text[len - 1] != '.' && memmem(text, len, "..", 2) == NULL);
}

/* Go asks only for labels of visible characters, and accepts an empty name. */
static bool is_domain(const char *name)
{
	for (const unsigned char *c = (const unsigned char *)name; *c != '\0'; c++)
		if (*c <= ' ' || *c > '~')
			return false;
	return has_no_empty_label(name, strlen(name));
}

/* The releases of Go disagree about hosts with brackets or several colons. */
static bool is_uri(const char *text, struct arena *arena)
{
	struct url url;

	return url_parse(text, arena, &url, NULL) == CODE_OK && is_domain(url.host) && strchr(url.host, '[') == NULL &&
	       strchr(url.host, ':') == strrchr(url.host, ':');
}

static bool is_address(struct span ip)
{
	static const uint8_t ipv4_mapped[] = { 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff };

	return ip.len == IPV4_LEN || (ip.len == IPV6_LEN && memcmp(ip.data, ipv4_mapped, sizeof ipv4_mapped) != 0);
}

static bool has_text(const GENERAL_NAME *name)
{
	return name->type == GEN_DNS || name->type == GEN_EMAIL || name->type == GEN_URI;
}

static bool are_alternative_names(const void *value, struct arena *arena)
{
	const GENERAL_NAMES *names = value;

	for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
		const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
		const char *text = has_text(name) ? ascii_of(name->d.ia5, arena) : "";

		if (text == NULL || (name->type == GEN_URI && !is_uri(text, arena)) ||
		    (name->type == GEN_IPADD && !is_address(span_of(name->d.ip))))
			return false;
	}
	return true;
}

/* An address, followed by a mask whose ones all precede its zeros. */
static bool is_network(struct span bytes)
{
	size_t len = bytes.len / 2;
	bool has_zero = false;

	if (bytes.len % 2 != 0 || !is_address((struct span){ bytes.data, len }))
		return false;
	for (size_t bit = 0; bit < 8 * len; bit++) {
		bool is_set = bytes.data[len + bit / 8] & (0x80 >> bit % 8);

		if (is_set && has_zero)
			return false;
		has_zero |= !is_set;
	}
	return true;
}

static bool is_mailbox(const char *text)
{
	size_t len = strspn(text, MAILBOX_CHARACTERS);

	return len > 0 && text[len] == '@' && has_no_empty_label(text, len) && strchr(text + len + 1, '@') == NULL &&
	       is_domain(text + len + 1);
}

static bool is_constraint(const GENERAL_NAME *name, struct arena *arena)
{
	const char *text = has_text(name) ? ascii_of(name->d.ia5, arena) : "";
	struct in6_addr ip;

	if (name->type == GEN_IPADD)
		return is_network(span_of(name->d.ip));
	if (text == NULL)
		return false;
	if (name->type == GEN_EMAIL && strchr(text, '@') != NULL)
		return is_mailbox(text);
	if (name->type == GEN_URI && (inet_pton(AF_INET, text, &ip) == 1 || inet_pton(AF_INET6, text, &ip) == 1))
		return false;
	return is_domain(text + (text[0] == '.' && text[1] != '\0')); /* a leading dot means "below" */
}

static bool are_name_constraints(const void *value, struct arena *arena)
{
	const NAME_CONSTRAINTS *constraints = value;
	const STACK_OF(GENERAL_SUBTREE) * lists[] = { constraints->permittedSubtrees, constraints->excludedSubtrees };
	size_t n = 0;

	for (size_t list = 0; list < 2; list++)
		for (int i = 0; i < sk_GENERAL_SUBTREE_num(lists[list]); i++, n++)
			if (!is_constraint(sk_GENERAL_SUBTREE_value(lists[list], i)->base, arena))
				return false;
	return n > 0;
}

/* Go 1.25 and earlier accept only these types of attribute. */
static enum code check_name(const X509_NAME *name, struct span der, struct err *err)
{
	const unsigned long strings = B_ASN1_PRINTABLESTRING | B_ASN1_UTF8STRING | B_ASN1_IA5STRING | B_ASN1_T61STRING |
				      B_ASN1_BMPSTRING | B_ASN1_NUMERICSTRING;

	for (int i = 0; i < X509_NAME_entry_count(name); i++)
		if ((ASN1_tag2bit(ASN1_STRING_type(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, i)))) &
		     strings) == 0)
			return refuse("invalid RDNSequence: unsupported string type", err);
	return name_check(der, err);
}

/* --- the other extensions --- */

static bool is_count(const void *value, struct arena *arena __attribute__((unused)))
{
	int64_t count;

	return value == NULL || (ASN1_INTEGER_get_int64(&count, value) == 1 && count >= 0);
}

static bool are_basic_constraints(const void *value, struct arena *arena)
{
	return is_count(((const BASIC_CONSTRAINTS *)value)->pathlen, arena);
}

static bool are_policy_constraints(const void *value, struct arena *arena)
{
	const POLICY_CONSTRAINTS *constraints = value;

	return is_count(constraints->requireExplicitPolicy, arena) &&
	       is_count(constraints->inhibitPolicyMapping, arena);
}

static bool are_policies(const void *value, struct arena *arena __attribute__((unused)))
{
	const CERTIFICATEPOLICIES *all = value;

	if (sk_POLICYINFO_num(all) > LIST_MAX)
		return false;
	for (int i = 0; i < sk_POLICYINFO_num(all); i++)
		for (int k = 0; k < i; k++)
			if (OBJ_cmp(sk_POLICYINFO_value(all, i)->policyid, sk_POLICYINFO_value(all, k)->policyid) == 0)
				return false;
	return true;
}

/* Go reads only full names, and none that is relative to the issuer. */
static bool are_distribution_points(const void *value, struct arena *arena __attribute__((unused)))
{
	const CRL_DIST_POINTS *points = value;

	for (int i = 0; i < sk_DIST_POINT_num(points); i++) {
		const DIST_POINT_NAME *name = sk_DIST_POINT_value(points, i)->distpoint;

		if (name != NULL && name->type != 0)
			return false;
	}
	return true;
}

/* The extensions that Go parses. */
static const struct extension_rule {
	int nid;
	bool (*is_valid)(const void *value, struct arena *arena); /* NULL: the structure is enough */
	bool never_critical;
	bool long_oids; /* parts of an OID may exceed 31 bits */
} extension_rules[] = {
	{ NID_key_usage },
	{ NID_ext_key_usage },
	{ NID_basic_constraints, are_basic_constraints },
	{ NID_subject_alt_name, are_alternative_names },
	{ NID_name_constraints, are_name_constraints },
	{ NID_crl_distribution_points, are_distribution_points },
	{ NID_certificate_policies, are_policies, .long_oids = true },
	{ NID_policy_mappings, .long_oids = true },
	{ NID_policy_constraints, are_policy_constraints },
	{ NID_inhibit_any_policy, is_count },
	{ NID_subject_key_identifier, .never_critical = true },
	{ NID_authority_key_identifier, .never_critical = true },
	{ NID_info_access, .never_critical = true },
};

/* OpenSSL also reads trailing data, and a list whose implicit tag is marked as primitive. */
static bool encodes_as(const void *value, const ASN1_ITEM *type, struct span bytes)
{
	uint8_t *der = NULL;
	int len = ASN1_item_i2d(value, &der, type);
	bool is_same = len > 0 && span_equal((struct span){ der, (size_t)len }, bytes);

	OPENSSL_free(der);
	return is_same;
}

static enum code check_extension(const X509 *cert, const struct extension_rule *rule, struct arena *arena,
				 struct err *err)
{
	const ASN1_ITEM *type = ASN1_ITEM_ptr(X509V3_EXT_get_nid(rule->nid)->it);
	int index = X509_get_ext_by_NID(cert, rule->nid, -1), is_critical;
	struct span bytes;
	bool is_valid;
	void *value;

	if (index < 0)
		return CODE_OK;
	bytes = span_of(X509_EXTENSION_get_data(X509_get_ext(cert, index)));
	value = X509_get_ext_d2i(cert, rule->nid, &is_critical, NULL);
	is_valid = value != NULL && encodes_as(value, type, bytes) && is_der(bytes, rule->long_oids, 0) &&
		   (rule->is_valid == NULL || rule->is_valid(value, arena));
	ASN1_item_free(value, type);
	if (!is_valid)
		return err_crypto(err, CODE_INVALID_ARGUMENT, "x509: invalid extension %s", OBJ_nid2sn(rule->nid));
	if (is_critical && rule->never_critical)
		return refuse(arena_printf(arena, "extension %s must not be critical", OBJ_nid2sn(rule->nid)), err);
	return CODE_OK;
}

static enum code check_extensions(const X509 *cert, struct arena *arena, struct err *err)
{
	if (X509_get_ext_count(cert) > LIST_MAX)
		return refuse("certificate has too many extensions", err);
	for (int i = 0; i < X509_get_ext_count(cert); i++)
		if (X509_get_ext_by_OBJ(cert, X509_EXTENSION_get_object(X509_get_ext(cert, i)), i) >= 0)
			return refuse("certificate contains a duplicate extension", err);
	for (size_t i = 0; i < sizeof extension_rules / sizeof *extension_rules; i++)
		TRY(check_extension(cert, &extension_rules[i], arena, err));
	return CODE_OK;
}

/* --- the certificate --- */

enum { SERIAL, ALGORITHM, ISSUER, VALIDITY, SUBJECT, PUBLIC_KEY, FIELDS };

/* OpenSSL would encode these fields again, and so hide their flaws. */
static enum code read_fields(struct span der, struct der_item fields[FIELDS], struct der_item *algorithm,
			     struct err *err)
{
	struct der_item certificate, signed_part, version;

	TRY(der_next(&der, &certificate, err));
	TRY(der_next(&certificate.content, &signed_part, err));
	TRY(der_next(&certificate.content, algorithm, err));
	if (der_peek(&signed_part.content, DER_CONTEXT_CONSTRUCTED))
		TRY(der_next(&signed_part.content, &version, err));
	for (size_t i = 0; i < FIELDS; i++)
		TRY(der_next(&signed_part.content, &fields[i], err));
	return CODE_OK;
}

/* RFC 5280 allows only UTC, with whole seconds. */
static bool is_time(const ASN1_TIME *time)
{
	const struct span text = span_of(time);
	size_t len = strlen(ASN1_STRING_type(time) == V_ASN1_UTCTIME ? "YYMMDDhhmmssZ" : "YYYYMMDDhhmmssZ");

	return text.len == len && text.data[len - 1] == 'Z' && ASN1_TIME_check(time) == 1;
}

static enum code check_cert_key(const X509 *cert, struct span der, bool is_partners, struct arena *arena,
				struct err *err)
{
	ASN1_OBJECT *algorithm;

	if (ml_dsa_of_key(der, NULL))
		return is_partners ? CODE_OK : refuse("only a partner's bundle may have an ML-DSA CA", err);
	X509_PUBKEY_get0_param(&algorithm, NULL, NULL, NULL, X509_get_X509_PUBKEY(cert));
	/* Go does not look into these keys, and other programs can use them. */
	if (OBJ_obj2nid(algorithm) == NID_rsassaPss || OBJ_obj2nid(algorithm) == NID_ED448)
		return CODE_OK;
	return pubkey_parse(der, arena, &(struct pubkey){ 0 }, err);
}

static enum code check_cert(struct span der, bool is_partners, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct der_item fields[FIELDS], algorithm;
	OWN(X509) cert = NULL;

	TRY(cert_parse_keyless(der, &cert, err));
	if (!is_der(der, false, 0))
		return refuse("malformed certificate: its encoding is not DER", err);
	TRY(read_fields(der, fields, &algorithm, err));
	if (X509_get_version(cert) < X509_VERSION_1 || X509_get_version(cert) > X509_VERSION_3)
		return refuse("invalid version", err);
	if (!span_equal(fields[ALGORITHM].whole, algorithm.whole))
		return refuse("inner and outer signature algorithm identifiers don't match", err);
	if (!is_time(X509_get0_notBefore(cert)) || !is_time(X509_get0_notAfter(cert)))
		return refuse("malformed validity", err);
	TRY(check_name(X509_get_issuer_name(cert), fields[ISSUER].whole, err));
	TRY(check_name(X509_get_subject_name(cert), fields[SUBJECT].whole, err));
	TRY(check_cert_key(cert, fields[PUBLIC_KEY].whole, is_partners, arena, err));
	return check_extensions(cert, arena, err);
}

enum code trust_check_cert(struct span der, struct err *err)
{
	return check_cert(der, false, err);
}

enum code trust_check_partner_cert(struct span der, struct err *err)
{
	return check_cert(der, true, err);
}

enum code trust_check_key(struct span der, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct pubkey key;

	if (ml_dsa_of_key(der, NULL))
		return err_set(err, CODE_INVALID_ARGUMENT, ML_DSA_JWT_KEY);
	TRY(pubkey_parse(der, arena, &key, err));
	/* Agents pass JWT keys on as a JWKS, which fails as a whole too. */
	return key.kind == PUBKEY_P224 ? refuse("a P-224 key cannot be encoded as a JWK", err) : CODE_OK;
}
