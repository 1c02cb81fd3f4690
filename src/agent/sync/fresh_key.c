/* SPDX-License-Identifier: Apache-2.0 */
/* Key pairs and certificate signing requests for the SVIDs that the agent requests. */
#include "agent/sync/fresh_key.h"

#include "ca/der.h"
#include "ca/new_pair.h"
#include "ca/x509.h"

enum code request_for_pair(EVP_PKEY *pair, struct buf *csr, struct err *err)
{
	return x509_write_csr(pair, NULL, &(struct x509_attributes){ .subject = x509_default_subject }, csr, err);
}

/* OpenSSL's encoder would cost more than the key pair. */
static enum code find_public_key(struct span csr, struct span *out, struct err *err)
{
	struct der_item request, info, field;

	TRY(der_next(&csr, &request, err));
	TRY(der_next(&request.content, &info, err));
	for (int i = 0; i < 3; i++) /* version, subject, subjectPKInfo */
		TRY(der_next(&info.content, &field, err));
	*out = field.whole;
	return CODE_OK;
}

enum code fresh_pair(enum key_type type, EVP_PKEY **out, struct err *err)
{
	return type == KEY_EC_P256 ? key_generate(type, out, err) : new_pair(type, out, err);
}

enum code fresh_key_make(enum key_type type, struct fresh_key **out, struct err *err)
{
	OWN_STRUCT(fresh_key) key = xcalloc(1, sizeof *key);
	OWN(EVP_PKEY) pair = NULL;

	TRY(fresh_pair(type, &pair, err));
	TRY(key_private_der(pair, &key->key, err));
	TRY(request_for_pair(pair, &key->csr, err));
	TRY(find_public_key(buf_span(&key->csr), &key->public_key, err));
	*out = TAKE(key);
	return CODE_OK;
}

void fresh_keys_free(struct fresh_key *first)
{
	while (first != NULL) {
		struct fresh_key *key = first;

		first = key->next;
		OPENSSL_cleanse(key->key.data, key->key.len);
		buf_done(&key->key);
		buf_done(&key->csr);
		free(key);
	}
}
