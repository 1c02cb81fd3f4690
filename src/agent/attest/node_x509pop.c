/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestor "x509pop": a certificate, and a signature by its key over the server's nonce and one of ours. */
#include "agent/attest/node.h"

#include "agent/attest/workload_client.h"
#include "base/gojson.h"
#include "base/json_writer.h"
#include "base/rand.h"
#include "ca/chain.h"
#include "ca/der.h"
#include "ca/key.h"
#include "ca/x509pop.h"
#include "config/agent.h"

#include <openssl/rsa.h>
#include <openssl/x509.h>

OWNABLE(EVP_MD_CTX, EVP_MD_CTX_free)

enum { NONCE = 32 };

struct pop {
	const char *key_path, *certificate_path, *intermediates_path;
	const char *endpoint, *socket_path; /* spiffe_endpoint_socket, and the path in it */
};

static const struct option options[] = {
	OPT(STRING, pop, key_path, "private_key_path", NULL,
	    "Path to the machine's private key (PEM, unencrypted, RSA or ECDSA). Required unless "
	    "`spiffe_endpoint_socket` is set"),
	OPT(STRING, pop, certificate_path, "certificate_path", NULL,
	    "Path to the machine's certificate (PEM), optionally followed by its intermediate CA certificates. "
	    "Required unless `spiffe_endpoint_socket` is set"),
	OPT(STRING, pop, intermediates_path, "intermediates_path", NULL,
	    "Path to additional intermediate CA certificates (PEM) to send to the server"),
	OPT(STRING, pop, endpoint, "spiffe_endpoint_socket", NULL,
	    "Workload API (`unix:///PATH`) of another agent. The agent attests with the X509-SVID that it gets there, "
	    "instead of the files. The server's plugin needs `mode = \"spiffe\"` (SPIRE 1.15)"),
	END,
};

static enum code fetch_svid(const char *socket_path, struct certs *certs, EVP_PKEY **key, struct err *err)
{
	OWN_STRUCT(own_svid) svid = NULL;

	TRY(workload_client_svid(socket_path, &svid, err));
	TRY(certs_parse(svid->chain, svid->n_chain, certs, err));
	*key = TAKE(svid->key);
	return CODE_OK;
}

static enum code load(const struct pop *pop, struct certs *certs, EVP_PKEY **key, struct err *err)
{
	if (pop->socket_path != NULL)
		return fetch_svid(pop->socket_path, certs, key, err);
	TRY(certs_load(pop->certificate_path, certs, err));
	if (pop->intermediates_path != NULL)
		TRY(certs_load(pop->intermediates_path, certs, err));
	TRY(key_load_pem(pop->key_path, key, err));
	if (X509_check_private_key(certs->list[0], *key) != 1)
		return err_crypto(err, CODE_INVALID_ARGUMENT,
				  "the private key in %s does not match the first certificate in %s", pop->key_path,
				  pop->certificate_path);
	return CODE_OK;
}

static void put_payload(struct buf *out, const struct certs *certs)
{
	json_write(out, J_BEGIN_OBJECT(NULL), J_BEGIN_ARRAY("certificates"));
	for (size_t i = 0; i < certs->n; i++) {
		uint8_t *der = NULL;
		int len = i2d_X509(certs->list[i], &der);

		json_write(out, J_BASE64(NULL, der, len > 0 ? (size_t)len : 0));
		OPENSSL_free(der);
	}
	json_write(out, J_END_ARRAY, J_END_OBJECT);
}

static enum code put_numbers(struct buf *out, struct span signature, struct err *err)
{
	struct der_item both, r, s;

	TRY(der_next(&signature, &both, err));
	TRY(der_next(&both.content, &r, err));
	TRY(der_next(&both.content, &s, err));
	json_write(out, J_BASE64("r", r.content.data, r.content.len), J_BASE64("s", s.content.data, s.content.len));
	return CODE_OK;
}

static enum code put_response(struct buf *out, EVP_PKEY *key, struct span challenge, struct arena *arena, struct err *err)
{
	bool rsa = EVP_PKEY_is_a(key, "RSA");
	const char *kind = rsa ? "rsa_signature" : "ecdsa_signature";
	OWN(EVP_MD_CTX) context = EVP_MD_CTX_new();
	uint8_t own[NONCE], signature[SIGNATURE_MAX];
	size_t len = sizeof signature;
	const struct json *asked, *hash_name;
	enum digest hash;
	OWN_BUF nonces = { 0 };
	EVP_PKEY_CTX *of_key;

	TRY(json_parse((const char *)challenge.data, challenge.len, arena, &asked, err));
	hash_name = json_get(asked, "hash");
	TRY(x509pop_parse_hash(hash_name != NULL && hash_name->kind == JSON_STRING ? hash_name->text : NULL, &hash,
			       err));
	asked = json_get(asked, kind);
	asked = asked == NULL ? NULL : json_get(asked, "nonce");
	if (asked == NULL || asked->kind != JSON_STRING || !buf_unbase64(&nonces, asked->text, asked->len, 0) || nonces.len != NONCE)
		return err_set(err, CODE_INTERNAL, "the server's challenge has no valid %s nonce", kind);
	rand_bytes(own, NONCE);
	buf_append(&nonces, own, NONCE);
	if (EVP_DigestSignInit(context, &of_key, digest_md(hash), NULL, key) != 1 ||
	    (rsa && EVP_PKEY_CTX_set_rsa_padding(of_key, RSA_PKCS1_PSS_PADDING) != 1) ||
	    EVP_DigestSign(context, signature, &len, nonces.data, nonces.len) != 1)
		return err_crypto(err, CODE_INTERNAL, "failed to calculate challenge response");
	json_write(out, J_BEGIN_OBJECT(NULL), J_BEGIN_OBJECT(kind), J_BASE64("nonce", own, NONCE));
	if (rsa)
		json_write(out, J_BASE64("signature", signature, len));
	else
		TRY(put_numbers(out, (struct span){ signature, len }, err));
	json_write(out, J_END_OBJECT, J_END_OBJECT);
	return CODE_OK;
}

static enum code attest(const struct node_attestor *attestor, struct attestation *attestation, struct err *err)
{
	OWN(EVP_PKEY) key = NULL;
	OWN_CERTS certs = { 0 };
	OWN_BUF text = { 0 };
	struct span challenge;

	TRY(load(attestor->keys, &certs, &key, err));
	put_payload(&text, &certs);
	TRY(attestation->say(attestation, buf_span(&text), &challenge, err));
	if (challenge.data == NULL)
		return CODE_OK;
	text.len = 0;
	TRY(put_response(&text, key, challenge, attestation->arena, err));
	return attestation->say(attestation, buf_span(&text), &challenge, err);
}

static enum code try_files(const struct config *config __attribute__((unused)), struct node_attestor *attestor, struct err *err)
{
	OWN(EVP_PKEY) key = NULL;
	OWN_CERTS certs = { 0 };

	if (load(attestor->keys, &certs, &key, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to configure plugin \"x509pop\": unable to load keypair");
	return CODE_OK;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	struct pop *pop = data;
	bool has_files = pop->key_path != NULL && pop->certificate_path != NULL;
	struct err why;

	if (pop->endpoint != NULL && config_workload_api_path("spiffe_endpoint_socket", pop->endpoint, c->arena,
							      &pop->socket_path, &why) != CODE_OK) {
		if (!has_files)
			return WRONG(err, "%s", why.text);
		NOTE(c, LOG_WARN, "Ignoring an invalid spiffe_endpoint_socket; using the certificate and key files",
		     KV("error", arena_strdup(c->arena, why.text)));
	}
	if (pop->socket_path != NULL) {
		if (has_files)
			NOTE(c, LOG_WARN,
			     "Ignoring the certificate and key files of x509pop, because spiffe_endpoint_socket is "
			     "set; remove that key to use the files");
		node_attestor_set(
			c, &(struct node_attestor){
				   .name = "x509pop", .keys = pop, .calls_workload_api = true, .attest = attest });
		return CODE_OK;
	}
	TRY(plugin_require(pop->key_path, "private_key_path", err));
	TRY(plugin_require(pop->certificate_path, "certificate_path", err));
	node_attestor_set(c, &(struct node_attestor){ .name = "x509pop",
						      .keys = pop,
						      .certificate_file = pop->certificate_path,
						      .open = try_files,
						      .reads_files = true,
						      .attest = attest });
	return CODE_OK;
}

PLUGIN(node_x509pop) = { .type = "NodeAttestor", .name = "x509pop", .keys = { .size = sizeof(struct pop), .options = options }, .check = check };
