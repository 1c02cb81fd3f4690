/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_RENEWALS_FILE_H
#define AVAILABILITY_RENEWALS_FILE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/own.h"

#include <stdint.h>

/* A file of records that is appended to: what renewals.h keeps on the disk. One thread at a time. */
struct renewals_file;

/* Reads `path`, record by record in the order of writing; makes it if there is none. An end that was cut short by a
 * crash goes (WARN): nobody has been told of it. Refused, by name: another node's (FAILED_PRECONDITION), a newer
 * version's (UNIMPLEMENTED), damage to what had been synced (DATA_LOSS). */
enum code renewals_file_open(const char *path, const char *owner,
			     enum code (*each)(void *ctx, struct span record, struct err *err), void *ctx,
			     struct renewals_file **out, struct err *err);
void renewals_file_close(struct renewals_file *file); /* NULL is fine */
OWNABLE_STRUCT(renewals_file, renewals_file_close)

/* All of them, on the disk when it returns OK; else none of them is there. After a failed sync nothing is certain any
 * more: every later call fails, until the next start. */
enum code renewals_file_append(struct renewals_file *file, const struct span *records, size_t n, struct err *err);
/* From now on these alone. On the disk when it returns OK; else it is as it was. */
enum code renewals_file_rewrite(struct renewals_file *file, const struct span *records, size_t n, struct err *err);

uint64_t renewals_file_len(const struct renewals_file *file); /* bytes */

#endif
