/* SPDX-License-Identifier: Apache-2.0 */
/* The memory of libraries is ours, which never fails. OpenSSL's functions answer a refusal by NULL, as they answer a certificate that is
 * damaged, and some crash, as libuv's do: whoever was healthy would be denied, or the process end without a word. */
#include "base/arena.h"

#include <openssl/crypto.h>
#include <stdlib.h>
#include <uv.h>

static void *take(size_t size, const char *file __attribute__((unused)), int line __attribute__((unused)))
{
	return size == 0 ? NULL : xmalloc(size);
}

static void *change(void *held, size_t size, const char *file __attribute__((unused)), int line __attribute__((unused)))
{
	if (size > 0)
		return xrealloc(held, size);
	free(held);
	return NULL;
}

/* Before anybody has used them. Where a preloaded library has, OpenSSL keeps what it has. */
__attribute__((constructor)) static void configure(void)
{
	(void)CRYPTO_set_mem_functions(take, change, NULL); /* it frees as we do */
	uv_replace_allocator(xmalloc, xrealloc, xcalloc, free);
}
