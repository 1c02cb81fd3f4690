/* SPDX-License-Identifier: Apache-2.0 */
/* tls_config {} of the server and the agent: translates Go's names of versions, cipher suites and curves to OpenSSL's.
 * The block can only narrow the defaults. net/tls_policy.c applies the result.
 * Go ignores the order of both lists, so the result has the order of the tables below. */
#include "config/config_raw.h"

#include "base/string_list.h"

#include <string.h>
#include <strings.h>

static const struct option options[] = {
	RESTRICTION(STRING, raw_tls, min_version, "min_tls_version", "VersionTLS12", "TLS 1.2 is accepted",
		    "Lowest TLS version to accept: `VersionTLS12` or `VersionTLS13`"),
	RESTRICTION(STRINGS, raw_tls, cipher_suites, "cipher_suites", NULL, "all default cipher suites are accepted",
		    "TLS 1.2 cipher suites to accept, by their IANA names, such as "
		    "`TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384`. Suites without ECDHE or with CBC are dropped with a "
		    "warning. TLS 1.3 suites cannot be restricted. Default: all ECDHE suites with AES-GCM or "
		    "ChaCha20-Poly1305"),
	RESTRICTION(STRINGS, raw_tls, curves, "curve_preferences", NULL, "all default key exchange groups are accepted",
		    "Key exchange groups to accept, by name or IANA number: `X25519`, `secp256r1`, `secp384r1`, "
		    "`secp521r1`, and with OpenSSL 3.5 `X25519MLKEM768`, `SecP256r1MLKEM768` and `SecP384r1MLKEM1024`. "
		    "TLS 1.2 needs one of the first four. The order has no effect, and post-quantum groups are "
		    "preferred. A group that OpenSSL lacks is skipped with a warning, but at least one must remain. "
		    "`require_pq_kem` overrides this key and the version. Default: all"),
	END,
};
const struct section section_tls = { NULL, 0, sizeof(struct raw_tls), options };

enum suite_kind {
	SUITE_OFFERED,
	SUITE_TLS13,    /* Go accepts the name, but always offers all three */
	SUITE_CBC,      /* Go offers it; HTTP/2 forbids it */
	SUITE_INSECURE, /* SPIRE drops it */
};

/* The names are arrays, because pointers would cost each agent relocations. */
static const struct suite {
	char name[48];
	enum suite_kind kind;
	char openssl[32];
} suites[] = {
	{ "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", SUITE_OFFERED, "ECDHE-ECDSA-AES128-GCM-SHA256" },
	{ "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", SUITE_OFFERED, "ECDHE-ECDSA-AES256-GCM-SHA384" },
	{ "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", SUITE_OFFERED, "ECDHE-ECDSA-CHACHA20-POLY1305" },
	{ "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", SUITE_OFFERED, "ECDHE-ECDSA-CHACHA20-POLY1305" },
	{ "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", SUITE_OFFERED, "ECDHE-RSA-AES128-GCM-SHA256" },
	{ "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", SUITE_OFFERED, "ECDHE-RSA-AES256-GCM-SHA384" },
	{ "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", SUITE_OFFERED, "ECDHE-RSA-CHACHA20-POLY1305" },
	{ "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", SUITE_OFFERED, "ECDHE-RSA-CHACHA20-POLY1305" },
	{ "TLS_AES_128_GCM_SHA256", SUITE_TLS13 },
	{ "TLS_AES_256_GCM_SHA384", SUITE_TLS13 },
	{ "TLS_CHACHA20_POLY1305_SHA256", SUITE_TLS13 },
	{ "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", SUITE_CBC },
	{ "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", SUITE_CBC },
	{ "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", SUITE_CBC },
	{ "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", SUITE_CBC },
	{ "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", SUITE_INSECURE },
	{ "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", SUITE_INSECURE },
	{ "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", SUITE_INSECURE },
	{ "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", SUITE_INSECURE },
	{ "TLS_ECDHE_RSA_WITH_RC4_128_SHA", SUITE_INSECURE },
	{ "TLS_RSA_WITH_3DES_EDE_CBC_SHA", SUITE_INSECURE },
	{ "TLS_RSA_WITH_AES_128_CBC_SHA", SUITE_INSECURE },
	{ "TLS_RSA_WITH_AES_128_CBC_SHA256", SUITE_INSECURE },
	{ "TLS_RSA_WITH_AES_128_GCM_SHA256", SUITE_INSECURE },
	{ "TLS_RSA_WITH_AES_256_CBC_SHA", SUITE_INSECURE },
	{ "TLS_RSA_WITH_AES_256_GCM_SHA384", SUITE_INSECURE },
	{ "TLS_RSA_WITH_RC4_128_SHA", SUITE_INSECURE },
};

static const struct curve {
	char name[20]; /* OpenSSL knows the same name */
	char number[5];
	bool is_classical;
} curves[] = {
	{ "X25519MLKEM768", "4588", false },
	{ "SecP256r1MLKEM768", "4587", false },
	{ "SecP384r1MLKEM1024", "4589", false },
	{ "X25519", "29", true },
	{ "secp256r1", "23", true },
	{ "secp384r1", "24", true },
	{ "secp521r1", "25", true },
};

#define BAD(...) err_set(err, CODE_INVALID_ARGUMENT, __VA_ARGS__)
#define VERSIONS "; set min_tls_version to VersionTLS12 or VersionTLS13"

static enum code check_version(struct check *c, const char *text, struct err *err)
{
	const char *quoted = go_quoted(c->arena, text);

	c->out->tls.only_tls13 = strcmp(text, "VersionTLS13") == 0;
	if (c->out->tls.only_tls13 || strcmp(text, "VersionTLS12") == 0)
		return CODE_OK;
	if (strcmp(text, "VersionTLS10") == 0 || strcmp(text, "VersionTLS11") == 0)
		return BAD("minTLSVersion %s is below the minimum supported version VersionTLS12" VERSIONS, quoted);
	return BAD("invalid minTLSVersion %s: unknown tls version %s" VERSIONS, quoted, quoted);
}

static const struct suite *find_suite(const char *name)
{
	for (size_t i = 0; i < sizeof suites / sizeof suites[0]; i++)
		if (strcmp(suites[i].name, name) == 0)
			return &suites[i];
	return NULL;
}

static enum code check_suites(struct check *c, const struct strings *names, struct err *err)
{
	const char **offered = arena_alloc(c->arena, names->n * sizeof *offered);
	bool has_tls13 = false;
	size_t n = 0;

	for (size_t i = 0; i < names->n; i++) {
		const struct suite *suite = find_suite(names->items[i]);

		if (suite == NULL)
			return BAD("invalid cipherSuites: cipher suite %s not supported or doesn't exist; "
				   "cipher_suites takes names such as TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
				   names->items[i]);
		if (suite->kind == SUITE_TLS13)
			has_tls13 = true;
		else if (suite->kind == SUITE_CBC)
			NOTE(c, LOG_WARN, "Ignoring a cipher suite in tls_config; Trefoil offers no CBC suites",
			     KV("cipher_suite", suite->name));
		else if (suite->kind == SUITE_INSECURE)
			NOTE(c, LOG_WARN, "insecure cipher suite filtered out", KV("cipher_suite", suite->name));
	}
	for (size_t i = 0; i < sizeof suites / sizeof suites[0]; i++)
		if (suites[i].kind == SUITE_OFFERED && strings_have(names, suites[i].name))
			offered[n++] = suites[i].openssl;
	if (n == 0 && !has_tls13)
		return BAD("invalid cipherSuites: no supported suite remains in cipher_suites; add an ECDHE suite with "
			   "AES-GCM or ChaCha20-Poly1305, or remove the key");
	if (has_tls13)
		NOTE(c, LOG_WARN, "TLS 1.3 suites in cipher_suites have no effect; all three are always offered");
	if (n > 0) {
		c->out->tls.ciphers = strings_join(c->arena, offered, n, ":");
		return CODE_OK;
	}
	NOTE(c, LOG_WARN, "cipher_suites has no supported TLS 1.2 suite, so clients need TLS 1.3");
	c->out->tls.only_tls13 = true;
	return CODE_OK;
}

static const struct curve *find_curve(const char *name)
{
	for (size_t i = 0; i < sizeof curves / sizeof curves[0]; i++)
		if (strcasecmp(curves[i].name, name) == 0 || strcmp(curves[i].number, name) == 0)
			return &curves[i];
	return NULL;
}

static const char *trim_spaces(struct arena *arena, const char *text)
{
	size_t len;

	text += strspn(text, " \t");
	len = strlen(text);
	while (len > 0 && strchr(" \t", text[len - 1]) != NULL)
		len--;
	return arena_strndup(arena, text, len);
}

static enum code check_curves(struct check *c, const struct strings *names, struct err *err)
{
	struct strings *groups = &c->out->tls.groups;
	bool is_listed[sizeof curves / sizeof curves[0]] = { 0 };
	bool has_classical = false;

	groups->items = arena_alloc(c->arena, names->n * sizeof *groups->items);
	for (size_t i = 0; i < names->n; i++) {
		const char *name = trim_spaces(c->arena, names->items[i]);
		const struct curve *curve = find_curve(name);

		if (name[0] == '\0')
			continue;
		if (curve == NULL)
			return BAD("invalid curvePreferences: unknown curve %s; curve_preferences takes X25519, "
				   "secp256r1, secp384r1, secp521r1, X25519MLKEM768, SecP256r1MLKEM768 and "
				   "SecP384r1MLKEM1024",
				   go_quoted(c->arena, name));
		if (is_listed[curve - curves])
			return BAD("invalid curvePreferences: duplicate curve preference %s (%s in curve_preferences)",
				   curve->number, curve->name);
		is_listed[curve - curves] = true;
		has_classical = has_classical || curve->is_classical;
	}
	for (size_t i = 0; i < sizeof curves / sizeof curves[0]; i++)
		if (is_listed[i])
			groups->items[groups->n++] = curves[i].name;
	if (groups->n > 0 && !has_classical && !c->out->tls.only_tls13)
		return BAD("invalid curvePreferences: curvePreferences must include at least one classical curve when "
			   "minTLSVersion is below VersionTLS13; add X25519 to curve_preferences, or set "
			   "min_tls_version to VersionTLS13");
	return CODE_OK;
}

static enum code check_block(struct check *c, const struct raw_tls *raw, struct err *err)
{
	TRY(check_version(c, raw->min_version, err));
	TRY(check_curves(c, &raw->curves, err));
	if (raw->cipher_suites.n == 0)
		return CODE_OK;
	if (!c->out->tls.only_tls13)
		return check_suites(c, &raw->cipher_suites, err);
	NOTE(c, LOG_INFO, "cipher_suites is ignored because min_tls_version is VersionTLS13");
	return CODE_OK;
}

enum code check_tls(struct check *c, const struct raw_tls *raw, struct err *err)
{
	if (check_block(c, raw, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse configured TLS configuration");
	return CODE_OK;
}
