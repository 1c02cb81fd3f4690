/* SPDX-License-Identifier: Apache-2.0 */
/* Restricts the features, TLS version, cipher suites and groups of a context. config/config_tls.c has the names. */
#include "net/tls_policy.h"

#include "config/config.h"
#include "net/tls.h"

#include <openssl/err.h>
#include <string.h>

OWNABLE(SSL_CTX, SSL_CTX_free)

/* OpenSSL 3.2 added the option. A program that was built with an older version may run with a newer one. */
#ifndef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
#define SSL_OP_NO_RX_CERTIFICATE_COMPRESSION SSL_OP_BIT(33)
#endif

static const struct {
	char names[2][10];
	unsigned id; /* in TLS */
	int nid;
} fast_groups[] = {
	{ { "X25519" }, 29, NID_X25519 },
	{ { "P-256", "secp256r1" }, 23, NID_X9_62_prime256v1 },
};
enum { FAST_GROUPS = sizeof fast_groups / sizeof *fast_groups };

static bool is_hybrid(const char *name)
{
	return strstr(name, "MLKEM") != NULL;
}

static bool has_group(SSL_CTX *ssl, const char *name)
{
	bool has = SSL_CTX_set1_groups_list(ssl, name) == 1;

	ERR_clear_error();
	return has;
}

/* In OpenSSL's list, a client sends a key at once for each group with a star. As in Go, a server prefers the groups
 * before the slash even if it must ask for a key. OpenSSL knows those two marks since 3.5. */
bool tls_set_groups(SSL_CTX *ssl, const char *const *names, size_t n)
{
	OWN_BUF list = { 0 };
	bool has_marks = has_group(ssl, "*P-256"), was_pq = false;

	for (size_t i = 0; i < n; i++) {
		bool is_pq = is_hybrid(names[i]), is_marked = has_marks && is_pq != was_pq;

		if (!has_group(ssl, names[i]))
			continue;
		if (list.len > 0)
			buf_put(&list, is_marked ? '/' : ':');
		buf_printf(&list, "%s%s", is_marked ? "*" : "", names[i]);
		was_pq = is_pq;
	}
	return list.len > 0 && SSL_CTX_set1_groups_list(ssl, buf_text(&list)) == 1;
}

unsigned tls_fast_groups(SSL_CTX *ssl, const char *const *names, size_t n)
{
	unsigned fast = 0;

	for (size_t i = 0; i < n; i++) {
		if (!has_group(ssl, names[i]))
			continue;
		if (is_hybrid(names[i]))
			return 0;
		for (size_t k = 0; k < FAST_GROUPS; k++)
			if (!strcmp(names[i], fast_groups[k].names[0]) || !strcmp(names[i], fast_groups[k].names[1]))
				fast |= 1U << k;
	}
	return fast;
}

/* OpenSSL 3.0 takes any key share of a group that it has, so the session gets only the fast groups. TLS 1.2 sends no
 * key share, and must keep all groups, because they also limit the curves of client certificates. */
void tls_prefer_groups(SSL *ssl, unsigned fast)
{
	const unsigned char *ids; /* two bytes of length, and two bytes for each group */
	int nids[FAST_GROUPS], n = 0;
	size_t len;

	if (SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_key_share, &ids, &len) != 1 ||
	    SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_supported_groups, &ids, &len) != 1)
		return;
	for (size_t k = 0; k < FAST_GROUPS; k++) {
		bool is_offered = false;

		for (size_t at = 2; at + 1 < len; at += 2)
			is_offered |= ids[at] == 0 && ids[at + 1] == fast_groups[k].id;
		if (is_offered && (fast & 1U << k) != 0)
			nids[n++] = fast_groups[k].nid;
	}
	if (n > 0)
		SSL_set1_groups(ssl, nids, n);
}

/* Compressed certificates would let an unauthenticated peer reach zlib and zstd. No SPIFFE library sends them. */
void tls_harden(SSL_CTX *ssl)
{
	SSL_CTX_set_options(ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_RX_CERTIFICATE_COMPRESSION);
}

enum code tls_policy_apply(SSL_CTX *ssl, const struct config_tls *policy, bool keep_groups, struct err *err)
{
	if (policy->only_tls13)
		SSL_CTX_set_min_proto_version(ssl, TLS1_3_VERSION);
	if (policy->ciphers != NULL && SSL_CTX_set_cipher_list(ssl, policy->ciphers) != 1)
		return tls_err(err, CODE_FAILED_PRECONDITION, "cannot apply tls_config.cipher_suites");
	if (keep_groups || policy->groups.n == 0 || tls_set_groups(ssl, policy->groups.items, policy->groups.n))
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "tls_config.curve_preferences: the installed OpenSSL %s supports none of the curves; "
		       "add secp256r1, or install OpenSSL 3.5 or later",
		       OpenSSL_version(OPENSSL_VERSION_STRING));
}

enum code tls_policy_check(const struct config *config, struct err *err)
{
	const struct config_tls *policy = &config->tls;
	OWN(SSL_CTX) ssl = NULL;

	if (policy->groups.n == 0 && policy->ciphers == NULL)
		return CODE_OK;
	ssl = SSL_CTX_new(TLS_server_method());
	if (ssl == NULL)
		return tls_err(err, CODE_INTERNAL, "cannot set up TLS");
	for (size_t i = 0; i < policy->groups.n && !config->require_pq_kem; i++)
		if (!has_group(ssl, policy->groups.items[i]))
			log_warn("Ignoring a curve in tls_config that the installed OpenSSL does not support",
				 KV("curve", policy->groups.items[i]),
				 KV("openssl", OpenSSL_version(OPENSSL_VERSION_STRING)));
	return tls_policy_apply(ssl, policy, config->require_pq_kem, err);
}
