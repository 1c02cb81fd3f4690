/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_PAGE_CACHE_H
#define STORE_PAGE_CACHE_H

/* Wraps SQLite's page cache, so that a commit does not visit every cached page. Call it once, before
 * sqlite3_initialize. Returns SQLite's code. */
int page_cache_register(void);

#endif
