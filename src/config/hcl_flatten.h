/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_HCL_FLATTEN_H
#define CONFIG_HCL_FLATTEN_H

#include "config/hcl.h"

/* A parsed file as a list of values with dotted keys, such as "server.ca_ttl". */

struct hcl_leaf {
	const char *key;  /* each element of a list has the key of the list */
	const char *text; /* "{}" for an empty block or list, which counts because it can enable a plugin */
	const struct hcl_value *value;
	size_t position;
};

struct hcl_leaves {
	struct hcl_leaf *items;
	size_t n;
};

/* Sorted by key, and equal keys in the order of the file. `root` may be NULL. */
struct hcl_leaves hcl_flatten(const struct hcl_value *root, struct arena *arena);

#endif
