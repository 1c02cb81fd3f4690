/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_PKCS11_SESSION_H
#define AUTHORITY_PKCS11_SESSION_H

#include "authority/pkcs11_keys.h"
#include "authority/pkcs11_module.h"
#include "base/list.h"

enum { PKCS11_CACHED_KEYS = 4 }; /* two slots for each kind of authority */

/* A session that pkcs11_token.c lends to an operation of pkcs11_keys.c. */
struct pkcs11_session {
	CK_FUNCTION_LIST *api;
	CK_SESSION_HANDLE handle;

	/* Object handles are cached for each session, so that none outlives the connection in which it was valid. */
	struct pkcs11_cached_key {
		struct pkcs11_key_id id;
		CK_OBJECT_HANDLE handle;
	} keys[PKCS11_CACHED_KEYS];
	size_t next_key; /* the cache entry to replace */

	struct link link;    /* in the pool, while it is idle */
	unsigned connection; /* the number of the connection that it belongs to */
};

#endif
