/* SPDX-License-Identifier: Apache-2.0 */
/* The certificate is not built into the program, because users could not check that its key was discarded. */
#include "ca/placeholder.h"

#include "ca/key.h"
#include "ca/x509.h"

#include <pthread.h>

/* It is valid from 1970, whatever the clock says, until the date that RFC 5280 reserves for "no expiration". */
#define ISSUED_S INT64_C(86400)
#define NO_EXPIRATION_S INT64_C(253402300799)

static enum code create(struct buf *der, struct err *err)
{
	static const struct x509_ca_subject subject = { .common_name = "Placeholder that trusts nobody" };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(key) key = NULL;
	OWN(EVP_PKEY) pair = NULL;
	struct x509_svid ca;

	TRY(key_generate(KEY_EC_P256, &pair, err));
	TRY(key_of_pair(pair, &key, err));
	TRY(x509_self_sign(key, &subject, "placeholder.invalid", NO_EXPIRATION_S - ISSUED_S, ISSUED_S, arena, &ca,
			   err));
	buf_append(der, ca.cert.data, ca.cert.len);
	return CODE_OK;
}

enum code placeholder_ca(struct span *out, struct err *err)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static struct buf der;
	enum code rc;

	pthread_mutex_lock(&lock);
	rc = der.len > 0 ? CODE_OK : create(&der, err);
	pthread_mutex_unlock(&lock);
	if (rc == CODE_OK)
		*out = buf_span(&der);
	return rc;
}
