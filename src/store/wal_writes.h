/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_WAL_WRITES_H
#define STORE_WAL_WRITES_H

/* A SQLite VFS that combines the writes of a transaction to the WAL. It is only for a database's single writer. */
#define WAL_WRITES_VFS "combined-wal-writes"

int wal_writes_register(void); /* once, after sqlite3_initialize; returns SQLite's code */

#endif
