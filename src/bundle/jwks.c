/* SPDX-License-Identifier: Apache-2.0 */
/* The bundle document; its keys one by one: bundle/jwk.c. */
#include "bundle/jwks.h"

#include "base/gotext.h"
#include "base/io_source.h"
#include "base/json_file.h"
#include "base/json_writer.h"
#include "base/own.h"
#include "bundle/jwk.h"
#include "ca/trust_check.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/x509.h>
#include <stdbool.h>
#include <string.h>
#include <strings.h>

#define JOSE "go-jose/go-jose: "

OWNABLE(X509, X509_free)
OWNABLE(EVP_PKEY, EVP_PKEY_free)

/* ---- reading ---- */

/* What the JSON layer refuses has another prefix with each reader. */
static enum code unreadable(enum jwks_rules rules, struct err *err)
{
	return err_wrap(err, CODE_INVALID_ARGUMENT,
			rules == JWKS_GO_SPIFFE ? "unable to parse JWKS" : "failed to decode bundle");
}

/* Each kind of warning appears once, with the first entry that causes it. */
static void warn(struct jwks_passed *passed, struct arena *arena, size_t index, const char *cause)
{
	enum { WARNINGS_MAX = 768 };

	if (strstr(passed->warnings, cause) == NULL && strlen(passed->warnings) < WARNINGS_MAX)
		passed->warnings = arena_printf(arena, "%s%sentry %zu: %.256s", passed->warnings,
						passed->warnings[0] != '\0' ? "; " : "", index, cause);
}

static void add_cert(Pb__Bundle *bundle, struct span der, struct arena *arena)
{
	Pb__X509Certificate *cert;

	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		const Pb__X509Certificate *known = bundle->x509_authorities[i];

		if (known->asn1.len == der.len && memcmp(known->asn1.data, der.data, der.len) == 0)
			return;
	}
	cert = arena_alloc(arena, sizeof *cert);
	pb__x509_certificate__init(cert);
	cert->asn1.data = (uint8_t *)der.data;
	cert->asn1.len = der.len;
	bundle->x509_authorities[bundle->n_x509_authorities++] = cert;
}

static enum code add_key(Pb__Bundle *bundle, const struct jwk *jwk, struct arena *arena, struct err *err)
{
	uint8_t *der = NULL;
	int len = jwk->key != NULL ? i2d_PUBKEY(jwk->key, &der) : -1;
	Pb__JWTKey *key = NULL;

	ERR_clear_error();
	if (len <= 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "x509: unsupported public key type: []uint8");
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		if (strcmp(bundle->jwt_authorities[i]->key_id, jwk->kid) == 0)
			key = bundle->jwt_authorities[i];
	if (key == NULL) {
		key = arena_alloc(arena, sizeof *key);
		bundle->jwt_authorities[bundle->n_jwt_authorities++] = key;
	}
	pb__jwtkey__init(key);
	key->key_id = jwk->kid;
	key->public_key.data = arena_memdup(arena, der, (size_t)len);
	key->public_key.len = (size_t)len;
	OPENSSL_free(der);
	return CODE_OK;
}

static enum code no_kid(size_t index, enum jwks_rules rules, struct err *err)
{
	if (rules != JWKS_GO_SPIFFE)
		return err_set(err, CODE_INVALID_ARGUMENT, "missing key ID in jwt-svid entry %zu", index);
	return err_set(err, CODE_INVALID_ARGUMENT, "error adding authority %zu of JWKS: keyID cannot be empty", index);
}

static enum code other_use(const char *use, size_t index, enum jwks_rules rules, struct err *err)
{
	OWN_BUF quoted = { 0 };

	if (rules != JWKS_SPIRE)
		return CODE_OK;
	if (use[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "missing use for key entry %zu", index);
	go_quote(&quoted, use);
	return err_set(err, CODE_INVALID_ARGUMENT, "unrecognized use %s for key entry %zu", buf_text(&quoted), index);
}

static enum code add_entry(Pb__Bundle *bundle, const struct jwk *jwk, size_t index, enum jwks_rules rules,
			   struct arena *arena, struct jwks_passed *passed, struct err *err)
{
	size_t n_keys = bundle->n_jwt_authorities;

	if (strcmp(jwk->use, "x509-svid") == 0) {
		if (jwk->n_certs != 1)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "expected a single certificate in x509-svid entry %zu; got %zu", index,
				       jwk->n_certs);
		add_cert(bundle, jwk->cert, arena);
		return CODE_OK;
	}
	if (strcmp(jwk->use, "jwt-svid") != 0)
		return other_use(jwk->use, index, rules, err);
	TRY(jwk->kid[0] == '\0' ? no_kid(index, rules, err) : add_key(bundle, jwk, arena, err));
	if (bundle->n_jwt_authorities == n_keys)
		warn(passed, arena, index, "the key replaces an earlier key with the same kid");
	return CODE_OK;
}

/* ---- documents of others ---- */

/* Why an entry is not meant for SVIDs, or NULL. The reader of keys reports an entry that is malformed. */
static const char *other_purpose(const struct json *entry, struct arena *arena)
{
	const char *use;

	if (entry->kind != JSON_OBJECT || jwk_string(entry, "use", &use, NULL) != CODE_OK ||
	    strcmp(use, "x509-svid") == 0 || strcmp(use, "jwt-svid") == 0)
		return NULL;
	if (strcmp(use, "wit-svid") == 0)
		return "its use is \"wit-svid\", and WIT-SVIDs are not supported";
	if (use[0] == '\0')
		return "the key has no use; only \"x509-svid\" and \"jwt-svid\" are supported";
	return arena_printf(arena, "its use is %s; only \"x509-svid\" and \"jwt-svid\" are supported",
			    go_quoted(arena, arena_printf(arena, "%.32s", use)));
}

static enum code read_usable(const struct json *entry, size_t index, Pb__Bundle *bundle, struct arena *arena,
			     struct jwks_passed *passed, struct err *err)
{
	OWN_JWK jwk = { 0 };

	if (entry->kind != JSON_OBJECT)
		return err_set(err, CODE_INVALID_ARGUMENT, "found %s in place of a key", json_kind_name(entry));
	if (jwk_read(entry, true, arena, &jwk, err) != CODE_OK)
		return err->code == CODE_UNIMPLEMENTED ? err->code : err_wrap(err, err->code, "unable to parse JWKS");
	return add_entry(bundle, &jwk, index, JWKS_FETCHED, arena, passed, err);
}

/* One key that cannot be used does not make the others unusable (RFC 7517, section 5). */
static void read_fetched(const struct json *keys, Pb__Bundle *bundle, struct arena *arena, struct jwks_passed *passed)
{
	size_t index = 0;

	for (const struct json *entry = keys->first; entry != NULL; entry = entry->next, index++) {
		const char *purpose = other_purpose(entry, arena);
		struct err err = { 0 };
		enum code rc =
			purpose != NULL ? CODE_UNIMPLEMENTED : read_usable(entry, index, bundle, arena, passed, &err);

		if (rc == CODE_UNIMPLEMENTED) {
			passed->n_others++;
			warn(passed, arena, index, purpose != NULL ? purpose : err.text);
			if (purpose == NULL && passed->unsupported == NULL)
				passed->unsupported = arena_printf(arena, "entry %zu: %.256s", index, err.text);
		} else if (rc != CODE_OK && passed->n_damaged++ == 0) {
			passed->why = arena_printf(arena, "entry %zu: %s", index, err.text);
		}
	}
}

/* ---- the whole ---- */

static enum code no_keys(enum jwks_rules rules, struct err *err)
{
	if (rules == JWKS_GO_SPIFFE)
		return err_set(err, CODE_INVALID_ARGUMENT, "no authorities found");
	if (rules == JWKS_FETCHED) /* only an array says that there are none */
		return err_set(err, CODE_INVALID_ARGUMENT, "failed to decode bundle: the document has no 'keys' array");
	return CODE_OK;
}

static bool is_ml_dsa_jwt_key(const struct json *entry)
{
	return strcmp(json_text_of(entry, "use"), "jwt-svid") == 0 && jwk_is_ml_dsa(entry);
}

/* Why the strict rules skip an entry if other keys are usable, or NULL. `rc` is the result of jwk_read. */
static const char *tolerated(const struct json *entry, enum jwks_rules rules, enum code rc, struct arena *arena)
{
	const char *purpose = other_purpose(entry, arena);

	if (entry->kind == JSON_NULL)
		return "found null in place of a key";
	if (purpose != NULL && (json_text_of(entry, "use")[0] != '\0' || (rules == JWKS_GO_SPIFFE && rc == CODE_OK)))
		return purpose;
	return rc == CODE_UNIMPLEMENTED && is_ml_dsa_jwt_key(entry) ? ML_DSA_JWT_KEY : NULL;
}

/* SPIRE parses the whole document first, so an unreadable key is reported before a key with a wrong use. Without a
 * usable key nothing is tolerated, and the error is SPIRE's. */
static enum code read_strictly(const struct json *keys, enum jwks_rules rules, bool tolerant, Pb__Bundle *bundle,
			       struct arena *arena, struct jwks_passed *passed, struct err *err)
{
	struct err first = { 0 };
	size_t index = 0;

	for (const struct json *entry = keys->first; entry != NULL; entry = entry->next, index++) {
		OWN_JWK jwk = { 0 };
		enum code rc = jwk_read(entry, false, arena, &jwk, err);
		const char *cause = tolerant ? tolerated(entry, rules, rc, arena) : NULL;

		if (cause != NULL) {
			passed->n_others++;
			warn(passed, arena, index, cause);
		} else if (rc != CODE_OK) {
			passed->error_offset = entry->offset;
			return unreadable(rules, err);
		} else if (first.code == CODE_OK) {
			passed->error_offset = entry->offset;
			(void)add_entry(bundle, &jwk, index, rules, arena, passed, &first);
		}
	}
	if (first.code != CODE_OK)
		return err_set(err, first.code, "%s", first.text);
	return CODE_OK;
}

static enum code read_keys(const struct json *keys, enum jwks_rules rules, Pb__Bundle *bundle, struct arena *arena,
			   struct jwks_passed *passed, struct err *err)
{
	if (keys == NULL || keys->kind == JSON_NULL)
		return no_keys(rules, err);
	if (keys->kind != JSON_ARRAY) {
		err_set(err, CODE_INVALID_ARGUMENT,
			"json: cannot unmarshal %s into Go struct field bundleDoc.JSONWebKeySet.keys of type "
			"[]jose.JSONWebKey",
			json_kind_name(keys));
		return unreadable(rules, err);
	}
	bundle->x509_authorities = arena_alloc(arena, keys->n * sizeof *bundle->x509_authorities);
	bundle->jwt_authorities = arena_alloc(arena, keys->n * sizeof *bundle->jwt_authorities);
	if (rules == JWKS_FETCHED) {
		read_fetched(keys, bundle, arena, passed);
		return CODE_OK;
	}
	TRY(read_strictly(keys, rules, true, bundle, arena, passed, err));
	if (bundle->n_x509_authorities + bundle->n_jwt_authorities > 0)
		return CODE_OK;
	return read_strictly(keys, rules, false, bundle, arena, passed, err);
}

static enum code bad_number(const struct json *value, const char *name, const char *type, struct err *err)
{
	return err_set(
		err, CODE_INVALID_ARGUMENT,
		"json: cannot unmarshal %s%s%s into Go struct field bundleDoc.%s of type %s",
		json_kind_name(value), value->kind == JSON_NUMBER ? " " : "",
		value->kind == JSON_NUMBER ? value->text : "", name, type);
}

static enum code read_numbers(const struct json *doc, enum jwks_rules rules, Pb__Bundle *bundle, size_t *offset,
			      struct err *err)
{
	static const char sequence_name[] = "spiffe_sequence", hint_name[] = "spiffe_refresh_hint";
	const struct json *sequence = json_find(doc, sequence_name), *hint = json_find(doc, hint_name);
	uint64_t number = 0;

	*offset = sequence != NULL ? sequence->offset : 0;
	if (sequence != NULL && sequence->kind != JSON_NULL && !json_uint64(sequence, &number))
		return bad_number(sequence, sequence_name, "uint64", err);
	if (rules != JWKS_SPIRE)
		bundle->sequence_number = number;
	*offset = hint != NULL ? hint->offset : 0;
	if (hint != NULL && hint->kind != JSON_NULL && !json_int64(hint, &bundle->refresh_hint))
		return bad_number(hint, hint_name, "int64", err);
	*offset = doc->offset;
	return CODE_OK;
}

static bool repeats_keys(const struct json *doc)
{
	size_t n = 0;

	for (const struct json *at = doc->kind == JSON_OBJECT ? doc->first : NULL; at != NULL; at = at->next)
		n += strcasecmp(at->name, "keys") == 0;
	return n > 1;
}

/* Any other use may be a future kind of SVID (SPIFFE Trust Domain and Bundle 4.1.3). */
static bool are_oidc_keys(const struct json *keys)
{
	if (keys == NULL || keys->kind != JSON_ARRAY || keys->n == 0)
		return false;
	for (const struct json *entry = keys->first; entry != NULL; entry = entry->next) {
		const char *use = "";

		if (entry->kind == JSON_OBJECT && jwk_string(entry, "use", &use, NULL) != CODE_OK)
			return false;
		if (use[0] != '\0' && strcmp(use, "sig") != 0 && strcmp(use, "enc") != 0)
			return false;
	}
	return true;
}

enum code jwks_read_json(const struct json *doc, enum jwks_rules rules, const char *trust_domain, struct arena *arena,
			 Pb__Bundle **out, struct jwks_passed *passed, struct err *err)
{
	Pb__Bundle *bundle = arena_alloc(arena, sizeof *bundle);

	*passed = (struct jwks_passed){ .why = "", .warnings = "" };
	if (repeats_keys(doc))
		passed->warnings = "\"keys\" occurs more than once, and only the last counts";
	pb__bundle__init(bundle);
	bundle->trust_domain = arena_strdup(arena, trust_domain);
	if ((doc->kind != JSON_OBJECT && doc->kind != JSON_NULL &&
	     jwk_not_of_type(doc, rules != JWKS_GO_SPIFFE ? "bundleutil.bundleDoc" : "spiffebundle.bundleDoc", err) !=
		     CODE_OK) ||
	    read_numbers(doc, rules, bundle, &passed->error_offset, err) != CODE_OK)
		return unreadable(rules, err);
	TRY(read_keys(json_find(doc, "keys"), rules, bundle, arena, passed, err));
	passed->is_oidc = are_oidc_keys(json_find(doc, "keys"));
	*out = bundle;
	return CODE_OK;
}

enum code jwks_read(struct span text, const char *name, enum jwks_rules rules, const char *trust_domain,
		    struct arena *arena, Pb__Bundle **out, struct jwks_passed *passed, struct err *err)
{
	const struct json *doc;

	if (json_file_parse(text, name, arena, &doc, err) != CODE_OK)
		return unreadable(rules, err);
	if (jwks_read_json(doc, rules, trust_domain, arena, out, passed, err) == CODE_OK)
		return CODE_OK;
	return name == NULL ? err->code : json_file_value_error(io_from_span(&text), name, passed->error_offset, err);
}

/* ---- writing ---- */

/* X509Certificate.asn1 may hold several certificates, each is an entry. */
static enum code put_certs(struct buf *out, const Pb__X509Certificate *certs, enum jwks_rules rules, size_t *n,
			   struct err *err)
{
	const uint8_t *at = certs->asn1.data, *end = at + certs->asn1.len;

	do {
		const uint8_t *from = at;
		OWN(X509) cert = d2i_X509(NULL, &at, (long)(end - at));
		struct ml_dsa_key ml_dsa;
		bool is_ml_dsa = cert != NULL && ml_dsa_of_cert((struct span){ from, (size_t)(at - from) }, &ml_dsa);

		if (cert == NULL || (!is_ml_dsa && X509_get0_pubkey(cert) == NULL)) {
			ERR_clear_error();
			return err_set(err, CODE_INTERNAL, "unable to parse root CA %zu: x509: malformed certificate",
				       *n);
		}
		++*n;
		json_write(out, J_BEGIN_OBJECT(NULL), J_IF(rules != JWKS_PLAIN, J_STR("use", "x509-svid")));
		if (is_ml_dsa)
			jwk_put_ml_dsa(out, &ml_dsa, "");
		else
			TRY(jwk_put(out, X509_get0_pubkey(cert), "", err));
		json_write(out, J_ARRAY("x5c", J_BASE64(NULL, from, (size_t)(at - from))), J_END_OBJECT);
	} while (at < end);
	return CODE_OK;
}

static const char *algorithm_of(EVP_PKEY *key) /* NULL: no server signs with such a key */
{
	int type = EVP_PKEY_get_base_id(key), bits = EVP_PKEY_get_bits(key);

	if (type == EVP_PKEY_EC)
		return bits == 256 ? "ES256" : bits == 384 ? "ES384" : NULL;
	return type == EVP_PKEY_RSA && bits >= 2048 ? "RS256" : NULL;
}

static enum code put_jwt_key(struct buf *out, const Pb__JWTKey *jwt, enum jwks_rules rules, struct err *err)
{
	const uint8_t *at = jwt->public_key.data;
	const char *use = rules == JWKS_OIDC ? "sig" : "jwt-svid";
	struct ml_dsa_key ml_dsa;
	OWN(EVP_PKEY) key = NULL;

	if (ml_dsa_of_key((struct span){ at, jwt->public_key.len }, &ml_dsa)) { /* from a SPIRE server or datastore */
		json_write(out, J_BEGIN_OBJECT(NULL), J_IF(rules != JWKS_PLAIN, J_STR("use", use)));
		jwk_put_ml_dsa(out, &ml_dsa, jwt->key_id);
		json_write(out, J_END_OBJECT);
		return CODE_OK;
	}
	key = d2i_PUBKEY(NULL, &at, (long)jwt->public_key.len);
	if (key == NULL || at != jwt->public_key.data + jwt->public_key.len) {
		ERR_clear_error();
		return err_set(err, CODE_INTERNAL, "unable to parse JWT signing key '%s'", jwt->key_id);
	}
	json_write(out, J_BEGIN_OBJECT(NULL), J_IF(rules != JWKS_PLAIN, J_STR("use", use)));
	TRY(jwk_put(out, key, jwt->key_id, err));
	json_write(out, J_OPT("alg", rules == JWKS_OIDC ? algorithm_of(key) : NULL), J_END_OBJECT);
	return CODE_OK;
}

enum code jwks_write_compact(const Pb__Bundle *bundle, enum jwks_rules rules, struct buf *out, struct err *err)
{
	OWN_BUF keys = { 0 };
	size_t n = 0;
	bool null;

	for (size_t i = 0; rules != JWKS_OIDC && i < bundle->n_x509_authorities; i++)
		TRY(put_certs(&keys, bundle->x509_authorities[i], rules, &n, err));
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		TRY(put_jwt_key(&keys, bundle->jwt_authorities[i], rules, err));
	null = keys.len == 0 && rules == JWKS_GO_SPIFFE;
	json_write_object(out, J_IF(null, J_NULL("keys")), J_IF(!null, J_ARRAY("keys", J_FROM(&keys))),
			  J_IF(rules < JWKS_PLAIN && bundle->sequence_number > 0,
			       J_NUM("spiffe_sequence", bundle->sequence_number)),
			  J_IF(rules < JWKS_PLAIN && bundle->refresh_hint > 0,
			       J_NUM("spiffe_refresh_hint", bundle->refresh_hint)));
	return CODE_OK;
}

enum code jwks_write(const Pb__Bundle *bundle, enum jwks_rules rules, struct buf *out, struct err *err)
{
	OWN_BUF compact = { 0 };

	TRY(jwks_write_compact(bundle, rules, &compact, err));
	json_indent(out, buf_span(&compact), "    ");
	return CODE_OK;
}
