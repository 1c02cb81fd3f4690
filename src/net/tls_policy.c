/* SPDX-License-Identifier: Apache-2.0 */
/* Restricts the TLS version, cipher suites and key exchange groups of a listener. config/config_tls.c has the names. */
#include "net/tls_policy.h"

#include "config/config.h"
#include "net/tls.h"
#include "net/tls_provider.h"

#include <openssl/err.h>
#include <string.h>

OWNABLE(SSL_CTX, SSL_CTX_free)

static bool has_group(SSL_CTX *ssl, const char *name)
{
	bool has = SSL_CTX_set1_groups_list(ssl, name) == 1;

	ERR_clear_error();
	return has;
}

/* The post-quantum groups come first, and a slash follows them, as in the default list of tls.c. */
static enum code set_groups(SSL_CTX *ssl, const struct strings *groups, struct err *err)
{
	OWN_BUF list = { 0 };
	bool was_pq = false;

	for (size_t i = 0; i < groups->n; i++) {
		bool is_pq = strstr(groups->items[i], "MLKEM") != NULL;

		if (!has_group(ssl, groups->items[i]))
			continue;
		if (list.len > 0)
			buf_put(&list, is_pq == was_pq ? ':' : '/');
		buf_puts(&list, groups->items[i]);
		was_pq = is_pq;
	}
	if (list.len == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "tls_config.curve_preferences: the installed OpenSSL %s supports none of the curves; "
			       "add X25519, or install OpenSSL 3.5 or later",
			       OpenSSL_version(OPENSSL_VERSION_STRING));
	if (SSL_CTX_set1_groups_list(ssl, buf_text(&list)) != 1)
		return tls_err(err, CODE_INTERNAL, "cannot apply tls_config.curve_preferences");
	return CODE_OK;
}

enum code tls_policy_apply(SSL_CTX *ssl, const struct config_tls *policy, bool keep_groups, struct err *err)
{
	if (policy->only_tls13)
		SSL_CTX_set_min_proto_version(ssl, TLS1_3_VERSION);
	if (policy->ciphers != NULL && SSL_CTX_set_cipher_list(ssl, policy->ciphers) != 1)
		return tls_err(err, CODE_FAILED_PRECONDITION, "cannot apply tls_config.cipher_suites");
	return keep_groups || policy->groups.n == 0 ? CODE_OK : set_groups(ssl, &policy->groups, err);
}

enum code tls_policy_check(const struct config *config, struct err *err)
{
	const struct config_tls *policy = &config->tls;
	OWN(SSL_CTX) ssl = NULL;

	if (policy->groups.n == 0 && policy->ciphers == NULL)
		return CODE_OK;
	ssl = SSL_CTX_new_ex(lean_context(), NULL, TLS_server_method());
	if (ssl == NULL)
		return tls_err(err, CODE_INTERNAL, "cannot set up TLS");
	for (size_t i = 0; i < policy->groups.n && !config->require_pq_kem; i++)
		if (!has_group(ssl, policy->groups.items[i]))
			log_warn("Ignoring a curve in tls_config that the installed OpenSSL does not support",
				 KV("curve", policy->groups.items[i]),
				 KV("openssl", OpenSSL_version(OPENSSL_VERSION_STRING)));
	return tls_policy_apply(ssl, policy, config->require_pq_kem, err);
}
