/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_BACKUP_H
#define CONFIG_BACKUP_H

#include "config/config.h"

/* The backup blocks of a server's configuration, validated. */

struct config_backup_s3 {
	const char *region, *bucket;
	const char *prefix;                            /* "", or ends with a slash and does not begin with one */
	const char *endpoint;                          /* NULL: AWS */
	const char *access_key_id, *secret_access_key; /* both NULL: see publish/aws.h */
};

struct config_backup {
	const char *name; /* letters, digits, '-' and '_' */
	int64_t interval_s;
	int64_t keep, keep_daily;  /* keep >= 1 and keep_daily >= 0 */
	struct strings recipients; /* age public keys (ca/age_key.h); none: do not encrypt */
	bool include_keys;         /* only with recipients */
	/* Exactly one of these is not NULL. */
	const char *directory;
	const struct config_backup_s3 *s3;
};

/* Finds the block `name`, or the only block if `name` is empty. Errors list the names. */
enum code config_backup_find(const struct config *config, const char *name, const struct config_backup **out,
			     struct err *err);

#endif
