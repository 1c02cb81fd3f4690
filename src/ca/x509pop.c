/* SPDX-License-Identifier: Apache-2.0 */
/* Node attestation by certificate. Begin reads everything that will be needed out of the leaf into the arena, so that
 * an attempt between challenge and response holds no object of OpenSSL's and may simply be forgotten. */

#include "ca/x509pop.h"

#include "base/gojson.h"
#include "base/gotext.h"
#include "base/id.h"
#include "base/json_writer.h"
#include "base/rand.h"
#include "base/reason.h"
#include "base/string_list.h"
#include "ca/chain.h"
#include "ca/crypto.h"
#include "ca/name.h"
#include "ca/pubkey.h"
#include "ca/template.h"
#include "ca/x509.h"
#include "ca/x509pop_extensions.h"

#include <openssl/bn.h>
#include <openssl/x509v3.h>

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum {
	NONCE_LEN = 32,
	DEFAULT_INTERMEDIATES = 4,
	DEFAULT_RSA_BITS = 8192,
};

OWNABLE(X509, X509_free)
OWNABLE(BIGNUM, BN_free)
OWNABLE(GENERAL_NAMES, GENERAL_NAMES_free)

struct texts {
	const char **list;
	size_t n;
};

struct x509pop {
	struct arena *arena; /* of the strings */
	const char *trust_domain;
	bool spiffe;        /* mode */
	const char *prefix; /* of paths in mode "spiffe", with a slash at the end */
	struct certs roots;
	struct template *path, *group; /* `group` may be NULL */
	struct texts allowed_groups, extension_oids;
	enum digest hash;
	int max_intermediates, max_rsa_key_size;
	bool verify_client_ip;
};

/* ---- what a template may name ---- */

struct pair {
	const char *key, *value;
};

struct facts { /* of the leaf */
	const char *trust_domain, *fingerprint, *serial_hex, *serial, *svid_path;
	struct name subject, issuer;
	struct texts uris, dns_names, emails, ips;
	struct pair *sans; /* from x509pop:// URIs; of a key that occurs twice the last value */
	size_t n_sans;
};

#define NAME_FIELDS(who)                                                                                               \
	{ who ".Country", true, false }, { who ".Province", true, false }, { who ".Locality", true, false },           \
		{ who ".StreetAddress", true, false }, { who ".PostalCode", true, false },                             \
		{ who ".Organization", true, false }, { who ".OrganizationalUnit", true, false },                      \
		{ who ".CommonName", false, false },                                                                   \
	{                                                                                                              \
		who ".SerialNumber", false, false                                                                      \
	}

enum field {
	FIELD_SUBJECT, /* and on: the parts in the order of enum name_part */
	FIELD_ISSUER = FIELD_SUBJECT + NAME_PARTS,
	FIELD_PLUGIN_NAME = FIELD_ISSUER + NAME_PARTS,
	FIELD_TRUST_DOMAIN,
	FIELD_FINGERPRINT,
	FIELD_SERIAL_HEX,
	FIELD_SERIAL,
	FIELD_SVID_PATH,
	FIELD_DNS_NAMES,
	FIELD_EMAILS,
	FIELD_SANS,
};

static const struct template_field fields[] = {
	NAME_FIELDS("Subject"),
	NAME_FIELDS("Issuer"),
	{ "PluginName", false, false },
	{ "TrustDomain", false, false },
	{ "Fingerprint", false, false },
	{ "SerialNumberHex", false, false },
	{ "SerialNumber", false, false },
	{ "SVIDPathTrimmed", false, false },
	{ "DNSNames", true, false },
	{ "EmailAddresses", true, false },
	{ "URISanSelectors", false, true },
};

static void look_up_name(const struct name *name, enum name_part part, struct arena *arena, struct template_value *out)
{
	const char **list;
	size_t n = 0;

	for (const struct name_value *value = name->first[part]; value != NULL; value = value->next)
		n++;
	list = arena_alloc(arena, n * sizeof *list);
	out->list = list;
	for (const struct name_value *value = name->first[part]; value != NULL; value = value->next)
		list[out->n++] = arena_strndup(arena, (const char *)value->text.data, value->text.len);
	if (n > 0)
		out->text = list[0];
}

static bool look_up(const void *data, size_t field, const char *key, struct arena *arena, struct template_value *out)
{
	const struct facts *facts = data;

	*out = (struct template_value){ 0 };
	if (field < FIELD_PLUGIN_NAME) {
		look_up_name(field < FIELD_ISSUER ? &facts->subject : &facts->issuer,
			     (enum name_part)(field % NAME_PARTS), arena, out);
		return true;
	}
	switch ((enum field)field) {
	case FIELD_PLUGIN_NAME:
		out->text = "x509pop";
		return true;
	case FIELD_TRUST_DOMAIN:
		out->text = facts->trust_domain;
		return true;
	case FIELD_FINGERPRINT:
		out->text = facts->fingerprint;
		return true;
	case FIELD_SERIAL_HEX:
		out->text = facts->serial_hex;
		return true;
	case FIELD_SERIAL:
		out->text = facts->serial;
		return true;
	case FIELD_SVID_PATH:
		out->text = facts->svid_path;
		return true;
	case FIELD_DNS_NAMES:
		*out = (struct template_value){ .list = facts->dns_names.list, .n = facts->dns_names.n };
		return true;
	case FIELD_EMAILS:
		*out = (struct template_value){ .list = facts->emails.list, .n = facts->emails.n };
		return true;
	default:
		break;
	}
	for (size_t i = 0; i < facts->n_sans; i++) {
		if (strcmp(facts->sans[i].key, key) == 0) {
			out->text = facts->sans[i].value;
			return true;
		}
	}
	return false;
}

/* ---- the configuration ---- */

static bool given(const char *text)
{
	return text != NULL && text[0] != '\0';
}

static enum code load_roots(struct x509pop *pop, const struct x509pop_options *options, struct err *err)
{
	const char *const *paths = options->ca_bundle_paths;
	size_t n = options->n_ca_bundle_paths;

	if (given(options->ca_bundle_path) && n > 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "only one of ca_bundle_path or ca_bundle_paths can be configured, not both");
	if (given(options->ca_bundle_path)) {
		paths = &options->ca_bundle_path;
		n = 1;
	}
	if (n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "one of ca_bundle_path or ca_bundle_paths must be configured");
	for (size_t i = 0; i < n; i++)
		if (certs_load(paths[i], &pop->roots, err) != CODE_OK) {
			err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load trust bundle \"%s\"", paths[i]);
			err->reason = REASON_FILE_ACCESS;
			return err->code;
		}
	certs_report(&pop->roots, CERTS_ROOTS, PROBLEM_ATTESTOR_CA, "x509pop");
	return CODE_OK;
}

static enum code set_template(struct x509pop *pop, const char *text, struct err *err)
{
	OWN_BUF quoted = { 0 };

	if (!given(text))
		text = pop->spiffe ? "/{{ .PluginName }}/{{ .SVIDPathTrimmed }}"
				   : "/{{ .PluginName }}/{{ .Fingerprint }}";
	if (template_new(text, fields, sizeof fields / sizeof *fields, &pop->path, err) == CODE_OK)
		return CODE_OK;
	go_quote(&quoted, text);
	return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse agent svid template: %s", buf_text(&quoted));
}

static struct texts copy_unique(const char *const *list, size_t n, struct arena *arena)
{
	struct texts copy = { 0 };

	for (size_t i = 0; i < n; i++)
		ARENA_PUSH(arena, copy.list, copy.n, arena_strdup(arena, list[i]));
	if (n > 0)
		copy.n = strings_sort_unique(copy.list, n);
	return copy;
}

static enum code set_selectors(struct x509pop *pop, const struct x509pop_options *options, struct err *err)
{
	const char *text = options->group_template;

	if (given(text) != (options->n_allowed_groups > 0))
		return err_set(err, CODE_INVALID_ARGUMENT, "group_template and allowed_groups must be set together");
	if (given(text) && template_new(text, fields, sizeof fields / sizeof *fields, &pop->group, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse group template %s",
				go_quoted(pop->arena, text));
	for (size_t i = 0; i < options->n_extension_oids; i++)
		TRY(x509pop_check_oid(options->extension_oids[i], err));
	pop->allowed_groups = copy_unique(options->allowed_groups, options->n_allowed_groups, pop->arena);
	pop->extension_oids = copy_unique(options->extension_oids, options->n_extension_oids, pop->arena);
	return CODE_OK;
}

enum code x509pop_parse_hash(const char *name, enum digest *out, struct err *err)
{
	*out = given(name) && strcmp(name, "sha384") == 0 ? DIGEST_SHA384 : DIGEST_SHA256;
	if (*out == DIGEST_SHA384 || !given(name) || strcmp(name, "sha256") == 0)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT, "invalid hash_algorithm \"%.64s\": must be \"sha256\" or \"sha384\"",
		       name);
}

enum code x509pop_open(const struct x509pop_options *options, struct x509pop **out, struct err *err)
{
	OWN_STRUCT(x509pop) pop = xcalloc(1, sizeof *pop);
	const char *prefix = options->spiffe_prefix == NULL ? X509POP_DEFAULT_PREFIX : options->spiffe_prefix;
	OWN_BUF whole = { 0 };

	pop->arena = arena_new();
	if (given(options->mode) && strcmp(options->mode, "external_pki") != 0 && strcmp(options->mode, "spiffe") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "mode can only be either spiffe or external_pki");
	pop->spiffe = given(options->mode) && strcmp(options->mode, "spiffe") == 0;
	if (pop->spiffe && (given(options->ca_bundle_path) || options->n_ca_bundle_paths > 0))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "you can not use ca_bundle_path or ca_bundle_paths in spiffe mode");
	if (!pop->spiffe)
		TRY(load_roots(pop, options, err));
	if (options->max_intermediates < 0 || options->max_rsa_key_size < 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "max_intermediates and max_rsa_key_size must not be negative");
	TRY(set_template(pop, options->agent_path_template, err));
	TRY(set_selectors(pop, options, err));
	TRY(x509pop_parse_hash(options->hash_algorithm, &pop->hash, err));
	buf_puts(&whole, prefix);
	if (prefix[0] == '\0' || prefix[strlen(prefix) - 1] != '/')
		buf_put(&whole, '/');
	pop->prefix = arena_strdup(pop->arena, buf_text(&whole));
	pop->trust_domain = arena_strdup(pop->arena, options->trust_domain);
	pop->max_intermediates = options->max_intermediates == 0 ? DEFAULT_INTERMEDIATES : options->max_intermediates;
	pop->max_rsa_key_size = options->max_rsa_key_size == 0 ? DEFAULT_RSA_BITS : options->max_rsa_key_size;
	pop->verify_client_ip = options->verify_client_ip;
	*out = TAKE(pop);
	return CODE_OK;
}

void x509pop_close(struct x509pop *pop)
{
	if (pop == NULL)
		return;
	arena_free(pop->arena);
	certs_done(&pop->roots);
	template_free(pop->path);
	template_free(pop->group);
	free(pop);
}

bool x509pop_wants_bundle(const struct x509pop *pop)
{
	return pop->spiffe;
}

/* ---- the payload ---- */

static enum code read_json(struct span text, const char *what, struct arena *arena, const struct json **out, struct err *err)
{
	if (json_parse((const char *)text.data, text.len, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "%s", what);
	if ((*out)->kind != JSON_OBJECT)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s: expected a JSON object", what);
	return CODE_OK;
}

static bool is_absent(const struct json *value)
{
	return value == NULL || value->kind == JSON_NULL;
}

/* A member in base64. Absent or null: no bytes. */
static enum code read_bytes(const struct json *value, const char *what, const char *name, struct buf *out, struct err *err)
{
	if (is_absent(value))
		return CODE_OK;
	if (value->kind != JSON_STRING || !buf_unbase64(out, value->text, value->len, 0))
		return err_set(err, CODE_INVALID_ARGUMENT, "%s: \"%s\" is not base64", what, name);
	return CODE_OK;
}

struct payload {
	X509 *leaf;
	struct span leaf_der; /* in the arena */
	struct certs intermediates;
};

static void payload_done(struct payload *payload)
{
	X509_free(payload->leaf);
	certs_done(&payload->intermediates);
}

static enum code check_key_size(const struct x509pop *pop, X509 *cert, size_t index, struct err *err)
{
	EVP_PKEY *key = X509_get0_pubkey(cert);

	if (key == NULL || EVP_PKEY_get_base_id(key) != EVP_PKEY_RSA || EVP_PKEY_get_bits(key) <= pop->max_rsa_key_size)
		return CODE_OK;
	if (index == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "leaf certificate key size too large");
	return err_set(err, CODE_INVALID_ARGUMENT, "intermediate certificate %zu key size too large", index - 1);
}

static enum code read_cert(const struct x509pop *pop, const struct json *value, size_t index, struct arena *arena,
			   struct payload *out, struct err *err)
{
	OWN_BUF der = { 0 };
	OWN(X509) cert = NULL;

	TRY(read_bytes(value, "failed to unmarshal data", "certificates", &der, err));
	if (cert_parse((struct span){ der.data, der.len }, &cert, err) != CODE_OK)
		return index == 0 ? err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse leaf certificate")
				  : err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse intermediate certificate %zu",
					     index - 1);
	TRY(check_key_size(pop, cert, index, err));
	if (index == 0) {
		out->leaf_der = (struct span){ arena_memdup(arena, der.data, der.len), der.len };
		out->leaf = TAKE(cert);
	} else {
		certs_add(&out->intermediates, TAKE(cert));
	}
	return CODE_OK;
}

static enum code read_payload(const struct x509pop *pop, struct span text, struct arena *arena, struct payload *out,
			      struct err *err)
{
	const struct json *root, *list, *cert;

	TRY(read_json(text, "failed to unmarshal data", arena, &root, err));
	list = json_find(root, "certificates");
	if (!is_absent(list) && list->kind != JSON_ARRAY)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "failed to unmarshal data: \"certificates\" is not an array");
	if (is_absent(list) || list->n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "no certificate to attest");
	if (list->n - 1 > (size_t)pop->max_intermediates)
		return err_set(err, CODE_INVALID_ARGUMENT, "too many intermediate certificates");
	cert = list->first;
	for (size_t i = 0; i < list->n; i++, cert = cert->next)
		TRY(read_cert(pop, cert, i, arena, out, err));
	return CODE_OK;
}

/* ---- the leaf ---- */

struct x509pop_attempt {
	const struct x509pop *pop;
	struct arena *arena;
	struct facts facts;
	struct pubkey key;
	uint8_t nonce[NONCE_LEN];
	struct texts issuers; /* SHA-1 fingerprints of the certificates above the leaf */
	struct x509pop_certificate leaf, ca;
	struct x509pop_extensions extensions;
};

static enum code read_serial(const X509 *cert, struct arena *arena, struct facts *out, struct err *err)
{
	OWN(BIGNUM) number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(cert), NULL);
	uint8_t octets[64] = { 0 };
	char *decimal;
	int len;

	if (number == NULL || BN_num_bytes(number) > (int)sizeof octets)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "unable to parse leaf certificate: x509: serial number too long");
	len = BN_num_bytes(number);
	BN_bn2bin(number, octets);
	out->serial_hex = arena_hex(arena, octets, len == 0 ? 1 : (size_t)len);
	decimal = BN_bn2dec(number);
	out->serial = arena_strdup(arena, decimal == NULL ? "" : decimal);
	OPENSSL_free(decimal);
	return CODE_OK;
}

static enum code read_name(const X509_NAME *name, struct arena *arena, struct name *out, struct err *err)
{
	const unsigned char *der;
	size_t len;

	if (X509_NAME_get0_der(name, &der, &len) != 1)
		return err_crypto(err, CODE_INVALID_ARGUMENT,
				  "unable to parse leaf certificate: x509: invalid RDNSequence");
	if (name_parse((struct span){ arena_memdup(arena, der, len), len }, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse leaf certificate");
	for (int part = 0; part < NAME_PARTS; part++) /* our strings end at a NUL: no name may pass for its beginning */
		for (const struct name_value *value = out->first[part]; value != NULL; value = value->next)
			if (memchr(value->text.data, '\0', value->text.len) != NULL)
				return err_set(err, CODE_INVALID_ARGUMENT,
					       "unable to parse leaf certificate: x509: name with a NUL");
	return CODE_OK;
}

static void add_text(struct texts *texts, const char *text)
{
	texts->list[texts->n++] = text;
}

static enum code read_sans(X509 *cert, struct arena *arena, struct facts *out, struct err *err)
{
	OWN(GENERAL_NAMES) names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
	size_t n = names == NULL ? 0 : (size_t)sk_GENERAL_NAME_num(names);
	struct texts *all[] = { &out->uris, &out->dns_names, &out->emails, &out->ips };

	for (size_t i = 0; i < sizeof all / sizeof *all; i++)
		all[i]->list = arena_alloc(arena, n * sizeof(char *));
	for (size_t i = 0; i < n; i++) {
		const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, (int)i);
		int type;
		const ASN1_STRING *value = GENERAL_NAME_get0_value(name, &type);
		const uint8_t *data;
		size_t len;
		char ip[INET6_ADDRSTRLEN];

		if (type != GEN_URI && type != GEN_DNS && type != GEN_EMAIL && type != GEN_IPADD)
			continue;
		data = ASN1_STRING_get0_data(value);
		len = (size_t)ASN1_STRING_length(value);
		if (type == GEN_IPADD) {
			if ((len == 4 || len == 16) &&
			    inet_ntop(len == 4 ? AF_INET : AF_INET6, data, ip, sizeof ip) != NULL)
				add_text(&out->ips, arena_strdup(arena, ip));
			continue;
		}
		if (memchr(data, '\0', len) != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "unable to parse leaf certificate: x509: SAN is malformed");
		add_text(type == GEN_URI   ? &out->uris
			 : type == GEN_DNS ? &out->dns_names
					   : &out->emails,
			 arena_strndup(arena, (const char *)data, len));
	}
	return CODE_OK;
}

/* ---- URIs ---- */

/* The path of a URI as it stands: behind the authority, up to a query or fragment. */
static const char *uri_path(const char *uri, struct arena *arena)
{
	const char *at = strstr(uri, "://");

	if (at == NULL)
		return "";
	at += 3;
	at += strcspn(at, "/?#");
	return arena_strndup(arena, at, strcspn(at, "?#"));
}

/* Percent-decodes in place. An encoded NUL stays as it is. */
static char *decode_path(char *path)
{
	char *to = path;

	for (const char *from = path; *from != '\0'; from++) {
		int high = *from == '%' ? hex_digit(from[1]) : -1, low = high < 0 ? -1 : hex_digit(from[2]);

		if (low >= 0 && high * 16 + low != 0) {
			*to++ = (char)(high * 16 + low);
			from += 2;
		} else {
			*to++ = *from;
		}
	}
	*to = '\0';
	return path;
}

/* x509pop://<td>/<key>/<value>: what lacks a value is passed over. */
static void read_san_selectors(struct facts *facts, struct arena *arena)
{
	const char *prefix = arena_printf(arena, "x509pop://%s/", facts->trust_domain);

	facts->sans = arena_alloc(arena, facts->uris.n * sizeof *facts->sans);
	for (size_t i = 0; i < facts->uris.n; i++) {
		char *path, *value, *end;
		size_t at = 0;

		if (strncmp(facts->uris.list[i], prefix, strlen(prefix)) != 0)
			continue;
		path = decode_path(arena_strdup(arena, uri_path(facts->uris.list[i], arena)));
		path += strspn(path, "/");
		for (end = path + strlen(path); end > path && end[-1] == '/';)
			*--end = '\0';
		value = strchr(path, '/');
		if (value == NULL)
			continue;
		*value++ = '\0';
		while (at < facts->n_sans && strcmp(facts->sans[at].key, path) != 0)
			at++;
		facts->sans[at] = (struct pair){ path, value };
		if (at == facts->n_sans)
			facts->n_sans++;
	}
}

/* Mode "spiffe": the path of the leaf's SPIFFE ID without the prefix. */
static enum code trim_svid_path(const struct x509pop_attempt *attempt, const char **out, struct err *err)
{
	const struct texts *uris = &attempt->facts.uris;
	const char *prefix = attempt->pop->prefix;

	for (size_t i = 0; i < uris->n; i++) {
		const char *path;

		if (strncasecmp(uris->list[i], "spiffe:", 7) != 0)
			continue;
		path = uri_path(uris->list[i], attempt->arena);
		if (strncmp(path, prefix, strlen(prefix)) != 0)
			return err_set(err, CODE_PERMISSION_DENIED, "x509 cert doesnt match SVID prefix");
		*out = path + strlen(prefix);
		return CODE_OK;
	}
	return err_set(err, CODE_PERMISSION_DENIED, "valid SVID x509 cert not found");
}

/* ---- begin ---- */

static enum code check_client_ip(const struct facts *facts, const char *client_ip, struct err *err)
{
	uint8_t wanted[16], have[16];
	int family;

	if (!given(client_ip))
		return err_set(err, CODE_INTERNAL, "client IP not available for verification");
	family = strchr(client_ip, ':') == NULL ? AF_INET : AF_INET6;
	if (inet_pton(family, client_ip, wanted) == 1)
		for (size_t i = 0; i < facts->ips.n; i++)
			if (inet_pton(family, facts->ips.list[i], have) == 1 &&
			    memcmp(wanted, have, family == AF_INET ? 4 : 16) == 0)
				return CODE_OK;
	return err_set(err, CODE_PERMISSION_DENIED, "client IP %s does not match any certificate IP SAN", client_ip);
}

/* One that cannot be read has signed nobody: it keeps out none of the others' agents. */
static void parse_bundle(const struct x509pop_input *input, struct certs *out)
{
	for (size_t i = 0; i < input->n_bundle; i++) {
		X509 *cert;

		if (cert_parse(input->bundle[i], &cert, NULL) == CODE_OK)
			certs_add(out, cert);
	}
}

static struct x509pop_certificate describe(X509 *cert, struct arena *arena)
{
	uint8_t *der = NULL;
	int len = i2d_X509(cert, &der);
	const char *subject = len > 0 ? x509_subject_text((struct span){ der, (size_t)len }, arena) : "";

	OPENSSL_free(der);
	return (struct x509pop_certificate){ subject, cert_time(X509_get0_notBefore(cert)),
					     cert_time(X509_get0_notAfter(cert)) };
}

static bool expires_before(const X509 *a, const X509 *b)
{
	return cert_time(X509_get0_notAfter(a)) < cert_time(X509_get0_notAfter(b));
}

/* A CA that was renewed with the same key counts only with its newest certificate. */
static X509 *first_to_expire(const struct certs *issuers)
{
	X509 *first = NULL;

	for (size_t i = 0; i < issuers->n; i++) {
		X509 *ca = issuers->list[i];
		bool is_renewed = false;

		for (size_t k = 0; k < issuers->n; k++)
			is_renewed |= expires_before(ca, issuers->list[k]) &&
				      EVP_PKEY_eq(X509_get0_pubkey(ca), X509_get0_pubkey(issuers->list[k])) == 1;
		if (!is_renewed && (first == NULL || expires_before(ca, first)))
			first = ca;
	}
	return first;
}

static enum code verify(const struct x509pop *pop, const struct payload *payload, const struct x509pop_input *input,
			struct x509pop_attempt *attempt, struct err *err)
{
	OWN_CERTS bundle = { 0 };
	OWN_CERTS issuers = { 0 };

	if (pop->spiffe)
		parse_bundle(input, &bundle);
	attempt->extensions =
		x509pop_read_extensions(payload->leaf, pop->extension_oids.list, pop->extension_oids.n, attempt->arena);
	if (chain_verify_leaf(payload->leaf, attempt->extensions.handles_critical, &payload->intermediates,
			      pop->spiffe ? &bundle : &pop->roots, input->now_s, &issuers, err) != CODE_OK)
		return err_wrap(err, CODE_PERMISSION_DENIED, "certificate verification failed");
	attempt->leaf = describe(payload->leaf, attempt->arena);
	if (issuers.n > 0)
		attempt->ca = describe(first_to_expire(&issuers), attempt->arena);
	attempt->issuers.list = arena_alloc(attempt->arena, issuers.n * sizeof(char *));
	for (size_t i = 0; i < issuers.n; i++) {
		uint8_t digest[EVP_MAX_MD_SIZE];
		unsigned int len = 0;

		X509_digest(issuers.list[i], digest_md(DIGEST_SHA1), digest, &len);
		add_text(&attempt->issuers, arena_hex(attempt->arena, digest, len));
	}
	return CODE_OK;
}

static enum code read_leaf(const struct payload *payload, struct x509pop_attempt *attempt, struct err *err)
{
	struct facts *facts = &attempt->facts;
	uint8_t *spki = NULL;
	int len = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(payload->leaf), &spki);
	struct span der = { 0 };

	if (len > 0)
		der = (struct span){ arena_memdup(attempt->arena, spki, (size_t)len), (size_t)len };
	OPENSSL_free(spki);
	if (pubkey_parse(der, attempt->arena, &attempt->key, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse leaf certificate");
	facts->trust_domain = attempt->pop->trust_domain;
	facts->fingerprint = digest_hex(DIGEST_SHA1, payload->leaf_der.data, payload->leaf_der.len, attempt->arena);
	TRY(read_serial(payload->leaf, attempt->arena, facts, err));
	TRY(read_name(X509_get_subject_name(payload->leaf), attempt->arena, &facts->subject, err));
	TRY(read_name(X509_get_issuer_name(payload->leaf), attempt->arena, &facts->issuer, err));
	return read_sans(payload->leaf, attempt->arena, facts, err);
}

static enum code make_challenge(X509 *leaf, struct x509pop_attempt *attempt, struct span *out, struct err *err)
{
	bool rsa = attempt->key.kind == PUBKEY_RSA;
	const char *text;

	if (!(X509_get_extension_flags(leaf) & EXFLAG_KUSAGE) || !(X509_get_key_usage(leaf) & KU_DIGITAL_SIGNATURE))
		return err_set(err, CODE_INTERNAL,
			       "unable to generate challenge: certificate not intended for digital signature use");
	if (attempt->key.kind == PUBKEY_ED25519)
		return err_set(err, CODE_INTERNAL,
			       "unable to generate challenge: unsupported public key type ed25519.PublicKey");
	rand_bytes(attempt->nonce, sizeof attempt->nonce);
	text = json_object_text(attempt->arena, J_IF(!rsa, J_NULL("rsa_signature")),
				J_OBJECT(rsa ? "rsa_signature" : "ecdsa_signature",
					 J_BASE64("nonce", attempt->nonce, sizeof attempt->nonce)),
				J_IF(rsa, J_NULL("ecdsa_signature")),
				J_IF(attempt->pop->hash == DIGEST_SHA384, J_STR("hash", "sha384")));
	*out = (struct span){ (const uint8_t *)text, strlen(text) };
	return CODE_OK;
}

enum code x509pop_begin(const struct x509pop *pop, const struct x509pop_input *input, struct arena *arena,
			struct x509pop_attempt **out, struct span *challenge, struct err *err)
{
	__attribute__((cleanup(payload_done))) struct payload payload = { 0 };
	struct x509pop_attempt *attempt = arena_zalloc(arena, sizeof *attempt);

	attempt->pop = pop;
	attempt->arena = arena;
	TRY(read_payload(pop, input->payload, arena, &payload, err));
	TRY(read_leaf(&payload, attempt, err));
	TRY(verify(pop, &payload, input, attempt, err));
	read_san_selectors(&attempt->facts, arena); /* quadratic in the URIs, so only for a verified certificate */
	if (pop->verify_client_ip)
		TRY(check_client_ip(&attempt->facts, input->client_ip, err));
	TRY(make_challenge(payload.leaf, attempt, challenge, err));
	*out = attempt;
	return CODE_OK;
}

/* ---- finish ---- */

static enum code refuse(struct err *err, const char *why)
{
	return err_set(err, CODE_PERMISSION_DENIED, "challenge response verification failed: %s", why);
}

static enum code check_signature(const struct x509pop_attempt *attempt, const struct json *answer, struct err *err)
{
	static const char *const what = "unable to unmarshal challenge response";
	OWN_BUF nonce = { 0 }, signature = { 0 }, r = { 0 }, s = { 0 };
	uint8_t both[2 * NONCE_LEN];
	const struct span message = { both, sizeof both };
	enum digest hash = attempt->pop->hash;
	bool rsa = attempt->key.kind == PUBKEY_RSA;

	TRY(read_bytes(json_find(answer, "nonce"), what, "nonce", &nonce, err));
	TRY(read_bytes(json_find(answer, "signature"), what, "signature", &signature, err));
	TRY(read_bytes(json_find(answer, "r"), what, "r", &r, err));
	TRY(read_bytes(json_find(answer, "s"), what, "s", &s, err));
	if (nonce.len != NONCE_LEN)
		return refuse(err, "invalid response nonce");
	memcpy(both, attempt->nonce, NONCE_LEN);
	memcpy(both + NONCE_LEN, nonce.data, NONCE_LEN);
	if (rsa && !pubkey_verify_pss(&attempt->key, hash, message, buf_span(&signature)))
		return refuse(err, "RSA signature verify failed");
	if (!rsa && !pubkey_verify_ecdsa(&attempt->key, hash, message, buf_span(&r), buf_span(&s)))
		return refuse(err, "ECDSA signature verify failed");
	return CODE_OK;
}

static enum code check_response(const struct x509pop_attempt *attempt, struct span response, struct err *err)
{
	bool rsa = attempt->key.kind == PUBKEY_RSA;
	const struct json *root, *answer;

	TRY(read_json(response, "unable to unmarshal challenge response", attempt->arena, &root, err));
	answer = json_find(root, rsa ? "rsa_signature" : "ecdsa_signature");
	if (is_absent(answer))
		return refuse(err, rsa ? "expecting RSA response" : "expecting ECDSA response");
	if (answer->kind != JSON_OBJECT)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "unable to unmarshal challenge response: the signature is not an object");
	return check_signature(attempt, answer, err);
}

static enum code make_agent_id(const struct x509pop_attempt *attempt, const struct facts *facts, const char **out,
			       struct err *err)
{
	struct spiffe_id id;
	const char *suffix;

	if (template_run(attempt->pop->path, look_up, facts, attempt->arena, &suffix, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "failed to make spiffe id");
	if (id_from_parts(attempt->pop->trust_domain, suffix, attempt->arena, &id, err) != CODE_OK) {
		err_wrap(err, CODE_INTERNAL, "invalid agent path suffix %s", go_quoted(attempt->arena, suffix));
		return err_wrap(err, CODE_INTERNAL, "failed to make spiffe id");
	}
	*out = arena_printf(attempt->arena, "spiffe://%s/spire/agent%s", attempt->pop->trust_domain, suffix);
	return CODE_OK;
}

/* Returns NULL if the agent has no group. The template need not apply to every certificate, so it may fail. */
static const char *group_of(const struct x509pop *pop, const struct facts *facts, struct arena *arena)
{
	const char *group;

	if (pop->group == NULL || template_run(pop->group, look_up, facts, arena, &group, NULL) != CODE_OK)
		return NULL;
	group = template_trim(group, arena);
	for (size_t i = 0; i < pop->allowed_groups.n && given(group); i++)
		if (strcmp(pop->allowed_groups.list[i], group) == 0)
			return group;
	return NULL;
}

static void make_selectors(const struct x509pop_attempt *attempt, const struct facts *facts, struct x509pop_result *out)
{
	const struct name_value *common_name = facts->subject.first[NAME_COMMON_NAME];
	struct arena *arena = attempt->arena;
	size_t most = attempt->issuers.n + facts->n_sans + attempt->extensions.n + 3;
	struct texts texts = { arena_alloc(arena, most * sizeof(char *)), 0 };
	const char *group = group_of(attempt->pop, facts, arena);

	if (common_name != NULL && common_name->text.len > 0)
		add_text(&texts, arena_printf(arena, "subject:cn:%.*s", (int)common_name->text.len,
					      (const char *)common_name->text.data));
	for (size_t i = 0; i < attempt->issuers.n; i++)
		add_text(&texts, arena_printf(arena, "ca:fingerprint:%s", attempt->issuers.list[i]));
	add_text(&texts, arena_printf(arena, "serialnumber:%s", facts->serial_hex));
	for (size_t i = 0; i < facts->n_sans; i++)
		add_text(&texts, arena_printf(arena, "san:%s:%s", facts->sans[i].key, facts->sans[i].value));
	for (size_t i = 0; i < attempt->extensions.n; i++)
		add_text(&texts, attempt->extensions.selectors[i]);
	if (group != NULL)
		add_text(&texts, arena_printf(arena, "group:%s", group));
	out->selectors = texts.list;
	out->n_selectors = texts.n;
}

enum code x509pop_finish(const struct x509pop_attempt *attempt, struct span response, struct x509pop_result *out,
			 struct err *err)
{
	struct x509pop_result result = { .can_reattest = true, .leaf = attempt->leaf, .ca = attempt->ca };
	struct facts facts = attempt->facts;

	TRY(check_response(attempt, response, err));
	if (attempt->pop->spiffe)
		TRY(trim_svid_path(attempt, &facts.svid_path, err));
	TRY(make_agent_id(attempt, &facts, &result.agent_id, err));
	make_selectors(attempt, &facts, &result);
	*out = result;
	return CODE_OK;
}
